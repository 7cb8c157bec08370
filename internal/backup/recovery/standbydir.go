package recovery

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
	"nekoq/services/datafile"
	"nekoq/services/errs"
)

// The data directory of a standby has these entries beside the cluster keys.
const (
	standbyFile = "standby.json" // a Standby; it stays after the promotion, which can then be repeated
	// unsavedStandbyFile remains if the process is killed while it saves standbyFile.
	unsavedStandbyFile = standbyFile + ".new"
	// Unpromoted holds the data of a standby. A data directory that contains it is not usable yet.
	Unpromoted = "standby.part"

	stateDir     = Unpromoted + "/data"      // the state and the packages
	snapshotsDir = Unpromoted + "/snapshots" // a snapshotDir
	streamsDir   = Unpromoted + "/streams"   // a directory with the streams that a promotion has restored

	followLock  = Unpromoted + "/follow.lock"  // held by the follower
	promoteLock = Unpromoted + "/promote.lock" // held by a promotion or a drill, for which the follower pauses
	stateLock   = Unpromoted + "/state.lock"   // held by whichever of them works
	fullLock    = Unpromoted                   // held by the follower while the disk is too full for its status
)

// Standby describes a standby.
type Standby struct {
	ID      string `json:"id"`
	URL     string `json:"url"`
	Cluster string `json:"cluster_id"`

	// The standby has every write that was acknowledged before Moment. Index and Revision are those of its state.
	Moment   time.Time `json:"moment"`
	Index    uint64    `json:"index"`
	Revision uint64    `json:"revision"`
	// Continuous says that the cluster uploads its log, and so a heartbeat each minute.
	Continuous bool `json:"continuous"`
	HandedOver bool `json:"handed_over"`
	// HandedOverAt tells one handover from the next. FetchedHandover equals it once its streams have arrived.
	HandedOverAt    time.Time `json:"handed_over_at,omitzero"`
	FetchedHandover time.Time `json:"fetched_handover,omitzero"`
	// HandoverSeen is when the follower last read the log to its end, and found the handover still in force.
	HandoverSeen time.Time `json:"handover_seen,omitzero"`
	// LosesNothing says that the standby has all that its cluster had at a handover, and would know if that was undone.
	LosesNothing bool `json:"loses_nothing"`
	// Diverged says that a hash differed, so the state must be loaded again.
	Diverged bool `json:"diverged,omitempty"`

	// Base names the newest full backup from which the streams are.
	Base     string       `json:"base"`
	Manifest api.Manifest `json:"manifest"`
	// Streams lists the standby's snapshots. While it is nil, the standby has no streams yet, or has restored
	// those of Base as earlier releases did.
	Streams    []Snapshot      `json:"streams,omitzero"`
	StreamAges *api.StreamAges `json:"stream_ages,omitempty"`
	// NewestBase names the newest full backup that is known to have been uploaded.
	NewestBase string `json:"newest_base,omitempty"`

	// EventLogs is nil while the cluster uploads no messages of event logs.
	EventLogs *EventLogProgress `json:"event_logs,omitempty"`

	Packages      []string `json:"packages,omitempty"` // the hashes of those that the standby has
	LacksPackages bool     `json:"lacks_packages,omitempty"`

	Following bool   `json:"following"` // a process follows the backup
	Error     string `json:"error,omitempty"`
	// Replaced says that another standby was promoted.
	Replaced bool `json:"replaced,omitempty"`
	// Drill marks the copy that a drill promotes in the place of a standby.
	Drill bool `json:"drill,omitempty"`
	// Fenced says that a promotion has written the marker, which stops the original.
	Fenced bool `json:"fenced,omitempty"`
	// Promoted is set once a promotion cannot be withdrawn.
	Promoted *api.Restored `json:"promoted,omitempty"`
}

// maxStandbyBytes is the largest standbyFile that is read. A stream takes about 500 bytes of it.
const maxStandbyBytes = 256 << 20

// ReadStandby describes the standby in a data directory.
func ReadStandby(dir string) (*Standby, error) {
	s := &Standby{}
	path := filepath.Join(dir, standbyFile)
	if info, err := os.Stat(path); err == nil && info.Size() > maxStandbyBytes {
		return nil, errs.New(errs.Corrupt, "%s is damaged: it has %d bytes, and the limit is %d; follow the backup in an empty directory",
			path, info.Size(), maxStandbyBytes)
	}

	switch err := datafile.LoadJSON(path, s); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, errs.New(errs.NotFound, "%s is not the data directory of a standby; create one with `nekoq standby follow`", dir)
	case err != nil:
		return nil, errs.DataFile(path, err, "follow the backup in an empty directory")
	}
	s.Following = isLocked(dir, followLock)
	if isLocked(dir, fullLock) {
		s.Error = "the disk of " + dir + " is full; the standby goes on once space is freed"
	}
	s.LosesNothing = s.losesNothing(time.Now())
	return s, nil
}

func (s *Standby) save(dir string) error {
	return dirError(dir, datafile.SaveJSON(filepath.Join(dir, standbyFile), s))
}

// isMovingIntoPlace reports whether a promotion has at most to move its files into the data directory.
func (s *Standby) isMovingIntoPlace() bool { return s.Promoted != nil && s.Promoted.Revision > 0 }

// hasRestoredStreams reports whether the standby still has the streams that an earlier release has restored.
func (s *Standby) hasRestoredStreams() bool { return s.Base != "" && s.Streams == nil }

func (s *Standby) streamSet() streamSet {
	if s.hasRestoredStreams() {
		return streamSet{}
	}
	return streamSet{base: s.Base, manifest: s.Manifest, snapshots: s.Streams}
}

// Ages says how old the standby's streams are.
func (s *Standby) Ages() *api.StreamAges {
	if s.StreamAges != nil {
		return s.StreamAges
	}
	return &api.StreamAges{AsOf: s.Manifest.Taken}
}

// dropStreams records that the standby has lost its copies of some streams. Copies of the status stay as they are.
func (s *Standby) dropStreams(names []string) {
	if len(names) == 0 {
		return
	}
	s.Streams = slices.DeleteFunc(slices.Clone(s.Streams), func(stream Snapshot) bool { return slices.Contains(names, stream.Name) })
	s.StreamAges = withMissing(s.Ages(), names)
}

// hasFetchedHandover reports whether the cluster was handed over, and the standby has its last full backup.
func (s *Standby) hasFetchedHandover() bool {
	return s.HandedOver && !s.FetchedHandover.IsZero() && s.FetchedHandover.Equal(s.HandedOverAt) && s.Base >= s.NewestBase
}

func (s *Standby) hasAllOfHandover() bool {
	ages := s.Ages()
	lacksStreams := len(ages.Older) > 0 || len(ages.Missing) > 0 || len(backuprepo.StreamOmissions(&s.Manifest)) > 0
	return s.hasFetchedHandover() && !lacksStreams && !s.LacksPackages && !s.Diverged && !s.Replaced
}

// maxHandoverUnseen is how long a standby vouches for a handover without reading the store.
const maxHandoverUnseen = 10 * time.Second

func (s *Standby) losesNothing(now time.Time) bool {
	isCurrent := s.Following && s.Error == "" && now.Sub(s.HandoverSeen) <= maxHandoverUnseen
	return isCurrent && s.hasAllOfHandover()
}

// maxSilence is how long a cluster that uploads a heartbeat each minute may be silent.
const maxSilence = 2 * time.Minute

// Check returns why the standby may be behind its cluster, or nil.
func (s *Standby) Check() error {
	if s.Promoted != nil {
		return nil
	}

	if err := s.checkFollower(); err != nil {
		return err
	}
	if err := s.checkStreams(); err != nil {
		return err
	}

	// A cluster that was handed over takes no more writes, so its silence is no lag.
	if s.HandedOver {
		return s.checkHandover()
	}
	return s.checkLag()
}

func (s *Standby) checkFollower() error {
	switch {
	case !s.Following:
		return errs.New(errs.FailedPrecond, "no process follows the backup; start `nekoq standby follow`")
	case s.Error != "":
		return errs.New(errs.FailedPrecond, "%s", s.Error)
	case s.Moment.IsZero():
		return errs.New(errs.FailedPrecond, "the standby is still loading a full backup")
	}
	return nil
}

func (s *Standby) checkStreams() error {
	switch ages := s.Ages(); {
	case s.Base == "":
		return errs.New(errs.FailedPrecond, "the standby is still fetching its first streams")
	case ages.AsOf.IsZero():
		return errs.New(errs.FailedPrecond, "no full backup has the JetStream streams; take a complete one with `nekoq backup upload`")
	case len(ages.Missing) > 0:
		return errs.New(errs.FailedPrecond, "the standby lacks these streams: %s; take a complete backup with `nekoq backup upload`", firstOf(ages.Missing))
	}
	return nil
}

func (s *Standby) checkHandover() error {
	switch {
	case !s.hasFetchedHandover():
		return errs.New(errs.FailedPrecond, "the standby is still fetching the streams and packages of the handover")
	case !s.hasAllOfHandover():
		return errs.New(errs.FailedPrecond, "the backup of the handover is incomplete; `nekoq standby promote` names the losses before it asks")
	case !s.LosesNothing:
		return errs.New(errs.FailedPrecond, "the standby is not current with the store, so the handover may have been undone")
	}
	return nil
}

func (s *Standby) checkLag() error {
	silence := time.Since(s.Moment).Round(time.Second)
	if s.Continuous && silence > maxSilence {
		return errs.New(errs.FailedPrecond, "the standby is %s behind: it is catching up, or the cluster or its uploads have stopped; "+
			"after `nekoq cluster recover` or a restore, follow the new cluster in an empty directory", silence)
	}

	if err := s.EventLogs.check(s.Base); err != nil {
		return errs.New(errs.FailedPrecond, "%s", errs.From(err).Message)
	}
	return nil
}

// lock locks a file or a directory until it is closed or the process ends. It waits briefly, since isLocked takes it too.
func lock(dir, name string) (*os.File, error) {
	f, err := os.Open(filepath.Join(dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		f, err = os.Create(filepath.Join(dir, name))
	}
	if err != nil {
		return nil, dirError(dir, err)
	}
	for range 10 {
		if err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); !errors.Is(err, syscall.EWOULDBLOCK) { // NFS may lack such locks
			return f, nil
		}
		time.Sleep(10 * time.Millisecond)
	}

	_ = f.Close()
	return nil, errs.New(errs.Conflict, "another process is already working in %s", dir)
}

// awaitLock is lock, but waits until the holder has released it or ctx ends.
func awaitLock(ctx context.Context, dir, name string) (*os.File, error) {
	f, err := lock(dir, name)
	for errs.Has(err, errs.Conflict) && ctx.Err() == nil {
		f, err = lock(dir, name)
	}
	return f, err
}

func isLocked(dir, name string) bool {
	f, err := os.Open(filepath.Join(dir, name))
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	return syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) != nil
}

package backup

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/leader"
	"nekoq/services/backup/api"
	"nekoq/services/backup/archive"
	"nekoq/services/datafile"
	"nekoq/services/disk"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// A backup's file name contains its time and its cluster, so the schedule needs no other state: the
// directory listing shows whether a backup is due.
const (
	namePrefix     = "nekoq-"
	nameSuffix     = ".nqb"
	nameTimeLayout = "20060102T150405.000Z"
	partialSuffix  = ".part" // while the file is being written
)

const (
	pollInterval = 10 * time.Second
	retryAfter   = 5 * time.Minute
	maxSkew      = time.Minute // between nodes that share the directory
)

// runSchedule writes a backup whenever one is due and this node is responsible for it.
func (s *Service) runSchedule() {
	loop := leader.Loop{Clock: s.Clock, Interval: pollInterval}
	loop.Run(s.ctx, func(leader.Wakeup) leader.Next {
		now := s.Clock.Now().UTC()
		cfg := s.cfg.Load()
		switch {
		case !s.isBackupNode(cfg) || s.mode(s.ctx) == state.SiteHeld:
			s.recordOutcome(nil) // the node that has taken over reports its own failures
			s.retryAt.Store(nil)
		case s.clusterTag() != "" && s.awaitedRetry(now) == nil: // a cluster without its ID has not formed yet
			if err := s.saveIfDue(cfg, now); err != nil && s.ctx.Err() == nil {
				s.retryAt.Store(new(now.Add(retryAfter)))
				s.Logger.Error("backup failed; retrying", "folder", cfg.Dir, "error", err, "pause", retryAfter)
			}
		}
		return leader.Wait()
	})
}

// awaitedRetry returns when the schedule goes on after a failure, or nil if it does not pause. A clock that has
// jumped back does not prolong the pause.
func (s *Service) awaitedRetry(now time.Time) *time.Time {
	at := s.retryAt.Load()
	if at == nil || !now.Before(*at) || at.Sub(now) > retryAfter {
		return nil
	}
	return at
}

// nextBackup returns when the schedule next writes a backup.
func (s *Service) nextBackup(cfg *Config, now time.Time) time.Time {
	due := lastDueTime(cfg, now).Add(cfg.Every)
	retry := s.awaitedRetry(now)
	if retry == nil {
		return due
	}

	// A backup on request may have ended the failure, which leaves nothing to retry.
	if s.lastFailure() == nil && due.After(*retry) {
		return due
	}
	return *retry
}

// isBackupNode reports whether this node writes the scheduled backups.
func (s *Service) isBackupNode(cfg *Config) bool {
	if cfg.Node != "" {
		return cfg.Node == s.Replica.NodeID()
	}
	return s.Replica.IsLeader()
}

// backupNode returns the ID of the node that writes the scheduled backups, or "" if that is unknown.
func (s *Service) backupNode(cfg *Config) string {
	leaderID, _ := s.Replica.Leader()
	return cmp.Or(cfg.Node, leaderID)
}

// lastDueTime returns the most recent time at which a backup was due.
func lastDueTime(cfg *Config, now time.Time) time.Time {
	return now.Add(-cfg.Offset).Truncate(cfg.Every).Add(cfg.Offset)
}

// saveIfDue writes a backup if the current period has no acceptable one, or the last attempt failed. The
// first backup of a period may be incomplete, since that is better than none. Retries write only a
// complete backup, unless allow_incomplete is set.
func (s *Service) saveIfDue(cfg *Config, now time.Time) error {
	files, err := s.listFiles(cfg.Dir)
	firstOfPeriod := err != nil || len(files) == 0 || files[0].takenAt.Before(lastDueTime(cfg, now)) || files[0].takenAt.Sub(now) > maxSkew
	if !firstOfPeriod && s.lastFailure() == nil && cfg.accepts(readFileInfo(cfg.Dir, files[0].name)) {
		return nil
	}

	file, err := s.save(s.ctx, cfg, firstOfPeriod || cfg.AllowIncomplete, func(int64, int64) {})
	if err == nil {
		s.Logger.Info("backup written", "file", filepath.Join(cfg.Dir, file.Name), "bytes", file.Bytes, "revision", file.Manifest.Revision)
	}
	err = cfg.outcome(file, err)
	s.recordOutcome(err)
	return err
}

// outcome returns why the result of save does not count as a success, or nil if it does.
func (c *Config) outcome(file *api.File, err error) error {
	switch {
	case err != nil:
		return err
	case file.Error != "":
		return errs.New(errs.Corrupt, "%s cannot be read: %s", file.Name, file.Error)
	case c.AllowIncomplete:
		return nil
	}
	return file.Manifest.CheckComplete()
}

func (c *Config) accepts(file *api.File) bool { return c.outcome(file, nil) == nil }

// lastSuccess returns the time of the newest backup that counts as a success, or nil.
func (c *Config) lastSuccess(list *api.Backups) *time.Time {
	for _, file := range list.Files {
		if c.accepts(&file) {
			return &file.Manifest.Taken
		}
	}
	return nil
}

// backupFile is one of this cluster's files in the backup directory.
type backupFile struct {
	name    string
	takenAt time.Time
}

// clusterTag returns the prefix of the cluster ID that is used in file names, or "" while the ID is unknown.
func (s *Service) clusterTag() string {
	var m api.Manifest
	s.Describe(&m)
	return m.ClusterID[:min(len(m.ClusterID), 11)]
}

// listFiles returns this cluster's backups in dir, newest first.
func (s *Service) listFiles(dir string) (list []backupFile, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	suffix := "-" + s.clusterTag() + nameSuffix
	for _, e := range entries {
		text, hasPrefix := strings.CutPrefix(e.Name(), namePrefix)
		text, hasSuffix := strings.CutSuffix(text, suffix)
		if !hasPrefix || !hasSuffix {
			continue
		}
		if takenAt, err := time.Parse(nameTimeLayout, text); err == nil {
			list = append(list, backupFile{e.Name(), takenAt})
		}
	}
	slices.SortFunc(list, func(a, b backupFile) int { return b.takenAt.Compare(a.takenAt) })
	// Those that a wrong clock has dated in the future count as the oldest.
	first := max(slices.IndexFunc(list, func(f backupFile) bool { return f.takenAt.Sub(s.Clock.Now()) <= maxSkew }), 0)
	return slices.Concat(list[first:], list[:first]), nil
}

// save writes a backup to the backup directory and removes old ones. The file gets its final name only
// after it is fully written and synced.
func (s *Service) save(ctx context.Context, cfg *Config, allowIncomplete bool, report func(done, total int64)) (*api.File, error) {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, dirError(cfg.Dir, err)
	}
	name := namePrefix + s.Clock.Now().UTC().Format(nameTimeLayout) + "-" + s.clusterTag() + nameSuffix
	path := filepath.Join(cfg.Dir, name)
	out, err := os.OpenFile(path+partialSuffix, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, dirError(cfg.Dir, err)
	}

	err = s.writeBackup(ctx, s.Disk.Writer("backups", disk.Durable, out), &api.TakeRequest{AllowIncomplete: allowIncomplete}, report)
	if err := datafile.Commit(out, path, err); err != nil {
		if allowIncomplete && api.IsIncomplete(err) { // it has found damage
			return s.save(ctx, cfg, allowIncomplete, report)
		}
		return nil, dirError(cfg.Dir, err)
	}

	s.removeOld(cfg)
	return readFileInfo(cfg.Dir, name), nil
}

func dirError(dir string, err error) error {
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return e
	}
	return errs.FileIn("backup.dir", "the backup directory "+dir, err, "")
}

// removeOld removes all but the newest cfg.Keep backups, and partial files left by a crash. It always
// keeps those of filesToKeep.
func (s *Service) removeOld(cfg *Config) {
	list, err := s.listFiles(cfg.Dir)
	if err != nil {
		return
	}
	needed := filesToKeep(list, func(name string) *api.File { return readFileInfo(cfg.Dir, name) })
	for i, old := range list {
		if i < cfg.Keep || needed[old.name] {
			continue
		}
		if err := os.Remove(filepath.Join(cfg.Dir, old.name)); err != nil {
			s.Logger.Warn("cannot remove an old backup", "file", old.name, "error", err)
		}
	}

	parts, _ := filepath.Glob(filepath.Join(cfg.Dir, namePrefix+"*-"+s.clusterTag()+nameSuffix+partialSuffix))
	for _, part := range parts {
		if info, err := os.Stat(part); err == nil && s.Clock.Now().Sub(info.ModTime()).Abs() > time.Hour {
			_ = os.Remove(part)
		}
	}
}

// filesToKeep returns the names of the newest complete backup, and of the later ones that have the newest copy of
// a stream. list is in the order of listFiles.
func filesToKeep(list []backupFile, read func(name string) *api.File) map[string]bool {
	keep := map[string]bool{}
	search := backuprepo.NewStreamSearch()
	for _, entry := range list {
		file := read(entry.name)
		if file.Error != "" {
			continue
		}
		if file.Manifest.CheckComplete() == nil {
			keep[entry.name] = true
			break
		}
		keep[entry.name] = search.Take(&file.Manifest)
	}
	return keep
}

// streamAges describes the streams of the newest readable backup, since a restore reads one file. It may return nil.
func streamAges(list *api.Backups) *api.StreamAges {
	for _, file := range list.Files {
		if file.Error == "" {
			search := backuprepo.NewStreamSearch()
			search.Take(&file.Manifest)
			return search.Ages()
		}
	}
	return nil
}

// List returns this node's backups, its last error and the time of its next backup.
func (s *Service) List(ctx context.Context, _ *api.ListRequest) (*api.Backups, error) {
	cfg := s.cfg.Load()
	out := &api.Backups{Node: s.Replica.NodeID(), Writer: s.backupNode(cfg), Dir: cfg.Dir, Files: []api.File{}}
	if cfg.Dir == "" {
		return out, nil
	}
	if f := s.lastFailure(); f != nil {
		out.Error = errs.From(f.err).Message
	}
	if s.isBackupNode(cfg) && s.mode(ctx) != state.SiteHeld {
		out.Next = new(s.nextBackup(cfg, s.Clock.Now().UTC()))
	}

	list, err := s.listFiles(cfg.Dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, dirError(cfg.Dir, err)
	}
	for _, entry := range list {
		out.Files = append(out.Files, *readFileInfo(cfg.Dir, entry.name))
	}
	return out, nil
}

// readFileInfo returns the size and manifest of a backup file. Failures are reported in the Error field.
func readFileInfo(dir, name string) *api.File {
	f := &api.File{Name: name}
	in, err := os.Open(filepath.Join(dir, name))
	if err != nil {
		f.Error = err.Error()
		return f
	}
	defer func() { _ = in.Close() }()
	if info, err := in.Stat(); err == nil {
		f.Bytes = info.Size()
	}
	r, err := archive.NewReader(in)
	if err != nil {
		f.Error = errs.From(err).Message
		return f
	}
	defer r.Close()
	f.Manifest = *r.Manifest()
	if err := archive.CheckEnd(in, f.Bytes); err != nil {
		f.Error = errs.From(err).Message
	}
	return f
}

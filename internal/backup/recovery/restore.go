package recovery

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"nekoq/internal/backup/inherited"
	"nekoq/internal/backup/logtail"
	"nekoq/internal/resume"
	"nekoq/services/backup/api"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/peer/trust"
	"nekoq/services/seal"
	"nekoq/services/state"
)

const (
	stateFile = "state.db"
	// Unfinished is the staging directory of a restore. A data directory that contains it is not usable yet.
	Unfinished = "restore.part"
	// movedList names the entries that an unfinished restore may have moved into place.
	movedList = Unfinished + "/moved"
)

// allowedEntries lists the entries that a data directory may contain and still count as empty.
var allowedEntries = []string{trust.Folder, "nekoq.toml", "lost+found", Unfinished}

// Tool extends Files with options and URLs.
type Tool struct {
	Files
	// RecentPackages returns the sizes, by hash, of the packages that a state needs.
	RecentPackages func(*state.View) (map[string]int64, error)
	// EventLogs returns the event logs of a state. If it is nil, they return to their full backups as other streams do.
	EventLogs func(*state.View) []logtail.Topic
	// KnownStreams returns the sorted streams that existed at the moment of a state. It may be nil.
	KnownStreams func(*state.View) ([]string, error)
	// AreRelated reports whether one state stems from the other, or both from a third. If it is nil, none are.
	AreRelated func(a, b state.Reader) bool
	// OwnedWork returns the stored work of a state. It may be nil.
	OwnedWork func(*state.View) ([]owner.Work, error)
	// Warnf reports what the user should know, although the work goes on.
	Warnf func(format string, args ...any)
}

// Options says what becomes of a restored state.
type Options struct {
	Hold, KeepCA bool
	// Keys are added to the data directory, unless they are nil.
	Keys *seal.Keyring
}

// RestoreFile restores a backup into an empty data directory. The restored state belongs to no cluster, and its
// revisions and IDs continue above any that the original can have reached by now. The staging directory of an
// interrupted restore is discarded.
func (t *Tool) RestoreFile(ctx context.Context, in io.Reader, dir string, o Options) (*api.Restored, error) {
	return t.stage(dir, func(m *state.Machine, staging string, out *api.Restored) (err error) {
		folder := lazyFolder{open: t.OpenStreams, dir: staging, warnings: &out.Warnings}
		defer folder.close()
		to := sections{
			state: m.Restore,
			stream: func(_ api.Stream, taken time.Time, head []byte, content io.Reader) error {
				return folder.restore(ctx, head, content, taken)
			},
			pkg: func(p api.PackageFile, content io.Reader) error {
				return t.RestorePackage(staging, p.Hash, p.Size, content)
			},
		}
		if out.Manifest, out.Streams, err = t.readSections(ctx, in, to); err != nil {
			return err
		}
		out.Moment = out.Manifest.Taken
		out.Incomplete = out.Manifest.Omissions()
		if out.LostStreams, err = t.lostStreams(m, out.Streams); err != nil {
			return err
		}
		return t.finish(ctx, m, laterStates{}, o, out)
	})
}

// lostStreams returns the streams that a state knows, and that are not among the restored ones.
func (t *Tool) lostStreams(m *state.Machine, restored []api.Stream) (lost []string, _ error) {
	if t.KnownStreams == nil {
		return nil, nil
	}
	isRestored := map[string]bool{}
	for _, s := range restored {
		isRestored[s.Name] = true
	}

	err := withView(m, func(view *state.View) error {
		known, err := t.KnownStreams(view)
		lost = slices.DeleteFunc(known, func(name string) bool { return isRestored[name] })
		return err
	})
	return lost, err
}

// stage lets fill restore into a staging directory, and moves the result into the empty directory dir.
func (t *Tool) stage(dir string, fill func(m *state.Machine, staging string, out *api.Restored) error) (*api.Restored, error) {
	claim, err := claimEmpty(dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = claim.Close() }()

	out := &api.Restored{Dir: dir}
	staging := filepath.Join(dir, Unfinished, "data")
	if err := os.MkdirAll(staging, 0o700); err != nil {
		return nil, dirError(dir, err)
	}
	err = t.withState(staging, state.Logged, func(m *state.Machine) error { return fill(m, staging, out) })
	if err == nil {
		err = dirError(dir, inherited.Save(staging, out.Manifest.Settings))
	}
	if err != nil {
		_ = os.RemoveAll(filepath.Join(dir, Unfinished))
		return nil, errs.From(err)
	}

	names, _ := fs.Glob(os.DirFS(staging), "*")
	if err = datafile.Replace(filepath.Join(dir, movedList), []byte(strings.Join(names, "\n"))); err == nil {
		err = moveIntoPlace(dir, staging)
	}
	if err == nil {
		err = errors.Join(os.RemoveAll(filepath.Join(dir, Unfinished)), datafile.SyncDir(dir))
	}
	return out, dirError(dir, err)
}

func dirError(dir string, err error) error {
	if err == nil {
		return nil
	}
	return errs.DataFile("the data directory "+dir, err, "")
}

// claimEmpty locks an empty directory until the result is closed. It removes what an interrupted command has left.
func claimEmpty(dir string) (io.Closer, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, dirError(dir, err)
	}
	claim, err := lock(dir, ".")
	if err != nil {
		return nil, err
	}

	list, _ := os.ReadFile(filepath.Join(dir, movedList))
	names, err := claim.Readdirnames(0)
	for _, name := range names {
		if name == unsavedStandbyFile || slices.Contains(strings.Split(string(list), "\n"), name) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, name)))
		} else if !slices.Contains(allowedEntries, name) {
			err = errs.New(errs.Conflict, "directory %s is not empty (it contains %s); restore into an empty directory; nothing was changed", dir, name)
		}
	}
	if err == nil {
		err = os.RemoveAll(filepath.Join(dir, Unfinished))
	}
	if err != nil {
		_ = claim.Close()
		return nil, dirError(dir, err)
	}
	return claim, nil
}

// moveIntoPlace moves the restored files from staging to dir, and removes staging if it exists. The state file
// goes last, so that its presence implies that of all other files.
func moveIntoPlace(dir, staging string) error {
	entries, err := os.ReadDir(staging)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := errors.Join(err, datafile.SyncDir(staging)); err != nil {
		return err
	}

	if i := slices.IndexFunc(entries, func(e fs.DirEntry) bool { return e.Name() == stateFile }); i >= 0 {
		entries[i], entries[len(entries)-1] = entries[len(entries)-1], entries[i]
	}
	for _, e := range entries {
		if err := os.Rename(filepath.Join(staging, e.Name()), filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	return errors.Join(os.Remove(staging), datafile.SyncDir(dir))
}

// finish applies the options, and makes the state that of a new cluster.
func (t *Tool) finish(ctx context.Context, m *state.Machine, later laterStates, o Options, out *api.Restored) error {
	if err := keepSecrets(m, later.end, o, out); err != nil {
		return err
	}
	isCAWithdrawn := len(out.Withdrawn) > 0
	if o.KeepCA && !out.KeptCA && !isCAWithdrawn {
		return errs.New(errs.FailedPrecond, "the backup has no CA, because it is of a LocalSwitch or an insecure cluster; omit --keep-ca")
	}
	if err := t.markSequels(m, later.copies, out); err != nil {
		return err
	}

	var withdrawn []state.Withdrawal
	r := state.Restoration{Now: time.Now(), Held: o.Hold, Later: later.end, Copies: &later.copies, Withdrawn: &withdrawn}
	if err := makeNewAndReport(ctx, m, r, out); err != nil {
		return err
	}
	return t.reportWithdrawn(m, withdrawn, out)
}

// makeNewAndReport calls MakeNew, and adds to out what the operator must know.
func makeNewAndReport(ctx context.Context, m *state.Machine, r state.Restoration, out *api.Restored) (err error) {
	var counters []state.ResumedCounter
	r.Counters = &counters
	r.Warnings = &out.Warnings
	if out.Revision, err = MakeNew(ctx, m, r); err != nil {
		return err
	}

	for _, c := range counters {
		out.Counters = append(out.Counters, api.ResumedCounter(c))
	}
	return nil
}

// keepSecrets stores the keys and the CA in the data directory, and describes the state as it is before MakeNew.
// end is the newest state of the original, or nil.
func keepSecrets(m *state.Machine, end *state.View, o Options, out *api.Restored) error {
	return withView(m, func(view *state.View) error {
		out.AtRevision = view.Revision()
		out.Held = o.Hold
		if o.Keys == nil && !o.KeepCA {
			return nil
		}
		keys, err := mergeKeys(out.Dir, o.Keys)
		if err == nil && o.KeepCA {
			err = keepCA(view, end, keys, out)
		}
		return err
	})
}

// mergeKeys adds keys, which may be nil, to the key file of a data directory, and returns all keys of that file.
func mergeKeys(dir string, keys *seal.Keyring) (*seal.Keyring, error) {
	stored, err := seal.Config{}.Open(context.Background(), filepath.Join(dir, trust.Folder), false /* create */)
	if err != nil || keys == nil {
		return stored, err
	}
	for _, key := range keys.Keys() {
		if slices.Contains(stored.Keys(), key) {
			continue
		}
		if err := stored.Keep(key); err != nil {
			return nil, dirError(dir, err)
		}
	}
	return stored, nil
}

// MakeNew completes a restore, and returns the new store revision. It runs the services' restore hooks, so that
// no ID or revision is issued twice, and converts the state to a LocalSwitch state, from which a new cluster can start.
func MakeNew(ctx context.Context, m *state.Machine, r state.Restoration) (revision uint64, err error) {
	var skip uint64
	err = withView(m, func(view *state.View) error {
		r.Taken = time.Unix(0, view.Time())
		skip = revisionsToSkip(view, r)
		return nil
	})
	if err != nil {
		return 0, err
	}

	revision, err = m.FinishRestore(r, skip)
	if err != nil {
		return 0, err
	}
	return revision, m.Flush(ctx)
}

// revisionsToSkip returns how far a restored state must jump to pass every revision of the original.
func revisionsToSkip(restored *state.View, r state.Restoration) uint64 {
	if r.Lossless {
		return 0
	}

	revision, known := restored.Revision(), r.Taken
	for _, later := range r.LaterStates() {
		if later.Revision() >= revision {
			revision, known = later.Revision(), time.Unix(0, later.Time())
		}
	}
	if r.Now.Before(known) {
		r.Warnf("this machine's clock is %s behind the backup, so revisions, fencing tokens, IDs and other counters may repeat values; "+
			"if that clock is wrong, correct it and restore again", known.Sub(r.Now).Round(time.Millisecond))
	}
	return resume.Revision(revision, known, r.Now) - restored.Revision()
}

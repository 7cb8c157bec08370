package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"nekoq/services/backup/api"
	"nekoq/services/backup/archive"
	"nekoq/services/command"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// What works on files, without a server.

// Files is what Verify and Restore are wired to.
type Files struct {
	Registry *state.Registry
	// ServiceOf gives the service that a table belongs to.
	ServiceOf func(table string) string
	// OpenStreams opens the folder of a node's JetStream streams, which may not be there yet.
	OpenStreams func(dataDir string) (StreamFolder, error)
	// RestorePackage adds the package of an app to a data directory.
	RestorePackage func(dataDir, hash string, size int64, content io.Reader) error
	// Report hears how far the work is, in bytes.
	Report func(done, total int64)
}

// StreamFolder takes streams back in.
type StreamFolder interface {
	// RestoreStream takes what Streams.SaveStream gave.
	RestoreStream(ctx context.Context, head []byte, content io.Reader) error
	Close()
}

// Verify reads a whole backup, opens its state in a folder of its own below scratch, and tells what
// is in it. Nothing stays of that.
func (f *Files) Verify(ctx context.Context, in io.Reader, scratch string) (*api.Checked, error) {
	dir, err := os.MkdirTemp(scratch, "nekoq-verify-")
	if err != nil {
		return nil, errs.File("the temporary directory for verification "+scratch, err, "")
	}
	defer func() { _ = os.RemoveAll(dir) }()

	out := &api.Checked{}
	out.Manifest, out.Streams, err = f.read(in, func(content io.Reader) error {
		m, err := f.openState(filepath.Join(dir, stateFile), state.Volatile, content)
		if err != nil {
			return err
		}
		tables, err := m.Contents(ctx)
		out.Services = f.group(tables)
		return errors.Join(err, m.Close())
	}, func([]byte, io.Reader) error { return ctx.Err() }, verifyPackage)
	if err != nil {
		return nil, err
	}
	out.Incomplete = out.Manifest.Omissions()
	return out, nil
}

func (f *Files) group(tables []state.TableContents) (all []api.Service) {
	for _, t := range tables {
		name := f.ServiceOf(t.Name)
		i := slices.IndexFunc(all, func(s api.Service) bool { return s.Name == name })
		if i < 0 {
			i = len(all)
			all = append(all, api.Service{Name: name, Tables: []api.Table{}})
		}
		s := &all[i]
		s.Rows += t.Rows
		s.Bytes += t.Bytes
		s.Tables = append(s.Tables, api.Table{Name: t.Name, Rows: t.Rows, Bytes: t.Bytes, Hash: fmt.Sprintf("%016x", t.Hash)})
	}
	return all
}

// read goes through the sections of a backup and gives the streams that are in it.
func (f *Files) read(in io.Reader, takeState func(content io.Reader) error, takeStream func(head []byte, content io.Reader) error,
	takePackage func(p api.PackageFile, content io.Reader) error,
) (m api.Manifest, streams []api.Stream, err error) {
	r, err := archive.NewReader(in)
	if err != nil {
		return m, nil, err
	}
	defer r.Close()
	m, streams = *r.Manifest(), []api.Stream{}
	if m.ClusterVersion > state.MaxClusterVersion {
		return m, nil, errs.New(errs.VersionTooOld, "the backup has cluster version %d, but this binary supports versions up to %d; use a newer one, such as %s", m.ClusterVersion, state.MaxClusterVersion, m.Software)
	}

	content := &reported{r, func() { f.Report(r.Done(), max(m.Bytes(), r.Done())) }}
	hasState := false
	for {
		section, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return m, nil, err
		}
		switch section.Name {
		case archive.State:
			hasState = true
			err = takeState(content)
		case archive.Stream:
			var s api.Stream
			if s, err = describeStream(section.Head); err == nil {
				streams = append(streams, s)
				err = takeStream(section.Head, content)
			}
		case archive.Package:
			var p api.PackageFile
			if p, err = describePackage(section.Head); err == nil {
				err = takePackage(p, content)
			}
		default:
			err = errs.New(errs.VersionTooOld, "the backup has a section %q that this binary does not support; use the version that created it, %s", section.Name, m.Software)
		}
		if err != nil {
			return m, nil, err
		}
	}
	if !hasState {
		return m, nil, errs.New(errs.Corrupt, "the backup contains no state")
	}
	return m, streams, nil
}

// describeStream reads what NATS tells of a stream in the request that restores it.
func describeStream(head []byte) (api.Stream, error) {
	var of struct {
		Config struct{ Name string }
		State  struct {
			Messages uint64
			Bytes    int64
		}
	}
	if err := json.Unmarshal(head, &of); err != nil {
		return api.Stream{}, errs.New(errs.Corrupt, "a stream description cannot be read: %v", err)
	}
	return api.Stream{Name: of.Config.Name, Messages: of.State.Messages, Bytes: of.State.Bytes}, nil
}

type reported struct {
	io.Reader
	tell func()
}

func (r *reported) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.tell()
	return n, err
}

// openState makes a state file of a snapshot.
func (f *Files) openState(path string, mode state.Mode, from io.Reader) (*state.Machine, error) {
	m, err := state.Open(state.Options{Path: path, Registry: f.Registry, Mode: mode})
	if err != nil {
		return nil, err
	}
	if err := m.Restore(from); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

const (
	stateFile = "state.db"
	// Unfinished is the folder in which a restore works. A data folder that has it is none yet.
	Unfinished = "restore.part"
)

// mayStand are names that an empty data folder may have: they are no data.
var mayStand = []string{"secrets", "nekoq.toml", "lost+found", Unfinished}

// Restore puts a backup into an empty data folder. The state goes on with higher revisions and numbers
// than the backed up one can have reached by now, and belongs to no cluster. A restore that was cut off
// is begun anew by the next one.
func (f *Files) Restore(ctx context.Context, in io.Reader, dir string) (*api.Restored, error) {
	if err := checkEmpty(dir); err != nil {
		return nil, err
	}
	part := filepath.Join(dir, Unfinished)
	if err := errors.Join(os.RemoveAll(part), os.MkdirAll(part, 0o700)); err != nil {
		return nil, errs.File("the data directory "+dir, err, "")
	}

	out := &api.Restored{Dir: dir}
	var streams StreamFolder
	var err error
	out.Manifest, out.Streams, err = f.read(in, func(content io.Reader) error {
		m, err := f.openState(filepath.Join(part, stateFile), state.Synced, content)
		if err != nil {
			return err
		}
		out.Revision, err = MakeNew(ctx, m, time.Now())
		return errors.Join(err, m.Close())
	}, func(head []byte, content io.Reader) (err error) {
		if streams == nil {
			if streams, err = f.OpenStreams(part); err != nil {
				return err
			}
		}
		return streams.RestoreStream(ctx, head, content)
	}, func(p api.PackageFile, content io.Reader) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return f.RestorePackage(part, p.Hash, p.Size, content)
	})
	if streams != nil {
		streams.Close()
	}
	if err == nil {
		err = finish(dir, part)
	}
	if err != nil {
		_ = os.RemoveAll(part)
		return nil, errs.From(err)
	}
	out.Incomplete = out.Manifest.Omissions()
	return out, nil
}

func checkEmpty(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return errs.File("the data directory "+dir, err, "")
	}
	for _, e := range entries {
		if !slices.Contains(mayStand, e.Name()) {
			return errs.New(errs.Conflict, "directory %s is not empty (it contains %s); restore into an empty directory; nothing was changed", dir, e.Name())
		}
	}
	return nil
}

// finish moves what was restored into its place, the state last: without it the folder is empty.
func finish(dir, part string) error {
	if err := datafile.SyncDir(part); err != nil {
		return err
	}

	entries, err := os.ReadDir(part)
	if err != nil {
		return err
	}
	names := []string{}
	for _, e := range entries {
		if e.Name() != stateFile {
			names = append(names, e.Name())
		}
	}

	for _, name := range append(names, stateFile) {
		if err := os.Rename(filepath.Join(part, name), filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return errors.Join(os.Remove(part), datafile.SyncDir(dir))
}

// How far the revisions of a restored state lie above those of its backup: further than a cluster can
// have come since.
const (
	leastSkipped     = 1_000_000_000
	skippedPerSecond = 1_000_000
)

// MakeNew ends a restore: it has all services see to it that nothing is given out twice, and makes the
// state that of a LocalSwitch, with which a new cluster can begin. It gives the revision from which on
// the state goes on.
func MakeNew(ctx context.Context, m *state.Machine, now time.Time) (revision uint64, err error) {
	view := m.View()
	taken := time.Unix(0, view.Time())
	view.Release()
	gap := max(now.Sub(taken), 0)
	end := state.Restored(taken, max(leastSkipped, uint64(gap/time.Second)*skippedPerSecond))
	end.Time, end.Actor = now.UnixNano(), "internal:restore"

	m.SetConfiguration(0, nil) // goes to the disk with the entry
	index, _ := m.Applied()
	results, err := m.ApplyEntry(index+1, 1, command.AppendBatch(nil, []command.Command{end}))
	if err != nil {
		return 0, err
	}
	if err := results[0].Err; err != nil {
		return 0, err
	}
	return results[0].Revision, m.Flush(ctx)
}

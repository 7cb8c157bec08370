package recovery

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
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

// Files verifies and restores backup files without a running server.
type Files struct {
	Registry *state.Registry
	// ServiceOf returns the service that a table belongs to.
	ServiceOf func(table string) string
	// OpenStreams opens the JetStream store in a data directory. The store may not exist yet.
	OpenStreams func(dataDir string) (StreamFolder, error)
	// RestorePackage adds the package of an app to a data directory.
	RestorePackage func(dataDir, hash string, size int64, content io.Reader) error
	// Report receives the progress in bytes.
	Report func(done, total int64)
}

// StreamFolder is a JetStream store into which streams are restored.
type StreamFolder interface {
	// RestoreStream restores a stream from the output of Streams.SaveStream.
	RestoreStream(ctx context.Context, head []byte, content io.Reader) error
	Close()
}

// Verify reads a whole backup and summarizes its contents. It loads the state into a temporary directory
// under scratch, which it removes afterwards.
func (f *Files) Verify(ctx context.Context, in io.Reader, scratch string) (*api.Checked, error) {
	dir, err := os.MkdirTemp(scratch, "nekoq-verify-")
	if err != nil {
		return nil, errs.File("the temporary directory for verification "+scratch, err, "")
	}
	defer func() { _ = os.RemoveAll(dir) }()

	out := &api.Checked{}
	out.Manifest, out.Streams, err = f.readSections(in, func(content io.Reader) error {
		m, err := f.openState(filepath.Join(dir, stateFile), state.Volatile, content)
		if err != nil {
			return err
		}
		tables, err := m.Contents(ctx)
		out.Services = f.groupByService(tables)
		return errors.Join(err, m.Close())
	}, func([]byte, io.Reader) error { return ctx.Err() }, verifyPackage)
	if err != nil {
		return nil, err
	}
	out.Incomplete = out.Manifest.Omissions()
	return out, nil
}

func (f *Files) groupByService(tables []state.TableContents) (all []api.Service) {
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

// readSections passes each section of a backup to the callback for its kind. It returns the manifest and
// the streams that it found.
func (f *Files) readSections(in io.Reader, onState func(content io.Reader) error, onStream func(head []byte, content io.Reader) error,
	onPackage func(p api.PackageFile, content io.Reader) error,
) (m api.Manifest, streams []api.Stream, err error) {
	r, err := archive.NewReader(in)
	if err != nil {
		return m, nil, err
	}
	defer r.Close()
	m, streams = *r.Manifest(), []api.Stream{}
	if m.ClusterVersion > state.MaxClusterVersion {
		return m, nil, errs.New(errs.VersionTooOld,
			"the backup has cluster version %d, but this binary supports versions up to %d; use a newer one, such as %s",
			m.ClusterVersion, state.MaxClusterVersion, m.Software)
	}

	content := &progressReader{r, func() { f.Report(r.Done(), max(m.Bytes(), r.Done())) }}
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
			err = onState(content)
		case archive.Stream:
			var s api.Stream
			if s, err = parseStreamHeader(section.Head); err == nil {
				streams = append(streams, s)
				err = onStream(section.Head, content)
			}
		case archive.Package:
			var p api.PackageFile
			if p, err = parsePackageHeader(section.Head); err == nil {
				err = onPackage(p, content)
			}
		default:
			err = errs.New(errs.VersionTooOld, "the backup has a section %q that this binary does not support; use the version that created it, %s",
				section.Name, m.Software)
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

// parseStreamHeader decodes the header of a stream section, which is the NATS request that restores the stream.
func parseStreamHeader(head []byte) (api.Stream, error) {
	var header struct {
		Config struct{ Name string }
		State  struct {
			Messages uint64
			Bytes    int64
		}
	}
	if err := json.Unmarshal(head, &header); err != nil {
		return api.Stream{}, errs.New(errs.Corrupt, "a stream description cannot be read: %v", err)
	}
	return api.Stream{Name: header.Config.Name, Messages: header.State.Messages, Bytes: header.State.Bytes}, nil
}

func parsePackageHeader(head []byte) (p api.PackageFile, err error) {
	if err := json.Unmarshal(head, &p); err != nil {
		return p, errs.New(errs.Corrupt, "a package description cannot be read: %v", err)
	}
	return p, nil
}

func verifyPackage(p api.PackageFile, content io.Reader) error {
	sum := sha256.New()
	size, err := io.Copy(sum, content)
	if err == nil && (size != p.Size || hex.EncodeToString(sum.Sum(nil)) != p.Hash) {
		return errs.New(errs.Corrupt, "package %.64s in the backup does not match its hash", p.Hash)
	}
	return err
}

// progressReader calls onRead after every Read.
type progressReader struct {
	io.Reader
	onRead func()
}

func (r *progressReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.onRead()
	return n, err
}

// openState creates a state file at path from a snapshot.
func (f *Files) openState(path string, mode state.Mode, snapshot io.Reader) (*state.Machine, error) {
	m, err := state.Open(state.Options{Path: path, Registry: f.Registry, Mode: mode})
	if err != nil {
		return nil, err
	}
	if err := m.Restore(snapshot); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

const (
	stateFile = "state.db"
	// Unfinished is the staging directory of a restore. A data directory that contains it is not usable yet.
	Unfinished = "restore.part"
)

// allowedEntries lists the entries that a data directory may contain and still count as empty.
var allowedEntries = []string{"secrets", "nekoq.toml", "lost+found", Unfinished}

// Restore restores a backup into an empty data directory. The restored state belongs to no cluster, and
// its revisions and IDs continue above any that the original can have reached by now. The staging
// directory of an interrupted restore is discarded.
func (f *Files) Restore(ctx context.Context, in io.Reader, dir string) (*api.Restored, error) {
	if err := checkEmpty(dir); err != nil {
		return nil, err
	}
	stagingDir := filepath.Join(dir, Unfinished)
	if err := errors.Join(os.RemoveAll(stagingDir), os.MkdirAll(stagingDir, 0o700)); err != nil {
		return nil, errs.File("the data directory "+dir, err, "")
	}

	out := &api.Restored{Dir: dir}
	var streams StreamFolder
	var err error
	out.Manifest, out.Streams, err = f.readSections(in, func(content io.Reader) error {
		m, err := f.openState(filepath.Join(stagingDir, stateFile), state.Synced, content)
		if err != nil {
			return err
		}
		out.Revision, err = MakeNew(ctx, m, time.Now())
		return errors.Join(err, m.Close())
	}, func(head []byte, content io.Reader) (err error) {
		if streams == nil {
			if streams, err = f.OpenStreams(stagingDir); err != nil {
				return err
			}
		}
		return streams.RestoreStream(ctx, head, content)
	}, func(p api.PackageFile, content io.Reader) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return f.RestorePackage(stagingDir, p.Hash, p.Size, content)
	})
	if streams != nil {
		streams.Close()
	}
	if err == nil {
		err = moveIntoPlace(dir, stagingDir)
	}
	if err != nil {
		_ = os.RemoveAll(stagingDir)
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
		if !slices.Contains(allowedEntries, e.Name()) {
			return errs.New(errs.Conflict,
				"directory %s is not empty (it contains %s); restore into an empty directory; nothing was changed", dir, e.Name())
		}
	}
	return nil
}

// moveIntoPlace moves the restored files from stagingDir to dir. The state file goes last, so that its
// presence implies that of all other files.
func moveIntoPlace(dir, stagingDir string) error {
	if err := datafile.SyncDir(stagingDir); err != nil {
		return err
	}

	entries, err := os.ReadDir(stagingDir)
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
		if err := os.Rename(filepath.Join(stagingDir, name), filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return errors.Join(os.Remove(stagingDir), datafile.SyncDir(dir))
}

// A restored state skips more revisions than the original cluster can have used since the backup:
// revisionSkipPerSecond for each second of the backup's age, and at least minRevisionSkip.
const (
	minRevisionSkip       = 1_000_000_000
	revisionSkipPerSecond = 1_000_000
)

// MakeNew completes a restore. It runs the services' restore hooks, so that no ID or revision is issued
// twice, and converts the state to a LocalSwitch state, from which a new cluster can start. It returns
// the new store revision.
func MakeNew(ctx context.Context, m *state.Machine, now time.Time) (revision uint64, err error) {
	view := m.View()
	taken := time.Unix(0, view.Time())
	view.Release()
	age := max(now.Sub(taken), 0)
	cmd := state.Restored(taken, max(minRevisionSkip, uint64(age/time.Second)*revisionSkipPerSecond))
	cmd.Time, cmd.Actor = now.UnixNano(), "internal:restore"

	m.SetConfiguration(0, nil) // clears the Raft configuration; persisted with the next entry
	index, _ := m.Applied()
	results, err := m.ApplyEntry(index+1, 1, command.AppendBatch(nil, []command.Command{cmd}))
	if err != nil {
		return 0, err
	}
	if err := results[0].Err; err != nil {
		return 0, err
	}
	return results[0].Revision, m.Flush(ctx)
}

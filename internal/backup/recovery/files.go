// Package recovery verifies and restores backups, and runs a standby. It needs no server.
//
// A restore from a URL loads a full backup into a state.Machine, and applies the uploaded log to it, without
// Raft and without services (replay.go). A standby keeps doing that (standby.go). Both end by making the state
// that of a new cluster (restore.go). ../DESIGN.md follows a log entry through all of it.
package recovery

import (
	"cmp"
	"context"
	"crypto/rand"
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

// ResumingFolder is a StreamFolder that keeps streams from issuing a sequence twice.
type ResumingFolder interface {
	// ResumeStream restores a stream that may have lost messages, and skips the sequences that may have been
	// issued until now. If it cannot skip them, it returns a warning that names the stream. saved is
	// the time of the snapshot.
	ResumeStream(ctx context.Context, head []byte, content io.Reader, saved, now time.Time) (warning string, _ error)
	// ResumeStored does the same for the streams that the folder already has. Only Close may follow it.
	ResumeStored(ctx context.Context, now time.Time) (warnings []string, _ error)
}

// Verify reads a whole backup and summarizes its contents. It loads the state into a temporary file in scratch.
func (f *Files) Verify(ctx context.Context, in io.Reader, scratch string) (*api.Checked, error) {
	out := &api.Checked{}
	err := f.withScratchState(scratch, func(m *state.Machine) (err error) {
		if out.Manifest, out.Streams, err = f.readSections(ctx, in, sections{state: m.Restore, pkg: verifyPackage}); err != nil {
			return err
		}
		out.ClusterKeys = out.Manifest.ClusterKeys
		return f.summarize(ctx, m, out)
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// withScratchState calls fn with an empty state in the directory scratch, or else in the system's. The state is
// decrypted, so its file has no name, and is gone however the process ends.
func (f *Files) withScratchState(scratch string, fn func(*state.Machine) error) error {
	dir := cmp.Or(scratch, os.TempDir())
	if _, err := os.Stat(dir); err != nil {
		return errs.FileIn("--scratch", "the directory for temporary files "+dir, err, "")
	}
	path := filepath.Join(dir, "nekoq-scratch-"+rand.Text())
	return f.withStateFile(state.Options{Path: path, Mode: state.Volatile, Unlinked: true}, fn)
}

// withState calls fn with the state in dir, which it creates if necessary.
func (f *Files) withState(dir string, mode state.Mode, fn func(*state.Machine) error) error {
	return f.withStateFile(state.Options{Path: filepath.Join(dir, stateFile), Mode: mode}, fn)
}

// withStateFile completes the options, and calls fn with their state.
func (f *Files) withStateFile(options state.Options, fn func(*state.Machine) error) error {
	dir := filepath.Dir(options.Path)
	options.Registry = f.Registry
	// A replay outruns the disk, so it always uses all the memory that it may.
	options.Config = state.Config{FlushBytes: 8 << 20, MaxLagBytes: 16 << 20, CloseTimeout: time.Minute}

	// On a full disk, applying would wait for space for ever, unless the state is closed.
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	options.OnStorage = cancel

	m, err := state.Open(options)
	if errs.Has(err, errs.Corrupt) {
		return errs.New(errs.Corrupt, "the state file in %s is damaged; restore or follow the backup in an empty directory", dir).Wrap(err)
	} else if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = m.Close() })()

	err = fn(m)
	closeErr := m.Close()
	if ctx.Err() != nil {
		return errs.New(errs.StorageFull, "the disk of %s is full; free some space, and run the command again", dir)
	}
	return cmp.Or(err, closeErr)
}

func withView(m *state.Machine, fn func(*state.View) error) error {
	view := m.View()
	if view == nil {
		return m.Err()
	}
	defer view.Release()
	return fn(view)
}

func (f *Files) summarize(ctx context.Context, m *state.Machine, out *api.Checked) error {
	tables, err := m.Contents(ctx)
	out.Services = f.groupByService(tables)
	out.Incomplete = out.Manifest.Omissions()
	return err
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

// sections says where the sections of a backup go. Without a destination, they are only checked.
type sections struct {
	state  func(content io.Reader) error
	stream func(s api.Stream, taken time.Time, head []byte, content io.Reader) error
	pkg    func(p api.PackageFile, content io.Reader) error
}

// readSections reads a whole backup. It returns the manifest and the streams that it found.
func (f *Files) readSections(ctx context.Context, in io.Reader, to sections) (m api.Manifest, streams []api.Stream, err error) {
	r, err := archive.NewReader(in)
	if err != nil {
		return m, nil, err
	}
	defer r.Close()
	m = *r.Manifest()
	streams = []api.Stream{}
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
		if err := ctx.Err(); err != nil {
			return m, nil, err
		}

		switch section.Name {
		case archive.State:
			hasState = true
			if to.state != nil {
				err = to.state(content)
			}
		case archive.Stream:
			var s api.Stream
			if s, err = parseStreamHeader(section.Head); err == nil {
				streams = append(streams, s)
			}
			if err == nil && to.stream != nil {
				err = to.stream(s, m.Taken, section.Head, content)
			}
		case archive.Package:
			var p api.PackageFile
			if p, err = parsePackageHeader(section.Head); err == nil && to.pkg != nil {
				err = to.pkg(p, content)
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

// lazyFolder opens a StreamFolder at the first stream.
type lazyFolder struct {
	open   func(dataDir string) (StreamFolder, error)
	dir    string
	folder StreamFolder
	// lossless says that the snapshots have every message, so that no sequence is skipped.
	lossless bool
	warnings *[]string // gets those of ResumeStream
}

func (l *lazyFolder) ensureOpen() (err error) {
	if l.folder == nil {
		l.folder, err = l.open(l.dir)
	}
	return err
}

func (l *lazyFolder) restore(ctx context.Context, head []byte, content io.Reader, saved time.Time) error {
	if err := l.ensureOpen(); err != nil {
		return err
	}

	resuming, canResume := l.folder.(ResumingFolder)
	if l.lossless || !canResume {
		return l.folder.RestoreStream(ctx, head, content)
	}
	warning, err := resuming.ResumeStream(ctx, head, content, saved, time.Now())
	if err == nil && warning != "" {
		*l.warnings = append(*l.warnings, warning)
	}
	return err
}

func (l *lazyFolder) close() {
	if l.folder != nil {
		l.folder.Close()
	}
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

package packages

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"nekoq/hosts/api"
	"nekoq/services/clock"
	"nekoq/services/datafile"
	"nekoq/services/errs"
)

// DirName is the name of the packages' subdirectory in the directory of the service.
const DirName = "packages"

var errMismatch = errors.New("the content does not match the hash")

// store is the files of a node: packages/HASH, and packages/partial/NAME for those that are arriving.
// The modification time of a package is when it was last needed.
type store struct {
	dir   string
	clock clock.Clock
	mu    sync.Mutex // orders removals with what keeps or replaces a file
}

func newStore(dir string, c clock.Clock) *store {
	return &store{dir: filepath.Join(dir, DirName), clock: c}
}

func (s *store) path(hash string) string { return filepath.Join(s.dir, hash) }

func (s *store) partialDir() string { return filepath.Join(s.dir, "partial") }

func (s *store) fileError(err error) error {
	if err == nil {
		return nil
	}
	return errs.DataFile("the package directory "+s.dir, err, "")
}

// has reports whether the package is there with the right size.
func (s *store) has(p api.Package) bool {
	info, err := os.Stat(s.path(p.Hash))
	return err == nil && info.Size() == p.Size
}

// keep is has, and starts the grace period of the file again.
func (s *store) keep(p api.Package) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.has(p) && os.Chtimes(s.path(p.Hash), time.Time{}, s.clock.Now()) == nil
}

// removeIfDamaged reads a whole package, and removes it if it is unreadable or does not match its hash.
func (s *store) removeIfDamaged(hash string) (damaged bool, err error) {
	f, err := os.Open(s.path(hash))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }()

	sum := sha256.New()
	if _, err := io.Copy(sum, f); err == nil && hex.EncodeToString(sum.Sum(nil)) == hash {
		return false, nil
	}

	checked, err := f.Stat()
	if err != nil {
		return true, err
	}
	return true, s.removeIf(hash, func(now fs.FileInfo) bool { return os.SameFile(now, checked) })
}

func (s *store) removeIf(hash string, condition func(fs.FileInfo) bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if info, err := os.Stat(s.path(hash)); err != nil || !condition(info) {
		return nil
	}
	return os.Remove(s.path(hash))
}

// listFiles returns the regular files of a directory, which need not exist.
func listFiles(dir string) (files []fs.FileInfo) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() {
			files = append(files, info)
		}
	}
	return files
}

// partial is a file that is arriving. It is hashed as it is written, and belongs to one goroutine at a time.
type partial struct {
	store *store
	path  string
	size  int64
	sum   hash.Hash // nil until load has read what is on disk
}

func (s *store) partial(name string) *partial {
	return &partial{store: s, path: filepath.Join(s.partialDir(), name)}
}

// load hashes what an earlier process has written.
func (p *partial) load() error {
	if p.sum != nil {
		return nil
	}

	f, err := os.Open(p.path)
	if errors.Is(err, fs.ErrNotExist) {
		p.size, p.sum = 0, sha256.New()
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()

	sum := sha256.New()
	if p.size, err = io.Copy(sum, f); err == nil {
		p.sum = sum
	}
	return err
}

// Write appends to the file. After an error the file is gone, so that a full disk gets its space back.
func (p *partial) Write(b []byte) (int, error) {
	if err := p.append(b); err != nil {
		p.discard()
		return 0, err
	}

	p.sum.Write(b)
	p.size += int64(len(b))
	return len(b), nil
}

func (p *partial) append(b []byte) error {
	flags := os.O_WRONLY | os.O_APPEND
	if p.size == 0 {
		flags |= os.O_CREATE | os.O_TRUNC
		if err := os.MkdirAll(filepath.Dir(p.path), 0o700); err != nil {
			return err
		}
	}

	f, err := os.OpenFile(p.path, flags, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Close())
}

// discard removes the file and starts again.
func (p *partial) discard() {
	_ = os.Remove(p.path)
	p.size, p.sum = 0, sha256.New()
}

// commit makes the file a durable package, or fails with errMismatch. Either way the partial file is gone.
func (p *partial) commit(want api.Package) error {
	defer p.discard()
	if p.size != want.Size || hex.EncodeToString(p.sum.Sum(nil)) != want.Hash {
		return errMismatch
	}

	f, err := os.OpenFile(p.path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	if err := errors.Join(os.Chtimes(p.path, time.Time{}, p.store.clock.Now()), f.Sync(), f.Close()); err != nil {
		return err
	}

	p.store.mu.Lock()
	err = os.Rename(p.path, p.store.path(want.Hash))
	p.store.mu.Unlock()
	if err != nil {
		return err
	}

	// The first package has also made the two directories above it.
	service := filepath.Dir(p.store.dir)
	return errors.Join(datafile.SyncDir(p.store.dir), datafile.SyncDir(service), datafile.SyncDir(filepath.Dir(service)))
}

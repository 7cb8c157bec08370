package packages

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"sync"
	"time"

	"nekoq/hosts/api"
)

// uploads are the unfinished uploads of a node.
type uploads struct {
	store  *store
	mu     sync.Mutex
	byName map[string]*upload
}

type upload struct {
	// Guarded by uploads.mu.
	users    int
	owner    string // who sent the last part; unknown after a restart
	held     int64  // bytes, with the part that is being written
	declared int64  // size of the whole package
	offset   int64  // as of the last release
	touched  time.Time

	mu     sync.Mutex // held from acquire to release
	file   *partial
	stored bool // all bytes have arrived and are in the store; replication and the row remain
}

// uploadName includes the app, so that nobody can finish another app's upload and get its package.
func uploadName(ref api.PackageRef) string {
	app := sha256.Sum256([]byte(ref.AppRef.String()))
	return ref.Hash + "-" + hex.EncodeToString(app[:])
}

// loadUploads finds the uploads of an earlier process. Its copies from other nodes are not resumed.
func loadUploads(s *store) *uploads {
	all := &uploads{store: s, byName: map[string]*upload{}}
	for _, info := range listFiles(s.partialDir()) {
		file := s.partial(info.Name())
		if strings.HasSuffix(info.Name(), copySuffix) {
			file.discard()
			continue
		}
		all.byName[info.Name()] = &upload{declared: info.Size(), held: info.Size(), offset: info.Size(), touched: info.ModTime(), file: file}
	}
	return all
}

// progress returns how far an upload is, and its declared size. Both are 0 if there is none.
func (all *uploads) progress(name string) (offset, declared int64) {
	all.mu.Lock()
	defer all.mu.Unlock()

	if u := all.byName[name]; u != nil {
		return u.offset, u.declared
	}
	return 0, 0
}

// acquire locks an upload, and begins it if necessary.
func (all *uploads) acquire(name string, size int64) *upload {
	all.mu.Lock()
	u := all.byName[name]
	if u == nil {
		u = &upload{file: all.store.partial(name)}
		all.byName[name] = u
	}
	u.declared = size
	u.users++
	all.mu.Unlock()

	u.mu.Lock()
	return u
}

// release unlocks an upload, and forgets it if it holds nothing.
func (all *uploads) release(name string, u *upload) {
	defer u.mu.Unlock()
	all.mu.Lock()
	defer all.mu.Unlock()

	u.users--
	u.offset, u.touched = u.file.size, all.store.clock.Now()
	if u.stored {
		u.offset = u.declared
	}
	u.held = u.offset
	if u.users == 0 && u.offset == 0 {
		delete(all.byName, name)
	}
}

// removeIf removes the uploads that meet a condition and that nobody is using, and counts the others.
func (all *uploads) removeIf(condition func(name string, touched time.Time) bool) (left int) {
	all.mu.Lock()
	defer all.mu.Unlock()

	for name, u := range all.byName {
		if u.users == 0 && condition(name, u.touched) {
			u.file.discard()
			delete(all.byName, name)
		}
	}
	return len(all.byName)
}

package proctree

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// A tree that must not outlive its owner has a record: an empty file that is named after the tag, and locked
// by the owner. The kernel frees the lock when the owner dies, so no PID is stored that could be reused.
// All processes of a user share the directory, because a job may move to another node or worker of the machine.

// recordsDir returns the directory, and whether it exists and only this user can have written to it.
func recordsDir() (dir string, private bool) {
	dir = filepath.Join(os.TempDir(), "nekoq-running-"+strconv.Itoa(os.Geteuid()))
	var stat syscall.Stat_t
	return dir, syscall.Lstat(dir, &stat) == nil && stat.Mode&(syscall.S_IFMT|0o077) == syscall.S_IFDIR && int(stat.Uid) == os.Geteuid()
}

// record creates the record of a tree. Without a usable directory, as in a read-only container, it creates none.
func record(tag string) (remove func()) {
	dir, _ := recordsDir()
	_ = os.Mkdir(dir, 0o700) // it may exist
	if _, private := recordsDir(); !private {
		return func() {}
	}
	f, err := os.CreateTemp(dir, ".")
	if err != nil {
		return func() {}
	}

	// The record gets its name after its lock, or it could pass for an orphan's.
	path := filepath.Join(dir, tag)
	if syscall.Flock(int(f.Fd()), syscall.LOCK_EX) != nil || os.Rename(f.Name(), path) != nil {
		path = f.Name()
	}
	return func() {
		_ = os.Remove(path)
		_ = f.Close()
	}
}

// KillOrphans kills the trees from Run and StartOwned whose owners have died.
func KillOrphans() {
	dir, private := recordsDir()
	if !private {
		return
	}

	// The tree to which this process belongs is left to others, who can kill all of it.
	own := strings.Fields(os.Getenv(tagVariable))
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if tag := entry.Name(); !strings.HasPrefix(tag, ".") && !slices.Contains(own, tag) {
			killIfOrphaned(filepath.Join(dir, tag), tag)
		}
	}
}

func killIfOrphaned(path, tag string) {
	f, err := os.Open(path)
	if err != nil {
		return
	}
	defer f.Close()

	// The lock is shared, so that a concurrent caller also waits for the end of the tree. An owner that
	// releases its tree removes the record before it unlocks it.
	if syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) != nil {
		return
	}
	if _, err := os.Stat(path); err == nil {
		Find(Identity{Tag: tag}).Kill()
		_ = os.Remove(path)
	}
}

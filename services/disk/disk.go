// Package disk is the account of free space that all writers below a node's data directory share.
//
// The reserve, and a headroom above it, are kept for the replicated state. Every other writer claims
// space before it writes, and is rejected at the floor of its Class. When space runs short, for
// whatever reason, the account deletes expendable data (reclaim.go).
//
// An Account is safe for concurrent use, and a nil one allows everything. Every server package that
// creates files imports this one, or has an exemption in test/archtest.
package disk

import (
	"io"
	"math"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/services/clock"
	"nekoq/services/errs"
)

// Class says how much free space a writer must leave above the reserve, in percent of the headroom.
type Class int64

const (
	// Expendable data is deleted to make room: spans, logs, metrics and output.
	Expendable Class = 125
	// Durable data is rejected and never deleted: packages, streams, backups and snapshots.
	Durable Class = 100
	// Accepted data has been admitted elsewhere: replicas of streams, and discovery instances.
	Accepted Class = 50
)

const (
	// The headroom is half of the reserve, within these bounds.
	minHeadroom = 8 << 20
	maxHeadroom = 1 << 30

	// blockBytes is added to each claim, since files grow by whole blocks.
	blockBytes = 4 << 10
	unlimited  = math.MaxInt64 / 2
)

// Options configure an Account.
type Options struct {
	Dir     string
	Reserve int64                           // cluster.disk_reserve_bytes
	Metrics prometheus.Registerer           // may be nil
	Free    func(dir string) (int64, error) // replaces Free, for tests
}

// Account is the free space of one data directory.
type Account struct {
	opts    Options
	metrics metrics

	reclaimMu clock.Mutex // held while data is deleted; taken before mu

	mu       sync.Mutex
	claimed  int64 // by writes in progress
	stores   map[string]Store
	dropped  map[string]time.Time // when each store last lost data
	follower func(room func(Class) int64)
}

// New returns the account of an existing directory.
func New(o Options) *Account {
	if o.Free == nil {
		o.Free = Free
	}
	a := &Account{opts: o, stores: map[string]Store{}, dropped: map[string]time.Time{}}
	a.metrics = newMetrics(a)
	return a
}

// Space returns the free and the total bytes of a directory's file system.
func Space(dir string) (free, total int64, err error) {
	var st syscall.Statfs_t
	err = syscall.Statfs(dir, &st)
	size := int64(st.Bsize) // a uint32 on macOS
	return int64(st.Bavail) * size, int64(st.Blocks) * size, err
}

// Free returns the free bytes of a directory's file system.
func Free(dir string) (int64, error) {
	free, _, err := Space(dir)
	return free, err
}

func (a *Account) floor(c Class) int64 {
	return a.opts.Reserve + min(max(a.opts.Reserve/2, minHeadroom), maxHeadroom)*int64(c)/100
}

// measure adds a claim, and returns the free bytes that nobody has claimed. It asks the file system
// every time, which costs less than the write that follows.
func (a *Account) measure(claim int64) int64 {
	a.mu.Lock()
	defer a.mu.Unlock()

	free, err := a.opts.Free(a.opts.Dir)
	if err != nil {
		free = unlimited // the write reports what is wrong with the directory
	}
	a.claimed += claim
	unclaimed := free - a.claimed

	if a.follower != nil {
		a.follower(func(c Class) int64 { return unclaimed - a.floor(c) })
	}
	return unclaimed
}

// Room returns how many bytes a class may write without anything being deleted. It can be negative.
func (a *Account) Room(c Class) int64 {
	if a == nil {
		return unlimited
	}
	return a.measure(0) - a.floor(c)
}

// Follow is for a writer that cannot claim each write, but has a limit that can be moved. Every
// measurement and claim calls setLimit, which must not block or use the account. It replaces the
// previous function.
func (a *Account) Follow(setLimit func(room func(Class) int64)) {
	if a == nil {
		return
	}
	a.mu.Lock()
	a.follower = setLimit
	a.mu.Unlock()
	a.measure(0)
}

// Check fails if so many durable bytes would not fit even in place of all expendable data.
func (a *Account) Check(bytes int64) error {
	if room := a.Room(Durable); bytes > room+a.ExpendableBytes() {
		return a.reject("data", Durable, bytes, room)
	}
	return nil
}

// Claim sets space aside for one write, or fails with storage_full. The caller calls release once,
// when the write has ended. Claim may delete expendable data, so the caller must hold no lock that a
// Store waits for. The writer's name appears in errors and metrics.
func (a *Account) Claim(writer string, c Class, bytes int64) (release func(), err error) {
	if a == nil {
		return func() {}, nil
	}

	claim := bytes + blockBytes
	release = func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.claimed -= claim
	}
	if a.measure(claim) >= a.floor(c) || a.makeRoom(c) {
		return release, nil
	}

	release()
	a.metrics.rejected.WithLabelValues(writer).Inc()
	return nil, a.reject(writer, c, bytes, a.Room(c))
}

func (a *Account) reject(what string, c Class, bytes, room int64) error {
	return errs.New(errs.StorageFull, "the disk of the data directory has no room for %d bytes of %s: %d bytes are free, and %d must stay free (cluster.disk_reserve_bytes and its headroom); free some disk space",
		bytes, what, max(room+a.floor(c), 0), a.floor(c))
}

// Writer returns a writer that claims each write to f, unless f is on another file system.
func (a *Account) Writer(writer string, c Class, f *os.File) io.Writer {
	var dir, file syscall.Stat_t
	if a == nil || syscall.Stat(a.opts.Dir, &dir) == nil && syscall.Stat(f.Name(), &file) == nil && dir.Dev != file.Dev {
		return f
	}
	return &claimingWriter{a, writer, c, f}
}

type claimingWriter struct {
	account *Account
	name    string
	class   Class
	file    *os.File
}

func (w *claimingWriter) Write(p []byte) (int, error) {
	release, err := w.account.Claim(w.name, w.class, int64(len(p)))
	if err != nil {
		return 0, err
	}
	defer release()
	return w.file.Write(p)
}

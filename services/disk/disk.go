// Package disk accounts for the free space that all writers in a node's data directory share.
//
// The reserve, and a headroom above it, are kept for the replicated state. Every other writer claims
// space before it writes, and is rejected if it would leave less free space than its Class requires. When
// space runs short for any reason, the Account deletes expendable data (reclaim.go).
//
// An Account is safe for concurrent use, and a nil Account allows everything. Every server package that
// creates files imports this package, or has an exemption in test/archtest.
package disk

import (
	"io"
	"math"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/services/clock"
	"nekoq/services/errs"
)

// Class says how much free space a writer must leave above the reserve, in percent of the headroom.
type Class int64

const (
	// Expendable data is deleted when space runs short: spans, logs, metrics and output.
	Expendable Class = 125
	// Durable data is never deleted, so new writes are rejected instead: packages, streams, backups and snapshots.
	Durable Class = 100
	// Accepted data has been admitted elsewhere: replicas of streams, and discovery instances.
	Accepted Class = 50
	// Reserved is no class of writers. Its room is the free space above the reserve itself.
	Reserved Class = 0
)

const (
	// The headroom is half of the reserve, within these bounds.
	minHeadroom = 8 << 20
	maxHeadroom = 1 << 30

	// blockBytes is added to each claim, since files grow by whole blocks.
	blockBytes = 4 << 10
	unlimited  = math.MaxInt64 / 2

	statBlockBytes = 512 // the unit of Stat_t.Blocks
)

// Options configure an Account.
type Options struct {
	Dir     string
	Reserve int64                           // cluster.disk_reserve_bytes
	Metrics prometheus.Registerer           // may be nil
	Free    func(dir string) (int64, error) // replaces Free, for tests
}

// Account tracks the free space of one data directory.
type Account struct {
	opts    Options
	metrics metrics

	reclaimMu clock.Mutex // held while data is deleted; taken before mu

	deletable atomic.Int64 // the expendable bytes that the last reclaim has left; see Overdraft

	mu       sync.Mutex
	claimed  int64 // bytes claimed by writes in progress
	stores   map[string]Store
	dropped  map[string]time.Time // when each store last lost data
	setLimit func(available func(Class) int64)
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

// Allocated returns the bytes that a file takes on its disk, or 0 if that is unknown.
func Allocated(path string) int64 {
	var st syscall.Stat_t
	if syscall.Stat(path, &st) != nil {
		return 0
	}
	return st.Blocks * statBlockBytes
}

// OnDifferentFileSystems reports whether two files are known to be on different file systems.
func OnDifferentFileSystems(a, b string) bool {
	var first, second syscall.Stat_t
	return syscall.Stat(a, &first) == nil && syscall.Stat(b, &second) == nil && first.Dev != second.Dev
}

// Headroom returns the free space above a reserve at which bulk data stops.
func Headroom(reserve int64) int64 { return min(max(reserve/2, minHeadroom), maxHeadroom) }

// Reserve returns Options.Reserve.
func (a *Account) Reserve() int64 {
	if a == nil {
		return 0
	}
	return a.opts.Reserve
}

// minFree returns the bytes that a writer of class c must leave free.
func (a *Account) minFree(c Class) int64 {
	return a.opts.Reserve + Headroom(a.opts.Reserve)*int64(c)/100
}

// measure adds claim to the claimed bytes, and returns the unclaimed free space. It queries the file
// system every time, which costs less than the write that follows.
func (a *Account) measure(claim int64) int64 {
	a.mu.Lock()
	defer a.mu.Unlock()

	free, err := a.opts.Free(a.opts.Dir)
	if err != nil {
		free = unlimited // let the write itself report the problem
	}
	a.claimed += claim
	unclaimed := free - a.claimed

	if a.setLimit != nil {
		a.setLimit(func(c Class) int64 { return unclaimed - a.minFree(c) })
	}
	return unclaimed
}

// Room returns how many bytes a class may write without anything being deleted. It can be negative.
func (a *Account) Room(c Class) int64 {
	if a == nil {
		return unlimited
	}
	return a.measure(0) - a.minFree(c)
}

// Overdraft returns how many bytes of Durable data a writer that cannot claim may write beyond its Room, since
// Reclaim then deletes expendable data in return. The limit is the room that Accepted data may use.
//
// Expendable data fills the disk until little room is left. A batch of logs that is being written, or a commit of
// the state, takes that room for a moment. Without the overdraft, such a writer would then see a full disk.
func (a *Account) Overdraft() int64 {
	if a == nil {
		return 0
	}
	return min(a.deletable.Load(), a.minFree(Durable)-a.minFree(Accepted))
}

// Follow is for a writer that cannot claim each write, but has an adjustable size limit. Every
// measurement and claim calls setLimit with a function that returns the current result of Room. setLimit
// must not block, and may call no method of the account but Overdraft. It replaces any previous function.
func (a *Account) Follow(setLimit func(available func(Class) int64)) {
	if a == nil {
		return
	}
	a.mu.Lock()
	a.setLimit = setLimit
	a.mu.Unlock()
	a.measure(0)
}

// Check fails if the given amount of Durable data would not fit even after deleting all expendable data.
func (a *Account) Check(bytes int64) error {
	if available := a.Room(Durable); bytes > available+a.ExpendableBytes() {
		return a.fullError("data", Durable, bytes, available)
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
	if a.measure(claim) >= a.minFree(c) || a.reclaimFor(c) {
		return release, nil
	}

	release()
	a.metrics.rejected.WithLabelValues(writer).Inc()
	return nil, a.fullError(writer, c, bytes, a.Room(c))
}

func (a *Account) fullError(writer string, c Class, bytes, available int64) error {
	return errs.New(errs.StorageFull,
		"the disk of the data directory has no room for %d bytes of %s: %d bytes are free, and %d must stay free (cluster.disk_reserve_bytes and its headroom); free some disk space",
		bytes, writer, max(available+a.minFree(c), 0), a.minFree(c))
}

// Writer returns a writer that claims each write to f, unless f is on another file system.
func (a *Account) Writer(writer string, c Class, f *os.File) io.Writer {
	if a == nil || OnDifferentFileSystems(a.opts.Dir, f.Name()) {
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

// Package state is the replicated state machine, stored in one bbolt file. It provides tables, appliers,
// read views, snapshots and hashes, and is independent of Raft.
//
// One goroutine applies log entries, and any number read. An entry is applied to an in-memory overlay and
// becomes visible atomically, as part of an immutable generation. A background goroutine commits each
// overlay to the file in one synced transaction that includes the applied index. DESIGN.md has the
// details.
//
// The lock order is defragMu, commitMu (writing the file), mu (the apply state), publishMu (the parts of
// the newest generation), waitMu. Reading from a view takes no lock. Services access the state file only
// through this package.
package state

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/wake"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/watch"
)

// Result is the outcome of one command of a batch.
type Result struct {
	Revision uint64 // store revision after the command
	Changed  bool
	Data     []byte
	Err      error // an *errs.Error: the command was rejected and wrote nothing
}

// Hash identifies the state at an index.
type Hash struct {
	Index, Revision uint64
	// Chain is a running hash of every change ever applied. It is equal on all nodes at the same index,
	// and requires no scan.
	Chain uint64
	// Content is a hash of all rows of all tables, or zero if it was not computed.
	Content uint64
}

// Mode selects how applied entries become durable.
type Mode int

const (
	// Logged relies on an external log for durability. The file is updated in the background with synced
	// commits. raftnode uses it.
	Logged Mode = iota
	// Synced commits and syncs each entry before ApplyEntry returns and before readers see it.
	// LocalSwitch uses it with a data directory.
	Synced
	// Volatile never syncs. LocalSwitch uses it with a temporary directory.
	Volatile
)

// Options configures Open.
type Options struct {
	Path     string // the bbolt file
	Registry *Registry
	Events   watch.Publisher // nil for none
	Mode     Mode
	Config   Config
	Logger   *slog.Logger          // nil for none
	Metrics  prometheus.Registerer // nil for none
	// OnStorage is called with a storage_full error when commits start to fail, and with nil when they
	// succeed again. It must not block.
	OnStorage func(error)
	// Reclaim is called when a commit finds the disk full. If it reports free space, the commit is
	// tried once more. It may be nil.
	Reclaim func() bool
	// Unlinked keeps the state in a file without a name, so that none of it outlives the process. Path must not
	// exist, and selects the disk. Such a state cannot be defragmented or write a snapshot.
	Unlinked bool
	// Faults are hooks for tests.
	Faults Faults
}

// Faults lets tests inject disk failures. Nil hooks are ignored.
type Faults struct {
	// OpenFile replaces os.OpenFile for the state file.
	OpenFile func(name string, flag int, perm os.FileMode) (*os.File, error)
	// BeforeCommit can fail a commit before anything is written. AfterWrite can fail it after all rows
	// were put, just before bbolt commits.
	BeforeCommit, AfterWrite func() error
	// Restore is called before each step of a restore or a defragmentation, with the name of the step.
	Restore func(step string) error
}

// Machine is the state machine.
type Machine struct {
	// Every request reads these two fields, so they must not share a cache line with fields that every entry writes.
	reg     *Registry
	current atomic.Pointer[[]any] // frozen indexes; only those of Registry.Current are kept up to date

	opts Options
	cfg  Config
	log  *slog.Logger

	commitMu  clock.Mutex // held while the file is written or replaced
	defrag    *defragBacklog
	defragMu  sync.Mutex // held for a whole defragmentation; first in the lock order
	fileUsage usageRange // observed since AutoDefragment began to wait

	mu               sync.Mutex // guards the apply state down to the blank line
	meta             meta
	version          uint32
	site             SiteMode
	active           *overlay
	tx               Tx
	sessions         sessionTable
	indexes          []Index
	frozenIndexes    []any
	ring             chainRing
	seq              uint64        // counts changes of the apply state, for Flush
	check            *contentCheck // the most recently started check
	pendingCheck     *contentCheck // requested by a command of the current entry
	partiallyApplied bool          // an entry failed halfway, so the apply state must not be published
	work             []int64       // see LastWork
	dirtyTables      []bool        // by slot: has writes that Written does not report yet

	// Offline tools set these for one entry, on the goroutine that applies it.
	stopBefore  func(cmd *command.Command, revision uint64) bool // see ApplyUntil
	restoration Restoration                                      // see FinishRestore

	appliedVersion atomic.Uint32 // version, for readers that do not hold mu

	writtenMu       sync.Mutex // guards the data of Written; separate from mu, which a restore holds while it loads
	writeClock      uint64     // incremented each time the applied position is published
	lastWriteAt     []uint64   // by slot: writeClock at the table's last write
	visibleRevision uint64

	publishMu        sync.Mutex // guards the parts of the newest generation
	publishedLayer   layer
	flushing         *batch
	base             *base
	publishedMeta    meta
	publishedVersion uint32
	publishedIndexes []any
	gen              atomic.Pointer[generation]

	applied         atomic.Pointer[position]
	generationStale atomic.Bool // the newest generation is older than applied; set and cleared under mu
	viewRequested   atomic.Bool // View was called since the last announceApplied

	waitMu     sync.Mutex // guards the fields down to the blank line
	waiters    waiterHeap
	durableSeq uint64
	storageErr error         // why the file cannot be written; nil when it can
	progress   chan struct{} // closed and replaced when durableSeq or storageErr changes

	waiterCount    atomic.Int64 // len(waiters), to skip the lock
	durable        atomic.Uint64
	activeBytes    atomic.Int64
	meanEntryBytes atomic.Int64 // a moving average of the applied entries
	flushThreshold atomic.Int64 // overlay bytes that trigger a commit, at most cfg.FlushBytes
	flushingBytes  atomic.Int64
	flushWaiters   atomic.Int64 // calls of Flush
	openViews      atomic.Int64
	sessionCount   atomic.Int64 // len(sessions.byID)
	pacer          pacer        // guarded by commitMu
	leafTracker    leafTracker  // guarded by commitMu

	dirty, flushNow chan struct{} // capacity 1; they request a delayed and an immediate commit
	stop            chan struct{}
	workers         sync.WaitGroup
	done            chan struct{}
	distrustErr     atomic.Pointer[error]
	haltOnce        sync.Once
	err             error // valid when done is closed
	closeOnce       sync.Once
	closeErr        error
	metrics         *metrics
}

// position identifies the last applied entry.
type position struct{ index, term uint64 }

// Open opens or creates the state file and starts the committer. A damaged file is reported as corrupt
// and a locked file as conflict, in an *errs.Error that names the file and the remedy.
func Open(opts Options) (*Machine, error) {
	if problems := opts.Config.Validate(); len(problems) > 0 {
		return nil, problems[0]
	}
	m := &Machine{
		opts: opts, cfg: opts.Config.withDefaults(), reg: opts.Registry, log: opts.Logger,
		progress: make(chan struct{}),
		dirty:    make(chan struct{}, 1), flushNow: make(chan struct{}, 1),
		stop: make(chan struct{}), done: make(chan struct{}),
	}

	m.flushThreshold.Store(m.initialFlushBytes()) // adaptFlushBytes adjusts it after each commit
	if m.log == nil {
		m.log = slog.New(slog.DiscardHandler)
	}
	if opts.Config.MmapBytes == 0 && opts.Mode == Volatile {
		m.cfg.MmapBytes = 4 << 30
	}

	open := opts.Faults.OpenFile
	if opts.Unlinked {
		open = openUnlinked
	}
	removeLeftovers(opts.Path)
	h, mt, err := openFile(opts.Path, m.reg, &m.cfg, opts.Mode, open)
	if err != nil {
		return nil, err
	}

	m.metrics = newMetrics(m)
	if err := m.adoptFile(h, mt); err != nil {
		h.release()
		return nil, err
	}
	if err := m.metrics.register(opts.Metrics); err != nil {
		m.releaseGeneration()
		h.release()
		return nil, err
	}
	m.publishEvents()

	if opts.Mode != Synced {
		m.workers.Go(m.commitLoop)
	}
	return m, nil
}

// adoptFile switches the machine to the file h. It loads the sessions, rebuilds the indexes, starts an
// empty overlay and publishes a generation. On error the machine is unchanged. The caller holds commitMu
// and mu, or is Open.
func (m *Machine) adoptFile(h *handle, mt meta) (err error) {
	var b *base
	defer func() {
		if p := recover(); p != nil {
			err = corrupt(m.opts.Path, panicError(p))
		}
		if err != nil && b != nil {
			b.release()
		}
	}()

	readAhead(h)
	if b, err = newBase(h, m.reg); err != nil {
		return corrupt(m.opts.Path, err)
	}

	// Load the sessions and indexes through a temporary view without overlays.
	tables := len(m.reg.tables)
	g := &generation{
		stack: stack{active: make(layer, tables), flushing: make(layer, tables), base: b},
		reg:   m.reg, meta: mt, openViews: &m.openViews,
	}
	v := &View{}
	v.g.Store(g)

	var sessions sessionTable
	if err := sessions.load(v); err != nil {
		return corrupt(m.opts.Path, err)
	}
	if g.version = clusterVersion(v); g.version > MaxClusterVersion {
		return errs.New(errs.VersionTooOld,
			"the state file %s is at cluster version %d, but this binary supports versions up to %d; use a newer binary, or restore a backup",
			m.opts.Path, g.version, MaxClusterVersion)
	}

	indexes := make([]Index, len(m.reg.indexes))
	frozen := make([]any, len(indexes))
	for i, d := range m.reg.indexes {
		indexes[i] = d.newIndex()
		indexes[i].Rebuild(v)
		frozen[i] = indexes[i].Freeze()
	}

	m.meta, m.version, m.site, m.sessions = mt, g.version, SiteOf(v).Mode, sessions
	m.sessionCount.Store(int64(len(sessions.byID)))
	m.indexes, m.frozenIndexes = indexes, frozen
	m.active = newOverlay(tables)
	m.tx = Tx{m: m, dirtyIndexes: make([]bool, len(indexes))}
	m.ring.reset(mt.index, mt.chain)
	m.durable.Store(mt.index)
	m.activeBytes.Store(0)
	m.flushingBytes.Store(0)
	m.seq++
	m.dirtyTables = slices.Repeat([]bool{true}, tables)

	h.onDamage = m.haltDamaged
	m.publishMu.Lock()
	old := m.base
	m.base, m.publishedLayer, m.flushing = b, m.active.published, nil
	m.publishApplied()
	m.publishMu.Unlock()
	if old != nil {
		old.release()
	}
	m.notifyApplied()
	m.setDurable(m.seq)
	return nil
}

// publishApplied publishes a generation with the position and indexes of the apply state. The caller
// holds mu and publishMu, and has updated publishedLayer.
func (m *Machine) publishApplied() {
	for i, c := range m.tx.dirtyIndexes {
		if c {
			m.refreezeIndex(i)
		}
	}
	m.publishCurrent()
	m.publishedMeta, m.publishedVersion, m.publishedIndexes = m.meta, m.version, m.frozenIndexes
	m.publishLocked()
	m.generationStale.Store(false) // must come last: View takes gen without locking once this is false
}

// publishLocked builds a generation from the fields that publishMu guards, and makes it the newest. The
// caller holds publishMu.
func (m *Machine) publishLocked() {
	g := &generation{
		stack: stack{active: m.publishedLayer, base: m.base},
		reg:   m.reg, meta: m.publishedMeta, version: m.publishedVersion, indexes: m.publishedIndexes, openViews: &m.openViews,
	}
	if m.flushing != nil {
		g.flushing = m.flushing.rows
	} else {
		g.flushing = emptyLayer(len(m.reg.tables))
	}

	m.base.refs.Add(1)
	g.refs.Store(1)
	if old := m.gen.Swap(g); old != nil {
		old.release()
	}
}

// releaseGeneration drops the machine's references to the newest generation and base.
func (m *Machine) releaseGeneration() {
	m.publishMu.Lock()
	defer m.publishMu.Unlock()
	if g := m.gen.Swap(nil); g != nil {
		g.release()
	}
	if m.base != nil {
		m.base.release()
		m.base = nil
	}
}

// View returns a view of the applied state, or nil if the machine is closed. The caller must release it.
// After an entry has failed, the view may be older than Applied, so a reader that needs the newest state
// must check Err afterwards.
func (m *Machine) View() *View {
	if !m.viewRequested.Load() {
		m.viewRequested.Store(true)
	}

	if m.generationStale.Load() {
		m.mu.Lock()
		m.publishIfStale()
		m.mu.Unlock()
	}

	g := m.acquireGeneration()
	if g == nil {
		return nil
	}
	m.openViews.Add(1)
	v := &View{}
	v.g.Store(g)
	return v
}

// Current returns the frozen copy, as of Applied, of an index that was declared with Registry.Current. It
// is cheaper than a View, which forces the next entry to copy the tree nodes that it changes.
func (m *Machine) Current(name string) any { return (*m.current.Load())[m.reg.index(name)] }

// publishCurrent exposes the frozen indexes to Current. The caller holds mu.
func (m *Machine) publishCurrent() {
	frozen := m.frozenIndexes
	m.current.Store(&frozen)
}

// Written returns a stamp that changes whenever the given tables or the cluster version may have changed,
// and the current store revision. A polling loop compares stamps to avoid taking a View when nothing has
// changed. A view taken afterwards is at least as new as the stamp.
func (m *Machine) Written(tables ...TableID) (stamp, revision uint64) {
	m.writtenMu.Lock()
	defer m.writtenMu.Unlock()
	stamp = m.lastWriteAt[m.reg.slot(tableSystem)]
	for _, t := range tables {
		stamp = max(stamp, m.lastWriteAt[m.reg.slot(t)])
	}
	return stamp, m.visibleRevision
}

// publishWrittenTables updates the stamps and the revision that Written returns. The caller holds mu.
func (m *Machine) publishWrittenTables() {
	m.writtenMu.Lock()
	defer m.writtenMu.Unlock()
	m.writeClock++
	m.visibleRevision = m.meta.revision
	if m.lastWriteAt == nil {
		m.lastWriteAt = make([]uint64, len(m.dirtyTables))
	}
	for i, w := range m.dirtyTables {
		if w {
			m.lastWriteAt[i], m.dirtyTables[i] = m.writeClock, false
		}
	}
}

// acquireGeneration takes a reference to the newest generation. It returns nil if the machine is closed.
func (m *Machine) acquireGeneration() *generation {
	for {
		g := m.gen.Load()
		if g == nil || g.acquire() {
			return g
		}
		// g was replaced and released after the Load. Retry with its successor.
	}
}

// Applied returns the index and term of the last entry that readers can see.
func (m *Machine) Applied() (index, term uint64) {
	p := m.applied.Load()
	return p.index, p.term
}

// Durable returns the applied index that is stored in the file.
func (m *Machine) Durable() uint64 { return m.durable.Load() }

// Advance moves the applied index past entries without commands, such as no-ops and configuration
// changes. The index becomes durable with the next commit.
func (m *Machine) Advance(index, term uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if index <= m.meta.index || m.isHalted() {
		return
	}
	m.meta.index, m.meta.term = index, term
	m.ring.add(index, m.meta.chain)
	m.seq++
	m.announceApplied()
}

// announceApplied makes the apply state visible to new views. Unless a view was requested since the last
// call, it only marks the generation as stale and leaves publishing to the next View. Publishing forces
// the next entry to copy every tree node that it touches, which is half the cost of applying small
// batches of puts. The caller holds mu.
func (m *Machine) announceApplied() {
	m.generationStale.Store(true)
	for _, i := range m.reg.current {
		if m.tx.dirtyIndexes[i] {
			m.refreezeIndex(i)
			m.publishCurrent()
		}
	}

	if m.viewRequested.Swap(false) {
		m.publishIfStale()
	}
	m.notifyApplied()
}

// publishIfStale publishes the apply state if it is newer than the newest generation. The caller holds mu.
func (m *Machine) publishIfStale() {
	if !m.generationStale.Load() || m.partiallyApplied {
		return
	}
	m.publishMu.Lock()
	if m.base != nil { // not closed
		m.publishedLayer = m.active.publish()
		m.publishApplied()
	}
	m.publishMu.Unlock()
}

// notifyApplied publishes the applied position and wakes the callers of WaitApplied. The state must
// already be visible to new views. The caller holds mu.
func (m *Machine) notifyApplied() {
	m.appliedVersion.Store(m.version)
	m.publishWrittenTables()
	m.applied.Store(&position{m.meta.index, m.meta.term})
	m.wakeApplied(m.meta.index)
}

// SetConfiguration stores the Raft configuration that snapshots include. It becomes durable with the next commit.
func (m *Machine) SetConfiguration(index uint64, encoded []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.meta.configIndex, m.meta.config = index, append([]byte(nil), encoded...)
	m.seq++
}

// Configuration returns the last configuration set.
func (m *Machine) Configuration() (index uint64, encoded []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.meta.configIndex, append([]byte(nil), m.meta.config...)
}

// ChainAt returns the chain hash right after index was applied, so that nodes can be compared at a common
// index. Only the last 4,096 indexes are available.
func (m *Machine) ChainAt(index uint64) (chain uint64, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ring.chainAt(index)
}

// Done returns a channel that is closed when the machine halts or is closed.
func (m *Machine) Done() <-chan struct{} { return m.done }

// Err returns the reason why the machine halted, or nil while it runs.
func (m *Machine) Err() error {
	if !m.isHalted() {
		return nil
	}
	return m.err
}

func (m *Machine) isHalted() bool { return wake.IsClosed(m.done) }

// halt permanently stops applying and committing, and returns the error of the first call. Views remain usable.
func (m *Machine) halt(err error) error {
	m.haltOnce.Do(func() {
		m.err = err
		close(m.done)
		if !errs.Has(err, errs.ShuttingDown) {
			m.log.Error("the state machine halted", "file", m.opts.Path, "error", err)
		}
	})
	return m.err
}

// Distrust marks the state as incorrect for the given reason; nil clears the mark. Views remain available
// for diagnosis, so code that serves clients must check Trusted first.
func (m *Machine) Distrust(reason error) {
	if reason == nil {
		m.distrustErr.Store(nil)
	} else {
		m.distrustErr.Store(&reason)
	}
}

// Trusted returns the reason passed to Distrust, or nil if the state is trusted.
func (m *Machine) Trusted() error {
	if reason := m.distrustErr.Load(); reason != nil {
		return *reason
	}
	return nil
}

// haltDamaged halts the machine because a row failed its checksum.
func (m *Machine) haltDamaged(damage error) { _ = m.halt(corrupt(m.opts.Path, damage)) }

// Close commits the applied changes, stops the machine and closes the file. It waits up to
// Config.CloseTimeout for open views. Views that are still open then keep the file mapped, and the error
// reports their number.
func (m *Machine) Close() error {
	m.closeOnce.Do(func() { m.closeErr = m.close() })
	return m.closeErr
}

// Storage returns a storage_full error while the file cannot be written, and nil otherwise. Reads
// continue in the meantime, and writes resume automatically.
func (m *Machine) Storage() error {
	m.waitMu.Lock()
	defer m.waitMu.Unlock()
	return m.storageErr
}

// WaitApplied blocks until Applied has reached index. It returns the context's error if ctx ends, and Err
// if the machine halts.
func (m *Machine) WaitApplied(ctx context.Context, index uint64) error {
	if applied, _ := m.Applied(); applied >= index {
		return nil
	}

	w := m.addWaiter(index)
	defer m.removeWaiter(w)
	// Check again: the index may have been reached before the waiter was registered.
	if applied, _ := m.Applied(); applied >= index {
		return nil
	}

	select {
	case <-w.ready:
		return nil
	case <-ctx.Done():
		return errs.From(ctx.Err())
	case <-m.done:
		return m.err
	}
}

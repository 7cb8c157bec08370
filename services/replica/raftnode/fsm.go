package raftnode

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/replica/internal/group"
	"nekoq/services/state"
)

// fsm passes committed entries to the state machine without decoding them. It delivers the results of
// entries proposed by this node directly to the waiting callers, which saves two goroutine switches.
type fsm struct {
	afterApply func() // runs after each entry of commands, before its results are delivered; may be nil

	machine  *state.Machine
	snaps    *snapshotStore
	m        *metrics
	fail     func(error)
	onCommit func(index uint64) // called before entries up to index are applied
	halted   atomic.Bool        // no further entries are applied
	replay   replayMarker

	mu       sync.Mutex
	inflight map[*byte]*group.Batch // proposed by this node; keyed by the address of the entry's first byte
}

var (
	_ raft.BatchingFSM        = (*fsm)(nil)
	_ raft.ConfigurationStore = (*fsm)(nil)
)

var errHalted = errors.New("the state machine has halted")

func (f *fsm) track(batch *group.Batch) {
	f.mu.Lock()
	f.inflight[&batch.Data[0]] = batch
	f.mu.Unlock()
}

func (f *fsm) untrack(batch *group.Batch) {
	f.mu.Lock()
	delete(f.inflight, &batch.Data[0])
	f.mu.Unlock()
}

// ApplyBatch implements raft.BatchingFSM.
func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	f.onCommit(logs[len(logs)-1].Index)

	out := make([]any, len(logs))
	for i, l := range logs {
		out[i] = f.Apply(l)
	}
	return out
}

// Apply applies one entry. It returns nil or the error that stopped the node.
func (f *fsm) Apply(l *raft.Log) any {
	if f.halted.Load() {
		return errHalted
	}

	switch l.Type {
	case raft.LogCommand:
		f.replay.set(l.Index)
		results, err := f.machine.ApplyEntry(l.Index, l.Term, l.Data)
		f.replay.set(0)
		if err != nil {
			f.halted.Store(true)
			f.fail(err)
			return WithSkipAdvice(err)
		}
		if f.afterApply != nil {
			f.afterApply()
		}
		f.finishProposals(l, results)
	case raft.LogConfiguration:
		f.saveConfiguration(l.Index, l.Data)
		f.machine.Advance(l.Index, l.Term)
	}
	return nil
}

func (f *fsm) saveConfiguration(index uint64, encoded []byte) {
	if stored, _ := f.machine.Configuration(); index > stored {
		f.machine.SetConfiguration(index, encoded)
	}
}

// finishProposals delivers the results of an applied entry, if this node proposed it.
func (f *fsm) finishProposals(l *raft.Log, results []state.Result) {
	if len(l.Data) == 0 {
		return
	}

	f.mu.Lock()
	batch := f.inflight[&l.Data[0]]
	f.mu.Unlock()

	if batch == nil || len(results) != batch.Len() {
		return
	}

	outcomes := make([]group.Outcome, len(results))
	for i, r := range results {
		outcomes[i] = group.Outcome{Result: replica.Result{Index: l.Index}, Err: r.Err, Work: f.machine.LastWork()[i]}
		if r.Err == nil {
			outcomes[i].Result = replica.Result{Index: l.Index, Revision: r.Revision, Changed: r.Changed, Data: r.Data}
		}
	}
	batch.Finish(outcomes)
}

// StoreConfiguration implements raft.ConfigurationStore. Because fsm is a BatchingFSM, raft normally
// delivers configurations to ApplyBatch instead.
func (f *fsm) StoreConfiguration(index uint64, c raft.Configuration) {
	f.saveConfiguration(index, raft.EncodeConfiguration(c))
}

// Snapshot only notes the applied index, because no entry is applied while it runs.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.halted.Load() {
		return nil, errHalted
	}

	index, _ := f.machine.Applied()
	return virtualSnapshot{f.machine, index}, nil
}

// virtualSnapshot is a snapshot without data. It exists once the state file has reached index.
type virtualSnapshot struct {
	machine *state.Machine
	index   uint64
}

func (v virtualSnapshot) Persist(to raft.SnapshotSink) error {
	s, ok := to.(*snapshotSink)
	if !ok {
		return errs.New(errs.Internal, "snapshot sink belongs to another store: %T", to)
	}

	if err := v.machine.FlushThrottled(context.Background()); err != nil {
		return err
	}
	s.setStateIndex(v.index)
	return s.Close()
}

func (v virtualSnapshot) Release() {}

// Restore installs a snapshot received from the leader. It keeps the local state if that has already
// reached the snapshot's index, since both derive from the same log.
func (f *fsm) Restore(r io.ReadCloser) error {
	defer f.snaps.setInstalling(false)
	f.snaps.mu.Lock()
	m := f.snaps.opened
	f.snaps.mu.Unlock()
	if m == nil || m.Data == "" {
		return errs.New(errs.Internal, "raft is restoring a snapshot that was not received")
	}

	start := time.Now()
	if applied, _ := f.machine.Applied(); applied < m.Index {
		if err := f.machine.Restore(r); err != nil {
			return err
		}
	}

	if err := f.snaps.markRestored(m); err != nil {
		return err
	}
	f.m.installs.Observe(time.Since(start).Seconds())
	return nil
}

package state

import (
	"errors"
	"fmt"

	"nekoq/internal/wake"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/watch"
)

// EntryError reports the log entry at which the machine halted. No part of that entry is in the state file.
type EntryError struct {
	Index uint64
	Err   error
}

func (e *EntryError) Error() string { return fmt.Sprintf("entry %d: %v", e.Index, e.Err) }
func (e *EntryError) Unwrap() error { return e.Err }

// panicError converts a recovered panic value into an error.
func panicError(p any) error {
	if damage, ok := p.(*errs.Damage); ok {
		return damage
	}
	if err, ok := p.(error); ok {
		return fmt.Errorf("panic: %w", err)
	}
	return fmt.Errorf("panic: %v", p)
}

// ApplyEntry applies a log entry, which is a batch of commands encoded by command.AppendBatch, and
// returns the results in command order. It retains entry, which must never be modified. An entry at or
// below the applied index is skipped and has no results. An error means that the machine has halted.
//
// Only one goroutine may call ApplyEntry. It blocks while the state file lags too far behind, at the
// latest at Config.MaxLagBytes.
//
// If the disk is full in Synced mode, every result is a storage_full error, no change is visible, Applied
// does not advance, and index may be used again.
func (m *Machine) ApplyEntry(index, term uint64, entry []byte) ([]Result, error) {
	if err := m.waitForCommitter(); err != nil {
		return nil, err
	}
	if m.opts.Mode == Synced {
		return m.applySynced(index, term, entry)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isHalted() {
		return nil, m.err
	}
	if index <= m.meta.index {
		return nil, nil
	}

	results, err := m.applyBatch(index, term, entry)
	if err != nil {
		return nil, m.halt(err)
	}

	// Publish the state before the events, so that a watcher can read the change that it is notified of.
	m.announceApplied()
	m.startContentCheck(index)
	m.publishEvents()

	// Wake the committer. It waits for Config.FlushInterval unless the overlay is already large.
	m.activeBytes.Store(m.active.bytes)
	m.meanEntryBytes.Add((int64(len(entry)) - m.meanEntryBytes.Load()) / 8)
	wake.Notify(m.dirty)
	if m.active.bytes >= m.flushThreshold.Load() {
		wake.Notify(m.flushNow)
	}
	return results, nil
}

// ApplyUntil is ApplyEntry for a restore to a moment. It omits the first command for which stop returns true,
// and all later ones. stop also gets the store revision before the command. After a stop, the rest of the log
// does not fit the state.
func (m *Machine) ApplyUntil(index, term uint64, entry []byte, stop func(*command.Command, uint64) bool) (stopped bool, err error) {
	m.stopBefore = func(cmd *command.Command, revision uint64) bool {
		stopped = stopped || stop(cmd, revision)
		return stopped
	}
	_, err = m.ApplyEntry(index, term, entry)
	m.stopBefore = nil
	return stopped, err
}

// LastWork returns the bytes that each command of the last applied entry spent, as counted for
// CommandBudget. Only the goroutine that calls ApplyEntry may call it.
func (m *Machine) LastWork() []int64 { return m.work }

// applyBatch applies entry to the active overlay. The caller holds mu.
func (m *Machine) applyBatch(index, term uint64, entry []byte) (results []Result, err error) {
	g := m.acquireGeneration() // pins the flushing overlay and the file's transaction against concurrent commits
	if g == nil {
		return nil, errs.New(errs.ShuttingDown, "the state machine is closed")
	}
	defer g.release()
	m.tx.base, m.tx.active = g.stack, m.active
	m.tx.events = nil

	// Turn an applier's panic into an error that names the command. The caller then halts the machine.
	var current *command.Command
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("command kind %s: %w", m.reg.CommandName(current), panicError(p))
		}
		if err != nil {
			m.partiallyApplied, err = true, &EntryError{Index: index, Err: err}
		}
	}()

	n, err := command.Count(entry)
	if err != nil {
		return nil, err
	}
	results, m.work = make([]Result, 0, n), make([]int64, n)
	start := m.tx.meter.total
	err = command.ParseBatch(entry, func(cmd *command.Command) error {
		if m.stopBefore != nil && m.stopBefore(cmd, m.meta.revision) {
			return nil
		}
		if m.tx.entryFull(start) {
			results = append(results, Result{Revision: m.meta.revision, Err: errEntryFull})
			return nil
		}

		current = cmd
		before := m.tx.meter.total
		r, err := m.applyCommand(cmd)
		m.work[len(results)] = m.tx.meter.total - before
		results = append(results, r)
		return err
	})
	if err != nil {
		return nil, err
	}

	m.meta.index, m.meta.term = index, term
	m.ring.add(index, m.meta.chain)
	m.sessionCount.Store(int64(len(m.sessions.byID)))
	m.seq++
	return results, nil
}

// refreezeIndex replaces the frozen copy of index i. It copies the slice, which published generations share.
func (m *Machine) refreezeIndex(i int) {
	next := append([]any(nil), m.frozenIndexes...)
	next[i] = m.index(i).Freeze()
	m.frozenIndexes = next
	m.tx.dirtyIndexes[i] = false
}

// applyCommand applies one command, or returns the cached result if the command is a retry. A rejection
// is returned in the Result; an error halts the machine.
func (m *Machine) applyCommand(cmd *command.Command) (Result, error) {
	m.tx.advanceTime(cmd.Time)
	h := m.reg.kinds[cmd.Kind]
	if h == nil {
		return Result{}, fmt.Errorf("command kind %#x is unknown to this binary; install the version that the cluster runs", uint16(cmd.Kind))
	}

	// A session's request is applied only once. A retry gets the first result.
	s, cached, rejection := m.beginRequest(cmd)
	switch {
	case rejection != nil:
		return Result{Revision: m.meta.revision, Err: rejection}, nil
	case cached != nil:
		r := Result{Revision: cached.revision, Changed: cached.changed, Data: cached.data}
		if cached.err != nil {
			r.Err = cached.err
		}
		return r, nil
	}

	// The session does not remember this rejection, so a retry can succeed at the new site.
	if err := m.checkSite(cmd); err != nil {
		return Result{Revision: m.meta.revision, Err: err}, nil
	}

	r, err := m.runApplier(h, cmd)
	if err != nil {
		return r, fmt.Errorf("command kind %s: %w", m.reg.CommandName(cmd), err)
	}
	if s != nil && !IsCheckOutdated(r.Err) { // the request will be checked again, and repeated with its ID
		m.finishRequest(s, cmd.Seq, &r)
	}
	m.metrics.count(cmd.Kind, r.Err != nil)
	return r, nil
}

// runApplier runs the applier of cmd, and advances the store revision if it wrote anything and its kind
// is not quiet. A rejection is returned in the Result; an error halts the machine.
func (m *Machine) runApplier(h *kind, cmd *command.Command) (Result, error) {
	if err := h.checkSince(m.version); err != nil {
		return Result{Revision: m.meta.revision, Err: err}, nil
	}

	if h.wraps != nil {
		return h.wraps(m, cmd)
	}

	data, err := m.tx.run(h, cmd)
	if err != nil {
		rejection, ok := errors.AsType[*errs.Error](err)
		if !ok {
			return Result{}, err
		}
		if m.tx.wrote {
			return Result{}, fmt.Errorf("it was rejected after it had written: %w", err)
		}
		return Result{Revision: m.meta.revision, Err: rejection}, nil
	}

	if m.tx.wrote && !h.quiet {
		m.meta.revision++
	}
	return Result{Revision: m.meta.revision, Changed: m.tx.wrote || m.tx.stepsWrote, Data: m.tx.base.base.h.copyIfMapped(data)}, nil
}

// publishEvents passes the entry's events and the current revision to the watchers. The entry must
// already be visible to views.
func (m *Machine) publishEvents() {
	var events []watch.Event
	events, m.tx.events = m.tx.events, nil
	if m.opts.Events == nil {
		return
	}

	if len(events) > 0 {
		m.opts.Events.Publish(events)
	}
	m.opts.Events.Reached(m.meta.revision)
}

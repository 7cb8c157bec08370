package state

import (
	"errors"
	"fmt"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/watch"
)

// EntryError is why the machine halted at a log entry. Nothing of that entry is in the file.
type EntryError struct {
	Index uint64
	Err   error
}

func (e *EntryError) Error() string { return fmt.Sprintf("entry %d: %v", e.Index, e.Err) }
func (e *EntryError) Unwrap() error { return e.Err }

func panicError(p any) error {
	if damage, ok := p.(*errs.Damage); ok {
		return damage
	}
	if err, ok := p.(error); ok {
		return fmt.Errorf("panic: %w", err)
	}
	return fmt.Errorf("panic: %v", p)
}

// ApplyEntry applies the batch in entry (command.AppendBatch) at index. entry is
// kept and must never change. An entry at or below the applied index is skipped
// and has no results. Results are in command order. An error halts the machine.
// Called by one goroutine. It waits while the file lags more than
// Config.MaxLagBytes.
//
// In Synced mode with a full disk every result is storage_full, nothing is
// visible, Applied has not moved and index may be used again.
func (m *Machine) ApplyEntry(index, term uint64, entry []byte) ([]Result, error) {
	if err := m.awaitLag(); err != nil {
		return nil, err
	}
	if m.opts.Mode == Synced {
		return m.applySynced(index, term, entry)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if m.haltedNow() {
		return nil, m.err
	}
	if index <= m.meta.index {
		return nil, nil
	}

	results, err := m.applyBatch(index, term, entry)
	if err != nil {
		return nil, m.halt(err)
	}

	// First the state, then the events: who hears of a change must find it.
	m.announceApplied()
	m.beginCheck(index)
	m.publishEvents()

	// The file follows in the background, at once when much has gathered.
	m.activeBytes.Store(m.active.bytes)
	m.changed = true
	signal(m.dirty)
	if m.active.bytes >= m.flushAt.Load() {
		signal(m.kick)
	}
	return results, nil
}

// applyBatch applies entry to the active overlay. The caller holds mu.
func (m *Machine) applyBatch(index, term uint64, entry []byte) (results []Result, err error) {
	g := m.acquireGeneration() // keeps the lower layers while the committer moves on
	if g == nil {
		return nil, errs.New(errs.ShuttingDown, "the state machine is closed")
	}
	defer g.release()
	m.tx.base, m.tx.active = g.stack, m.active
	m.tx.events = nil

	// An applier that panics halts the machine, with the name of its command.
	var current *command.Command
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("command kind %s: %w", m.reg.CommandName(current), panicError(p))
		}
		if err != nil {
			m.torn, err = true, &EntryError{Index: index, Err: err}
		}
	}()

	n, err := command.Count(entry)
	if err != nil {
		return nil, err
	}
	results = make([]Result, 0, n)
	start := m.tx.meter.total
	err = command.ParseBatch(entry, func(cmd *command.Command) error {
		if m.tx.entryFull(start) {
			results = append(results, Result{Revision: m.meta.revision, Err: errEntryFull})
			return nil
		}

		current = cmd
		r, err := m.applyCommand(cmd)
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

// refreezeIndex takes a new copy of an index that has changed since the last one.
func (m *Machine) refreezeIndex(i int) {
	next := append([]any(nil), m.frozenIx...)
	next[i] = m.indexes[i].Freeze()
	m.frozenIx = next
	m.tx.changed[i] = false
}

// applyCommand carries one command out, or answers a retried one. An error
// halts the machine.
func (m *Machine) applyCommand(cmd *command.Command) (Result, error) {
	m.meta.time = max(m.meta.time, cmd.Time)
	h := m.reg.kinds[cmd.Kind]
	if h == nil {
		return Result{}, fmt.Errorf("command kind %#x is unknown to this binary; install the version that the cluster runs", uint16(cmd.Kind))
	}

	// A request of a session is carried out once; a retry gets the first answer.
	s, first, refused := m.beginRequest(cmd)
	switch {
	case refused != nil:
		return Result{Revision: m.meta.revision, Err: refused}, nil
	case first != nil:
		r := Result{Revision: first.revision, Changed: first.changed, Data: first.data}
		if first.err != nil {
			r.Err = first.err
		}
		return r, nil
	}

	r, err := m.runApplier(h, cmd)
	if err != nil {
		return r, fmt.Errorf("command kind %s: %w", m.reg.CommandName(cmd), err)
	}
	if s != nil {
		m.finishRequest(s, cmd.Seq, &r)
	}
	m.metrics.count(cmd.Kind, r.Err != nil)
	return r, nil
}

func (m *Machine) runApplier(h *kind, cmd *command.Command) (Result, error) {
	if err := h.checkSince(m.version); err != nil {
		return Result{Revision: m.meta.revision, Err: err}, nil
	}

	if h.wraps != nil {
		return h.wraps(m, cmd)
	}

	data, err := m.tx.run(h, cmd)
	if err != nil {
		refused, ok := errors.AsType[*errs.Error](err)
		if !ok {
			return Result{}, err
		}
		if m.tx.wrote {
			return Result{}, fmt.Errorf("it was rejected after it had written: %w", err)
		}
		return Result{Revision: m.meta.revision, Err: refused}, nil
	}

	if m.tx.wrote && !h.quiet {
		m.meta.revision++
	}
	return Result{Revision: m.meta.revision, Changed: m.tx.wrote || m.tx.stepped, Data: m.tx.base.base.h.copyIfMapped(data)}, nil
}

// publishEvents hands the batch's events on, after its generation is visible, and tells
// how far the state has come.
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

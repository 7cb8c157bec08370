package table

import (
	"strconv"

	"nekoq/services/command"
	"nekoq/services/state"
)

// applyCompact only advances the compact revision. Later sweep commands delete the rows.
func applyCompact(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	rev, err := decodeNumber(cmd)
	if err != nil {
		return nil, err
	}

	m, err := ReadMeta(tx)
	if err != nil {
		return nil, err
	}
	if rev > m.Revision {
		return nil, FutureRevision(rev, m.Revision)
	}
	if rev <= m.Compact {
		return nil, CompactedError(rev, m.Compact)
	}

	m.Compact = rev
	tx.Put(TableMeta, metaKey, m.encode())
	tx.Note(state.Note{Kind: "key", Action: "compact", Detail: "history up to revision " + strconv.FormatUint(rev, 10)})
	return Compacted{Revision: rev, More: true}.encode(), nil
}

// applySweep deletes a bounded number of log rows below the compact revision, including the superseded
// records in them. Rows at the compact revision remain, because a watch may start there, but lose their
// superseded records.
func applySweep(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	maxRows, err := decodeNumber(cmd)
	if err != nil {
		return nil, err
	}
	maxRows = min(maxRows, MaxSweep)

	w := writer{tx: tx}
	if w.meta, err = ReadMeta(tx); err != nil {
		return nil, err
	}
	m := &w.meta
	if m.SweepDone() || maxRows == 0 {
		return Compacted{Revision: m.Compact}.encode(), nil
	}

	// Sweep the rows below the compact revision first, then the rows at it.
	start := logKey(m.Swept, 0)
	end := logKey(m.Compact, 0)
	atCompact := m.Swept == m.Compact
	if atCompact {
		start = logKey(m.Compact, uint32(m.SweptSub))
		end = logKey(m.Compact+1, 0)
	}

	swept := sweep{w: &w}
	if err := swept.run(tx, start, end, maxRows, atCompact); err != nil {
		return nil, err
	}

	switch {
	case atCompact && swept.more:
		m.SweptSub = uint64(swept.sub) + 1
	case atCompact:
		m.SweptSub = sweptAll
	case swept.more:
		m.Swept = swept.revision
	default:
		m.Swept = m.Compact
		m.SweptSub = 0
		swept.more = true
	}

	w.finish()
	return Compacted{Revision: m.Compact, Rows: swept.rows, More: swept.more}.encode(), nil
}

// sweep tracks the progress of one sweep command.
type sweep struct {
	w        *writer // counts the history
	rows     uint64
	revision uint64 // revision of the last log row visited
	sub      uint32
	more     bool // further log rows remain
}

// run deletes up to maxRows log rows in [start, end), or with stripOnly just their superseded records.
// The log is swept in order, so the record that a row superseded is always the oldest remaining version
// of its key.
func (s *sweep) run(tx *state.Tx, start, end []byte, maxRows uint64, stripOnly bool) (err error) {
	n := uint64(0)
	tx.Scan(TableLog, start, end, func(k, v []byte) bool {
		if s.more = n == maxRows || tx.OverBudget(); s.more {
			return false
		}
		n++
		tx.Spend(len(v))

		var l LogRow
		if l, err = decodeLog(k, v); err != nil {
			return false
		}
		s.revision = l.Revision
		s.sub = l.Sub

		if stripOnly {
			err = s.strip(tx, &l, len(v))
			return err == nil
		}
		if err = s.deleteCheckpoint(tx, &l); err != nil {
			return false
		}

		s.rows++
		s.w.uncountHistory(&l, len(k)+len(v))
		tx.DeleteFound(TableLog, k)
		return true
	})
	return err
}

// strip reduces a log row to what a watch that starts at it needs. The checkpoint of a deleted key
// remains, because it records that the key existed and when it was deleted.
func (s *sweep) strip(tx *state.Tx, l *LogRow, size int) error {
	if l.Kind == Put {
		if err := s.deleteCheckpoint(tx, l); err != nil {
			return err
		}
	}
	if len(l.old) == 0 {
		return nil
	}

	s.rows++
	stripped := make([]byte, 0, size-len(l.old))
	l.old = nil
	v := l.append(stripped)
	s.w.uncountHistory(l, size-len(v))
	tx.Put(TableLog, logKey(l.Revision, l.Sub), v)
	return nil
}

// deleteCheckpoint deletes the checkpoint, if any, of the record that l superseded.
func (s *sweep) deleteCheckpoint(tx *state.Tx, l *LogRow) error {
	if l.Kind == Put {
		// If the row was stripped earlier, its checkpoint is already deleted.
		old, ok, err := l.Superseded()
		if err != nil || !ok || old.Version%checkpointInterval != 0 {
			return err
		}
	}

	k := histKey(l.Key, l.Prev)
	v, ok := tx.Get(TableHist, k)
	if !ok {
		return nil
	}
	s.rows++
	s.w.uncountHistory(l, len(k)+len(v))
	tx.DeleteFound(TableHist, k)
	return nil
}

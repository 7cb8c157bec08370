// Package counters has each shape of a counter, and some numbers that are none.
package counters

import (
	"nekoq/services/record"
	"nekoq/services/state"
)

type Row struct{ Incremented, Raised, Assigned, Literal, Revision, Gauge, Constant uint64 }

func (r *Row) Fields(*record.Codec) {}

type index struct{ next uint64 }

func (*index) Rebuild(state.Reader) {}

type packed struct{ next uint64 }

type scratch struct{ steps int }

func apply(r *Row, x *index, p *packed, s *scratch) (Row, []byte) {
	r.Incremented++
	r.Raised += 5
	r.Assigned = max(r.Assigned, 7) + 1
	r.Revision++
	r.Revision--
	r.Gauge++
	r.Gauge--
	x.next++
	p.next++
	s.steps++
	return Row{Literal: uint64(r.Literal + 1)}, record.AppendUints(nil, p.next)
}

func nextRaw(tx *state.Tx, last uint64) {
	next := last + 1
	tx.Put(1, nil, record.AppendUints(nil, next))
}

func nextInRow(tx *state.Tx, last uint64) { tx.Put(1, nil, record.AppendUints(nil, last+1)) }

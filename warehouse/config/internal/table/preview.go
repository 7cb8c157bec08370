package table

import (
	"maps"
	"math"

	"nekoq/services/state"
	"nekoq/warehouse/config/api"
)

// Preview is a view with the writes of ops that have not been proposed. It runs the applier's own code, but
// unlike a state.Draft it copies no index, so every publish can afford one. Only Get sees the writes.
type Preview struct {
	state.Reader
	// Rows holds the items that the ops have changed, including deleted ones.
	Rows map[api.Address]*Row
	// Actor, if set, is the actor of the ops. Without one, no op needs a review or has a conflict.
	Actor string

	view     *state.View
	values   map[previewKey][]byte // nil for a deleted key
	counters Counters
}

type previewKey struct {
	table state.TableID
	key   string
}

// NewPreview returns a preview without writes. The view must outlive it.
func NewPreview(v *state.View) *Preview {
	return &Preview{
		Reader:   v,
		Rows:     map[api.Address]*Row{},
		view:     v,
		values:   map[previewKey][]byte{},
		counters: v.Frozen(IndexName).(*Index).Counters,
	}
}

// Clone returns a copy whose further writes are its own.
func (p *Preview) Clone() *Preview {
	c := *p
	c.Rows = maps.Clone(p.Rows)
	c.values = maps.Clone(p.values)
	return &c
}

// Get implements state.Reader.
func (p *Preview) Get(t state.TableID, key []byte) ([]byte, bool) {
	if value, written := p.values[previewKey{t, string(key)}]; written {
		return value, value != nil
	}
	return p.Reader.Get(t, key)
}

// Item is Index.Item with the preview's writes.
func (p *Preview) Item(a api.Address) (*Row, bool) {
	if row, changed := p.Rows[a]; changed {
		return row, !row.Deleted
	}
	return p.view.Frozen(IndexName).(*Index).Item(a)
}

// Apply applies one op, or returns the applier's rejection. It does not check that the op's area exists.
// Every scheduled release counts as due.
func (p *Preview) Apply(o Op) error {
	if p.Rows[o.Address] != nil {
		o.IfRevision = nil // the revisions of a preview are made up
	}

	w := &writer{
		tx:           previewTx{p},
		areaExists:   func(string) bool { return true },
		counters:     p.counters,
		stamp:        api.Stamp{Revision: previewTx{p}.Next(), Actor: p.Actor, Comment: o.Comment},
		withoutActor: p.Actor == "",
		seen:         map[string]bool{},
	}
	row, changed, err := w.applyOp(&o)
	if err != nil || !changed {
		return err
	}

	p.Rows[o.Address] = &row
	p.counters = w.counters
	for _, pending := range w.writes {
		p.values[previewKey{pending.table, string(pending.key)}] = pending.value
	}
	return nil
}

// previewTx is the transaction that a writer sees in a preview.
type previewTx struct{ *Preview }

func (t previewTx) Next() uint64           { return t.view.Revision() + 1 }
func (t previewTx) ClusterVersion() uint32 { return t.view.ClusterVersion() }
func (previewTx) Time() int64              { return math.MaxInt64 }
func (previewTx) Note(state.Note)          {}

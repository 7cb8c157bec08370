package state

import (
	"fmt"
	"slices"

	"nekoq/services/command"
	"nekoq/services/record"
)

// KindBatch is like KindSteps for the commands of a Draft. It keeps no results, so only their size limits their number.
const KindBatch command.Kind = 0x0013

// Draft is a private copy of the state, on which commands can be tried. It shares the file and the flushing
// overlay with a view, and builds its own copy of an index when a command first needs it.
// It is not safe for concurrent use.
type Draft struct {
	base *generation
	m    Machine // only the apply state
}

// NewDraft returns a draft that starts at v. The view must outlive it.
func NewDraft(v *View) *Draft {
	g := v.gen()
	d := &Draft{base: g}
	m := &d.m
	m.reg, m.meta, m.version, m.frozenIndexes = g.reg, g.meta, g.version, g.indexes
	m.indexes, m.dirtyTables = make([]Index, len(g.indexes)), make([]bool, len(g.active))

	// The view's trees cannot be shared, because their writer still appends to the arrays of their nodes.
	m.active = newOverlay(len(g.active))
	for slot, t := range g.active {
		if t != nil {
			m.active.copyRows(slot, t.root)
		}
	}
	m.tx = Tx{m: m, base: g.stack, active: m.active, dirtyIndexes: make([]bool, len(g.indexes))}
	return d
}

func (o *overlay) copyRows(slot int, n *node) {
	for _, r := range n.rows {
		o.put(slot, r.key, r.value)
	}
	o.resetJournal()
	for _, child := range n.children {
		o.copyRows(slot, child)
	}
}

// Apply applies a command to the draft, and returns the steps that repeat it in a batch.
func (d *Draft) Apply(cmd *command.Command) (result Result, steps []Step, err error) {
	m := &d.m
	steps = []Step{{cmd.Kind, cmd.Payload}}
	if cmd.Kind == KindSteps {
		steps, err = record.Decode[stepList](cmd.Payload)
	}
	if err != nil || slices.ContainsFunc(steps, func(s Step) bool { return !m.reg.CanBeStep(s.Kind) }) {
		return result, nil, fmt.Errorf("state: %s cannot be part of a batch", m.reg.KindName(cmd.Kind))
	}

	cmd.Time, m.tx.events = m.meta.time, nil
	result, err = m.runApplier(m.reg.kinds[cmd.Kind], cmd)
	return result, steps, err
}

// Spent returns the bytes that all commands so far count towards MaxAtomicBytes.
func (d *Draft) Spent() int64 { return d.m.tx.meter.total }

// View returns a view of the draft. The caller must release it.
func (d *Draft) View() *View {
	m := &d.m
	for i, dirty := range m.tx.dirtyIndexes {
		if dirty {
			m.refreezeIndex(i)
		}
	}

	g := &generation{
		stack: d.base.stack, reg: m.reg, meta: m.meta, version: m.version, indexes: m.frozenIndexes, openViews: d.base.openViews, draft: true,
	}
	g.active = m.active.publish()
	g.base.refs.Add(1)
	g.refs.Store(1)
	g.openViews.Add(1)

	v := &View{}
	v.g.Store(g)
	return v
}

// IsDraft reports whether v shows a Draft. Nothing from such a view may be cached, because the state can
// later use its revisions and numbers for other content.
func (v *View) IsDraft() bool { return v.gen().draft }

// index returns the mutable index at position i. Only a Draft lacks some.
func (m *Machine) index(i int) Index {
	if m.indexes[i] == nil {
		m.indexes[i] = m.reg.indexes[i].newIndex()
		m.indexes[i].Rebuild(&m.tx)
	}
	return m.indexes[i]
}

func applyBatchOfSteps(tx *Tx, cmd *command.Command) ([]byte, error) {
	steps, err := record.Decode[stepList](cmd.Payload)
	if err != nil {
		return nil, err
	}
	return nil, tx.runSteps(cmd, steps, func(StepResult) error { return nil })
}

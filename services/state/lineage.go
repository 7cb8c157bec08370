package state

import "nekoq/services/record"

// Predecessor is a cluster that was replaced by the promotion of its standby.
type Predecessor struct {
	Cluster string // its ID
	Standby string // the ID of the promoted standby
	URL     string // the store of its backups, as the standby reached it
	Key     string // the ID of its cluster key at the promotion
}

// Fields defines the stored encoding.
func (p *Predecessor) Fields(c *record.Codec) {
	c.String(&p.Cluster)
	c.String(&p.Standby)
	c.String(&p.URL)
	c.String(&p.Key)
}

// Lineage is the series of promotions that has led to a state.
type Lineage struct {
	// Predecessors has the last 100 replaced clusters, oldest first.
	Predecessors []Predecessor
	// Copied says that the state was restored as a held copy since the last promotion.
	Copied bool
}

const maxPredecessors = 100

// Fields defines the stored encoding.
func (l *Lineage) Fields(c *record.Codec) {
	record.List(c, &l.Predecessors, record.Struct)
	c.Bool(&l.Copied)
}

var keyLineage = []byte("lineage")

// LineageOf returns the lineage of a state, which is empty unless it descends from a promotion.
func LineageOf(r Reader) (Lineage, error) {
	row, ok := r.Get(tableSystem, keyLineage)
	if !ok {
		return Lineage{}, nil
	}
	return record.Decode[Lineage](row)
}

// extendLineage records a promotion or a held copy. It needs no cluster version: only Machine.FinishRestore
// asks for either, before the state is replicated, and no other applier reads the row.
func extendLineage(tx *Tx, r *Restoration) error {
	l, err := LineageOf(tx)
	switch {
	case err != nil:
		return err
	case r.Replaces != Predecessor{}:
		l.Predecessors = append(l.Predecessors, r.Replaces)
		l.Predecessors = l.Predecessors[max(len(l.Predecessors)-maxPredecessors, 0):]
		l.Copied = false
	case r.Held && len(l.Predecessors) > 0:
		l.Copied = true
	default:
		return nil
	}

	tx.Put(tableSystem, keyLineage, record.Encode(&l))
	return nil
}

package table

import (
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// ChangeGroup is the payload that deregisters and then registers persistent instances, provided that the
// instance Head is at Revision, or does not exist if that is 0. Each change advances the head's revision.
type ChangeGroup struct {
	Head       Name
	Revision   uint64
	Deregister []Name
	Register   []RegisterOne
}

// Fields defines the binary encoding.
func (x *ChangeGroup) Fields(c *record.Codec) {
	x.Head.Fields(c)
	c.Uint(&x.Revision)
	record.List(c, &x.Deregister, record.Struct)
	record.List(c, &x.Register, record.Struct)
}

func applyChangeGroup(tx *state.Tx, cmd *command.Command, p ChangeGroup) ([]byte, error) {
	head, _, err := statetable.Read[Instance](tx, Instances, p.Head.instanceKey())
	if err != nil {
		return nil, err
	}
	if head.Revision != p.Revision {
		return nil, errs.New(errs.RevisionMismatch, "the instances of %q have changed since they were read; try again", p.Head.ID)
	}

	var removed uint64
	for i := range p.Deregister {
		removed += deregister(tx, cmd, &p.Deregister[i])
	}
	result, err := register(tx, cmd, p.Register)
	if err != nil {
		return nil, err
	}
	result.Count += removed

	if head, _, err = statetable.Read[Instance](tx, Instances, p.Head.instanceKey()); err != nil {
		return nil, err
	}
	if result.Count > 0 && head.Revision != 0 {
		head.Revision = tx.Next()
		tx.Put(Instances, p.Head.instanceKey(), record.Encode(&head))
	}
	return record.Encode(&result), nil
}

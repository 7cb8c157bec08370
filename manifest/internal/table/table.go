// Package table stores which sets have applied which items. Its applier follows the rules of services/state,
// and only package manifest imports it.
package table

import (
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The tables.
const (
	Items state.TableID = 0x1f0 // Item by ID
	Meta  state.TableID = 0x1f1 // the revision of the last Record
)

// KindRecord is the kind of Record.
const KindRecord command.Kind = 0x0a00

var lastKey = []byte("last")

// Register declares the tables and the applier.
func Register(reg *state.Registry) {
	reg.Table(Items, "manifest_items")
	reg.Table(Meta, "manifest_meta")
	reg.Handle(KindRecord, "manifest_record", clusterversion.Batches, statetable.Decoded(applyRecord))
	reg.Audited(KindRecord)
	reg.Essential(KindRecord) // the other steps of its batch decide
}

// Item is what is known about an item that a manifest has applied.
type Item struct {
	ID   string            // LIST/NAME
	Sets map[string]string // the source of each set that lists it

	Receipt  string // an encrypted digest of the secrets that were sent
	Owner    string // the user and the credential that applied stored work
	Revision uint64 // the store revision at which these two were true
}

// Fields defines the stored encoding.
func (i *Item) Fields(c *record.Codec) {
	c.String(&i.ID)
	record.Map(c, &i.Sets, (*record.Codec).String)
	c.String(&i.Receipt)
	c.String(&i.Owner)
	c.Uint(&i.Revision)
}

// Record is the last step of an apply. It fails if another apply has taken place since the draft began.
type Record struct {
	Set   string
	Base  uint64 // the store revision at which the draft began
	Items []Item // an empty one is deleted; a Revision of 0 stands for that of this step
}

// Fields defines the stored encoding.
func (r *Record) Fields(c *record.Codec) {
	c.String(&r.Set)
	c.Uint(&r.Base)
	record.List(c, &r.Items, record.Struct[Item])
}

type lastRecord struct{ Revision uint64 }

func (l *lastRecord) Fields(c *record.Codec) { c.Uint(&l.Revision) }

func applyRecord(tx *state.Tx, p Record) ([]byte, error) {
	last, _, err := statetable.Read[lastRecord](tx, Meta, lastKey)
	if err != nil {
		return nil, err
	}
	if last.Revision > p.Base {
		return nil, errs.New(errs.RevisionMismatch, "another manifest was applied at the same time; try again")
	}

	for _, item := range p.Items {
		if item.Revision == 0 {
			item.Revision = tx.Next()
		}
		if len(item.Sets) == 0 && item.Receipt+item.Owner == "" {
			tx.Delete(Items, []byte(item.ID))
		} else {
			tx.Put(Items, []byte(item.ID), record.Encode(&item))
		}
	}
	tx.Put(Meta, lastKey, record.Encode(&lastRecord{tx.Next()}))
	tx.Note(state.Note{Kind: "system", Name: []byte("manifest"), Action: state.Changed, Detail: p.Set})
	return nil, nil
}

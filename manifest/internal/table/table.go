// Package table stores which sets have applied which items. Its applier follows the rules of services/state,
// and only package manifest imports it.
package table

import (
	"slices"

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
	Sets  state.TableID = 0x1f2 // Set by name
)

// KindRecord is the kind of Record.
const KindRecord command.Kind = 0x0a00

var lastKey = []byte("last")

// Register declares the tables and the applier.
func Register(reg *state.Registry) {
	reg.Table(Items, "manifest_items")
	reg.Table(Meta, "manifest_meta")
	reg.Table(Sets, "manifest_sets")
	reg.Handle(KindRecord, "manifest_record", clusterversion.Batches, statetable.WithCommand(applyRecord))
	state.Payload[Record](reg, KindRecord)
	reg.Audited(KindRecord)
	reg.Essential(KindRecord) // the other steps of its batch decide
}

// Item is what is known about an item that a manifest has applied.
type Item struct {
	ID   string            // LIST/NAME
	Sets map[string]string // the source of each set that has applied it

	Receipt  string // an encrypted digest of the secrets that were sent
	Owner    string // the user and the credential that applied stored work
	Revision uint64 // the store revision at which these two were true

	Memberships map[string]Membership // for some of Sets
}

// Fields defines the stored encoding of a row.
func (i *Item) Fields(c *record.Codec) {
	firstFields(c, i)
	if c.More(len(i.Memberships) > 0) {
		record.Map(c, &i.Memberships, record.Struct[Membership])
	}
}

// firstFields encodes the fields that a Record has in its list of items, where none can be added.
func firstFields(c *record.Codec, i *Item) {
	c.String(&i.ID)
	record.Map(c, &i.Sets, (*record.Codec).String)
	c.String(&i.Receipt)
	c.String(&i.Owner)
	c.Uint(&i.Revision)
}

// Membership is how an item came into a set, and whether the set still lists it.
type Membership struct {
	// Two files of the same path give their sets the same name. These fields tell them apart, and are zero if the
	// name was given.
	User       string // who added the item
	Repository string // that held the file, if known
	Lineage    uint64 // the same for the items of one file through all its versions; 0 for the set's first file

	Dropped bool // the set has pruned it, but it stayed for another set
}

// Fields defines the stored encoding.
func (m *Membership) Fields(c *record.Codec) {
	c.String(&m.User)
	c.String(&m.Repository)
	c.Uint(&m.Lineage)
	c.Bool(&m.Dropped)
}

// Set is a row of Sets: the last apply of a set.
type Set struct {
	User, Source string
	Time         int64 // Unix nanoseconds; the applier sets it
}

// Fields defines the stored encoding.
func (s *Set) Fields(c *record.Codec) {
	c.String(&s.User)
	c.String(&s.Source)
	c.Int(&s.Time)
}

// Record is the last step of an apply. It fails if another apply has taken place since the draft began.
type Record struct {
	Set   string
	Base  uint64 // the store revision at which the draft began
	Items []Item // an empty one is deleted; a Revision of 0 stands for that of this step

	Applied *Set // if set, replaces the row of the set
	Forget  bool // deletes that row
}

// Fields defines the stored encoding.
func (r *Record) Fields(c *record.Codec) {
	c.String(&r.Set)
	c.Uint(&r.Base)
	record.List(c, &r.Items, firstFields)

	hasMemberships := slices.ContainsFunc(r.Items, func(i Item) bool { return len(i.Memberships) > 0 })
	if c.Since(clusterversion.ManifestSets, hasMemberships || r.Applied != nil || r.Forget) {
		for i := range r.Items {
			record.Map(c, &r.Items[i].Memberships, record.Struct[Membership])
		}
		record.Optional(c, &r.Applied, record.Struct[Set])
		c.Bool(&r.Forget)
	}
}

type lastRecord struct{ Revision uint64 }

func (l *lastRecord) Fields(c *record.Codec) { c.Uint(&l.Revision) }

func applyRecord(tx *state.Tx, cmd *command.Command, p Record) ([]byte, error) {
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

	note := state.Note{Kind: "system", Name: []byte("manifest"), Action: state.Changed, Detail: p.Set}
	if p.Forget {
		tx.Delete(Sets, []byte(p.Set))
		note.Action = state.Deleted
	} else if p.Applied != nil {
		p.Applied.Time = cmd.Time
		tx.Put(Sets, []byte(p.Set), record.Encode(p.Applied))
	}
	tx.Put(Meta, lastKey, record.Encode(&lastRecord{tx.Next()}))
	tx.Note(note)
	return nil, nil
}

package table

import (
	"slices"

	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Approval is who has applied a definition, and where its secrets went at that time.
type Approval struct {
	Recorded bool // false for a definition from before cluster version 3
	Owner    owner.Owner
	Bindings []string // digests of package credential, sorted
}

// Fields is the stored form.
func (a *Approval) Fields(c *record.Codec) {
	c.Bool(&a.Recorded)
	a.Owner.Fields(c)
	record.List(c, &a.Bindings, (*record.Codec).String)
}

func (a *Approval) rebinds(old *Approval) bool {
	return a.Recorded && old.Recorded && !slices.Equal(a.Bindings, old.Bindings)
}

// reapprove gives an unchanged pipeline to the user who has applied it again.
func reapprove(tx *state.Tx, e *Entry, a *Approval) {
	if e.Approval.Owner.TakeOver(tx, a.Owner, "pipeline", e.Name) {
		e.Approval = *a
		put(tx, e)
	}
}

// MaxAdoptions keeps the rows that one Adopt rewrites within the budget of a command.
const MaxAdoptions = 8

// Adoption approves a pipeline that has no approval. It is skipped if the revision has changed.
type Adoption struct {
	Name     string
	Revision uint64
	Approval Approval // always recorded
}

// Fields is the stored form.
func (a *Adoption) Fields(c *record.Codec) {
	c.String(&a.Name)
	c.Uint(&a.Revision)
	a.Approval.Fields(c)
}

// Adopt has up to MaxAdoptions adoptions. Their tasks keep their tokens.
type Adopt struct{ Pipelines []Adoption }

// Fields is the stored form.
func (a *Adopt) Fields(c *record.Codec) { record.List(c, &a.Pipelines, record.Struct) }

func applyAdopt(tx *state.Tx, all Adopt) ([]byte, error) {
	for _, a := range all.Pipelines {
		e, err := Get(tx, a.Name)
		if err != nil && !errs.Has(err, errs.NotFound) {
			return nil, err
		}
		if e != nil && e.Revision == a.Revision && !e.Approval.Recorded {
			e.Approval = a.Approval
			tx.Put(Pipelines, []byte(e.Name), record.Encode(&e.Pipeline))
			tx.Emit(Topic, []byte(e.Name), false)
		}
	}
	return nil, nil
}

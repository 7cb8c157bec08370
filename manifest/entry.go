package manifest

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"

	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/memory"
)

// entry is an item of the manifest, or one that is pruned.
type entry struct {
	kind  *kind
	name  string
	index int // in its list; -1 if it is pruned
	item  any
	old   *object
	spent int64                   // by its commands
	drift []fielddiff.FieldChange // see replica.Draft

	wrote, changed bool  // its commands have written in the draft; they are committed
	missingSecret  error // why it was created with outgoing.Unset
	awaited        error // see replica.Awaits
}

func (e *entry) id() string { return e.kind.list + "/" + e.name }

var leadingField = regexp.MustCompile(`^([\w.\[\]-]{1,256}): `)

// failure names the item in an error. Its last detail has the position, such as queues[2].ttl.
func (e *entry) failure(err error) error {
	failure := *errs.From(err)
	failure.Message = fmt.Sprintf("%s %.300q: %s", e.kind.list, e.name, failure.Message)
	if e.index < 0 {
		failure.Message = "cannot prune " + failure.Message
		return &failure
	}

	position := fmt.Sprintf("%s[%d]", e.kind.list, e.index)
	if len(failure.Details) > 0 && failure.Details[0].Field != "" {
		position += "." + failure.Details[0].Field
	} else if field := leadingField.FindStringSubmatch(errs.From(err).Message); field != nil {
		position += "." + field[1]
	}
	return failure.With(errs.Detail{Field: position})
}

// inAnyOrder calls do for the entries of one list. If they can refer to each other, it repeats those that
// fail for as long as others succeed.
func (p *plan) inAnyOrder(entries []*entry, do func(*entry) error) error {
	for len(entries) > 0 {
		var failed []*entry
		var cause error
		for _, e := range entries {
			if err := cmp.Or(p.ctx.Err(), memory.CheckHeap()); err != nil {
				return errs.From(err)
			}
			err := do(e)
			if err == nil {
				continue
			}
			if !e.kind.linked {
				return e.failure(err)
			}
			if cause == nil || (errs.Has(cause, errs.NotFound) && !errs.Has(err, errs.NotFound)) { // the former may follow from the latter
				cause = e.failure(err)
			}
			failed = append(failed, e)
		}

		if len(failed) == len(entries) {
			return cause
		}
		slices.Reverse(failed) // a chain that is listed backwards then takes one more round
		entries = failed
	}
	return nil
}

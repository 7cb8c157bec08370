package manifest

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"nekoq/internal/lazyregexp"
	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/memory"
)

// notListed is the index of an entry that the manifest does not have.
const notListed = -1

// entry is an item of the manifest, or one that is pruned.
type entry struct {
	kind  *kind
	name  string
	index int // in its list, or notListed
	item  any
	old   *object // before the apply; the zero object if there was none
	now   *object // after it; nil if it is deleted

	stored *table.Item // its record, if it is listed

	// secretsFromFile is set if a manifest has supplied all the secrets of old, so that one can do it again.
	secretsFromFile bool

	// What putting the item has done in the draft.
	wrote         bool                    // its commands have changed the draft
	spent         int64                   // by its commands
	drift         []fielddiff.FieldChange // see replica.Draft
	losses        []string                // see replica.Draft
	missingSecret error                   // why it was created with outgoing.Unset
	onlyReadable  bool                    // in a check: the caller lacks a permission to apply it
	awaited       error                   // see replica.Awaits

	// changed is the result of the comparison. Only the commands of a changed entry are committed.
	changed bool
}

// entriesOf checks the items of one list of a manifest, and returns their entries.
func entriesOf(k *kind, list reflect.Value) ([]*entry, error) {
	var entries []*entry
	byName := map[string]*entry{}
	for i := range list.Len() {
		item := list.Index(i).Addr().Interface()
		e := &entry{kind: k, name: k.name(item), index: i, item: item}

		if first := byName[e.name]; first != nil {
			twice := errs.New(errs.InvalidArgument, "defined twice")
			return nil, e.failure(twice.With(errs.Detail{Field: "name", Value: first.position()}))
		}
		if err := checkNoStatus(k, item); err != nil {
			return nil, e.failure(err)
		}

		byName[e.name] = e
		entries = append(entries, e)
	}
	return entries, nil
}

func checkNoStatus(k *kind, item any) error {
	for name, field := range api.StatusFields(k.list, item) {
		if !field.IsZero() {
			return errs.New(errs.InvalidArgument, "%s: not part of a definition; remove it", name).With(errs.Detail{Field: name})
		}
	}
	return nil
}

func (e *entry) id() string { return e.kind.list + "/" + e.name }

// refersToUnreadable reports whether a check has put the item without the configuration that it refers to.
func (e *entry) refersToUnreadable() bool { return errs.Has(e.awaited, errs.Forbidden) }

func (e *entry) position() string { return fmt.Sprintf("%s[%d]", e.kind.list, e.index) }

// failure names the item in an error. Its last detail has the position, such as queues[2].ttl.
func (e *entry) failure(err error) error {
	cause := errs.From(err)
	failure := *cause
	failure.Message = fmt.Sprintf("%s %.300q: %s", e.kind.list, e.name, cause.Message)
	if e.index == notListed {
		failure.Message = "cannot prune " + failure.Message
		return &failure
	}

	position := e.position()
	if field := fieldOf(cause); field != "" {
		position += "." + field
	}
	return failure.With(errs.Detail{Field: position})
}

var leadingField = lazyregexp.New(`^([\w.\[\]-]{1,256}): `)

// fieldOf returns the field that an error is about, or "".
func fieldOf(err *errs.Error) string {
	if len(err.Details) > 0 && err.Details[0].Field != "" {
		return err.Details[0].Field
	}
	if match := leadingField().FindStringSubmatch(err.Message); match != nil {
		return match[1]
	}
	return ""
}

// inAnyOrder calls do for the entries of one list. If they can refer to each other, it repeats those that
// fail for as long as others succeed.
func inAnyOrder(ctx context.Context, entries []*entry, do func(*entry) error) error {
	for len(entries) > 0 {
		var failed []*entry
		var cause error
		for _, e := range entries {
			if err := ctx.Err(); err != nil {
				return errs.From(err)
			}
			if err := memory.CheckHeap(); err != nil {
				return errs.From(err)
			}

			err := do(e)
			if err == nil {
				continue
			}
			if !e.kind.linked {
				return e.failure(err)
			}
			if cause == nil || mayFollowFrom(cause, err) {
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

// mayFollowFrom reports whether one item may have failed only because another has, and so was not found.
func mayFollowFrom(err, other error) bool {
	return errs.Has(err, errs.NotFound) && !errs.Has(other, errs.NotFound)
}

package manifest

import (
	"slices"
	"strings"

	"nekoq/manifest/internal/table"
	"nekoq/services/errs"
)

// kinds lists each kind after those that its items can refer to. Pruning takes the reverse order.
//
// Virtual hosts precede all accounts, because their command names the revision of the accounts, and a
// draft's would include the commands that are left out as unchanged. Queues precede policies for a like reason.
// Configuration groups follow their items, so that an export with review can be applied to an empty cluster.
var kinds = []*kind{
	areaKind, virtualHostKind, roleKind, userKind, accountKind, userGroupKind,
	quotaKind, generatorKind, configKind, scopeKind, configGroupKind,
	topicKind, queueKind, policyKind, pipelineKind, bindingKind, webhookKind,
	serviceKind, instanceKind, appKind, calendarKind, limitKind, jobKind, alertKind, samplingKind,
}

func checkListName(field, name string) error {
	var lists []string
	for _, k := range kinds {
		lists = append(lists, k.list)
	}
	if slices.Contains(lists, name) {
		return nil
	}
	slices.Sort(lists)
	return errs.Invalid(field, name, "one of "+strings.Join(lists, ", "))
}

// kindOf connects a list of the manifest with the operations of its service. T points to an item.
type kindOf[T any] struct {
	list string
	// name identifies an item in its list. It is stored, so it must stay the same in every release.
	name func(T) string
	read func(d *draft, add func(object)) error
	// put creates or replaces an object. old is the zero object if there is none. It may run more than once.
	put    func(p *plan, item T, old *object) error
	remove func(p *plan, item T, old *object) error

	// loses declares what an apply can destroy with an object. Every kind sets it.
	loses losses
	// keeps, if set, returns what an object has after a put although its item does not list it.
	keeps func(p *plan, e *entry) []string
	// linked is set if items can refer to others of their list.
	linked bool
	// loose is set if the objects that an item needs can be deleted under it.
	loose bool
	// goesFirst, if set, selects the items that are put before the others, because those take defaults from them.
	goesFirst func(T) bool
	// remembersPut is set if a put may store something that its object does not show. It is committed all the same.
	remembersPut bool
}

type kind = kindOf[any]

// define erases the type of a kind's items.
func define[T any](k kindOf[T]) *kind {
	return &kind{
		list:   k.list,
		read:   k.read,
		loses:  k.loses,
		keeps:  k.keeps,
		linked: k.linked,
		loose:  k.loose,

		remembersPut: k.remembersPut,

		name:      func(item any) string { return k.name(item.(T)) },
		put:       func(p *plan, item any, old *object) error { return k.put(p, item.(T), old) },
		goesFirst: func(item any) bool { return k.goesFirst != nil && k.goesFirst(item.(T)) },
		remove:    func(p *plan, item any, old *object) error { return k.remove(p, item.(T), old) },
	}
}

// object is a stored definition.
type object struct {
	item     any          // as an export shows it
	listed   any          // as its service lists it, if its kind needs that
	load     func() error // if set, adds the parts of item that its list lacks
	revision uint64       // of its last change, if it has one
	owner    *string      // of stored work
	salt     []byte       // changes with the secrets of an object that has no revision

	// inputs holds what changes the object although it is no field of its item.
	inputs map[string]any

	// omits is the data and state beside its definition, which an export counts.
	omits []omission
	// deviation says why it does not act as its item does, although an apply leaves it alone, or is "".
	deviation string

	builtIn  bool   // pruning leaves it
	implicit bool   // an export leaves it out, because it exists without an item
	foreign  string // why no item can describe it
	lacks    string // what its item cannot describe
	warning  string // for whoever applies it
	blocked  string // why work does not run, as its service says
	idle     bool   // it is work that cannot run

	isProposal bool // it is foreign only until its review, as each new item of a manifest is
}

func (o *object) exists() bool { return o.item != nil }

// changedSince reports whether the object was changed after an apply wrote its record.
func (o *object) changedSince(stored *table.Item) bool { return o.revision > stored.Revision }

// lacksOwner reports whether it is work that waits for a permitted owner. Services give only the text of owner.Reason.
func (o *object) lacksOwner() bool { return strings.Contains(o.blocked, "its owner ") }

// complete calls load, at most once.
func (o *object) complete() error {
	if load := o.load; load != nil {
		o.load = nil
		return load()
	}
	return nil
}

// blocked is the input of work that an apply resumes, by making the caller its owner.
func blocked(reason string) map[string]any { return map[string]any{blockedInput: reason != ""} }

const blockedInput = "blocked"

// when returns text if the condition holds, and otherwise "".
func when(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

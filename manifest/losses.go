package manifest

import (
	"fmt"
	"slices"
	"strings"

	"nekoq/manifest/api"
	mqservice "nekoq/mq"
	"nekoq/services/fielddiff"
	"nekoq/services/outgoing"
	"nekoq/services/state"
)

// losses declares what an apply can destroy with an object of one kind, so that no manifest brings it back. The
// secrets of items need no declaration; see lostSecrets.
type losses struct {
	onRemoval lossFunc
	onPut     lossFunc // also of a new object, whose entry has the zero object as old

	// removalOnlyWarns is set if a removal is so ordinary that a question would make teams confirm everything.
	removalOnlyWarns bool
}

// lossFunc returns a clause for each thing that the change of an entry destroys, with its amount.
type lossFunc func(a *assessment, e *entry) ([]string, error)

// losesNothing is the lossFunc of a change that another manifest can undo.
func losesNothing(*assessment, *entry) ([]string, error) { return nil, nil }

// onlyDefinition is the declaration of a kind whose objects are no more than their items.
var onlyDefinition = losses{onRemoval: losesNothing, onPut: losesNothing}

// assessment finds the losses of a plan, once the whole manifest has been tried.
type assessment struct {
	*plan
	mqservice.Change

	// These are filled when they are first needed.
	tokens       map[string]int                    // by user
	policyLosses map[string][]mqservice.PolicyLoss // by virtual host
}

// warnOfLosses adds what the reported changes destroy to their warnings.
func (p *plan) warnOfLosses(before *state.View) error {
	after := p.View()
	defer after.Release()
	a := &assessment{
		plan:         p,
		Change:       mqservice.Change{Before: before, After: after, Now: p.deps.Clock.Now()},
		policyLosses: map[string][]mqservice.PolicyLoss{},
	}

	for i, e := range p.report.entries {
		lost, err := a.lossesOf(e)
		if err != nil {
			return e.failure(err)
		}
		change := &p.report.Changes[i]
		if change.Action == api.Deleted && e.kind.loses.removalOnlyWarns {
			a.warnWithoutAsking(e, lost)
			continue
		}
		for _, loss := range lost {
			change.Warning = appendWarning(change.Warning, loss)
		}
	}
	return nil
}

// warnWithoutAsking reports losses in a note, because every client asks about a change that has a warning.
func (a *assessment) warnWithoutAsking(e *entry, lost []string) {
	if len(lost) == 0 {
		return
	}
	action := api.Changed
	if e.now == nil {
		action = api.Deleted
	}
	a.report.notef("warning: %s is %s, although %s", e.id(), action, strings.Join(lost, "; "))
}

func (a *assessment) lossesOf(e *entry) (declared []string, err error) {
	switch {
	case slices.Contains(a.parts, e.id()): // they are the losses of its pipeline
	case e.now != nil:
		declared, err = e.kind.loses.onPut(a, e)
	case e.old.exists():
		declared, err = e.kind.loses.onRemoval(a, e)
	}
	return slices.Concat(declared, e.losses, lostSecrets(e)), err
}

// lostSecrets returns the secrets that an object loses, unless a manifest has supplied them. A secret that an item
// replaces does not count, because the file says what it is to be.
func lostSecrets(e *entry) []string {
	var item any
	if e.now != nil {
		item = e.now.item
	}
	if e.secretsFromFile || countHidden(e.old.item) == 0 {
		return nil
	}

	var paths []string
	for _, field := range fielddiff.Compare(e.old.item, item) {
		if strings.Count(field.Before, outgoing.Hidden) > strings.Count(field.After, outgoing.Hidden) {
			paths = append(paths, field.Path)
		}
	}
	if len(paths) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("it has secrets that may be in no manifest (%s)", strings.Join(paths, ", "))}
}

// amount returns the loss "what (n)", or none if n is not positive.
func amount[N int | uint64](what string, n N) []string {
	if n <= 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s (%d)", what, n)}
}

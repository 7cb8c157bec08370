package manifest

import (
	"maps"
	"slices"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	"nekoq/services/auth"
	"nekoq/services/state"
)

// applier is who applies a request under the name of a set. It changes the records of items, but neither reads nor
// writes the draft.
//
// A name that is derived from a path is not unique, because CI systems check every repository out at the same one.
// The user and the lineage of an item then show that it came from another file.
type applier struct {
	set, source, user string

	hasMemberships bool     // the cluster can store a table.Membership
	lineages       []uint64 // those of the request's items, sorted
}

func (d *draft) applierOf(set, source string) *applier {
	return &applier{
		set:            set,
		source:         source,
		user:           auth.FromContext(d.ctx).Name,
		hasMemberships: d.version >= clusterversion.ManifestSets,
	}
}

// joinAll adds the items of a request to the set, and returns the records that it has changed. If none of them has a
// lineage yet, they begin the lineage fresh.
func (a *applier) joinAll(listed []*table.Item, fresh uint64) (changed []*table.Item) {
	lineages := map[uint64]bool{}
	for _, stored := range listed {
		if lineage := stored.Memberships[a.set].Lineage; lineage != 0 {
			lineages[lineage] = true
		}
	}
	if len(lineages) == 0 && len(listed) > 0 {
		lineages[fresh] = true
	}
	a.lineages = slices.Sorted(maps.Keys(lineages))

	for _, stored := range listed {
		if a.join(stored) {
			changed = append(changed, stored)
		}
	}
	return changed
}

func (a *applier) join(stored *table.Item) (changed bool) {
	if _, isMember := stored.Sets[a.set]; !isMember {
		stored.Sets[a.set] = a.source
		changed = true
	}

	// The item has moved to this set, so those that have dropped it need not name it any longer.
	for set, m := range stored.Memberships {
		if m.Dropped && set != a.set {
			leave(stored, set)
			changed = true
		}
	}

	was := stored.Memberships[a.set]
	m := table.Membership{User: was.User, Lineage: was.Lineage}
	if m.Lineage == 0 && a.source != "" && a.hasMemberships {
		m = table.Membership{User: a.user, Lineage: a.lineages[0]}
	}
	setMembership(stored, a.set, m)
	return changed || m != was
}

// drop records that the set has pruned an item that stays for another set. It reports whether that is new.
func (a *applier) drop(stored *table.Item) (changed bool) {
	if !a.hasMemberships {
		leave(stored, a.set)
		return true
	}

	m := stored.Memberships[a.set]
	changed = !m.Dropped
	m.Dropped = true
	setMembership(stored, a.set, m)
	return changed
}

// otherFile returns why an item of the set seems to come from another file than the request does, or "".
func (a *applier) otherFile(stored *table.Item) string {
	appliedFrom, isMember := stored.Sets[a.set]
	m := stored.Memberships[a.set]
	hasUser := m.User != "" && m.User != auth.Anonymous
	_, hasSameLineage := slices.BinarySearch(a.lineages, m.Lineage)

	switch {
	case a.source == "" || !isMember:
		return ""
	case appliedFrom == "":
		return "it was applied from another file, under the same name of the set"
	case appliedFrom != a.source:
		return "it was applied from " + appliedFrom + ", under the same name of the set"
	case hasUser && m.User != a.user:
		return "it was applied by " + m.User + ", perhaps from another file of the same path; " + nameTheSet
	case m.Lineage != 0 && len(a.lineages) > 0 && !hasSameLineage:
		return "it was applied from a file of the same path that has no item in common with this one; " + nameTheSet
	default:
		return ""
	}
}

const nameTheSet = `give each file a set of its own with "set: NAME"`

func setMembership(stored *table.Item, set string, m table.Membership) {
	if m == (table.Membership{}) {
		delete(stored.Memberships, set)
		return
	}
	if stored.Memberships == nil {
		stored.Memberships = map[string]table.Membership{}
	}
	stored.Memberships[set] = m
}

func leave(stored *table.Item, set string) {
	delete(stored.Sets, set)
	delete(stored.Memberships, set)
}

// otherSets returns the sets apart from one that list an item, sorted.
func otherSets(stored *table.Item, except string) (sets []string) {
	for set := range stored.Sets {
		if set != except && !stored.Memberships[set].Dropped {
			sets = append(sets, set)
		}
	}
	slices.Sort(sets)
	return sets
}

// joinSet adds the manifest's items to its set.
func (p *plan) joinSet(before *state.View) {
	if p.req.Set == "" {
		return
	}

	var listed []*table.Item
	for _, e := range p.entries {
		listed = append(listed, e.stored)
	}
	for _, stored := range p.applier.joinAll(listed, before.Revision()+1) {
		p.batch.putRecord(stored)
	}
}

// idleApplyInterval is how often an apply that changes nothing is recorded. It spares the log and the audit log an
// entry for each run of a loop.
const idleApplyInterval = time.Hour

// recordApply adds the set's new row to the batch, or deletes the row if the set has lost its last item.
func (p *plan) recordApply(before *state.View) error {
	if p.req.Set == "" || !p.applier.hasMemberships {
		return nil
	}
	last, exists, err := statetable.Read[table.Set](before, table.Sets, []byte(p.req.Set))
	if err != nil {
		return err
	}

	// A request without items has shown no permission, unless it has pruned something.
	if len(p.entries) == 0 && p.batch.isEmpty() {
		return nil
	}
	if len(p.entries) == 0 && p.staysInSet == 0 {
		p.batch.forget = exists
		return nil
	}

	isRecent := p.deps.Clock.Now().Sub(time.Unix(0, last.Time)) < idleApplyInterval
	isSame := last.User == p.applier.user && last.Source == p.req.Source
	if !p.batch.isEmpty() || !isRecent || !isSame {
		p.batch.applied = &table.Set{User: p.applier.user, Source: p.req.Source}
	}
	return nil
}

// nameOtherSets adds to each change the other sets that list its item.
func (p *plan) nameOtherSets(before *state.View) error {
	for i := range p.report.Changes {
		change := &p.report.Changes[i]
		stored, err := readRecord(before, change.ID())
		if err != nil {
			return err
		}

		change.OtherSets = otherSets(stored, p.req.Set)
		if reason := p.applier.otherFile(stored); reason != "" && change.Action == api.Changed {
			p.report.notef("%s may belong to another set of the same name: %s", change.ID(), reason)
		}
	}
	return nil
}

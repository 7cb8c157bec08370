package manifest

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"nekoq/internal/statetable"
	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	"nekoq/services/auth"
	"nekoq/services/state"
)

// requester is who applies a request under the name of a set. It changes the records of items, but neither reads nor
// writes the draft.
//
// A name that is derived from a path is not unique, because CI systems check every repository out at the same one.
// The user, the repository and the lineage of an item then show that it came from another file.
type requester struct {
	set, source      string
	user, repository string

	continued map[uint64]bool // the lineages of which the request is a later version
}

func (d *draft) requesterOf(req *api.ApplyManifestRequest) *requester {
	return &requester{
		set:        req.Set,
		source:     req.Source,
		user:       auth.FromContext(d.ctx).Name,
		repository: req.Repository,
	}
}

// findLineage decides which lineages a request continues: those of which it lists most items, and one to which it
// adds nothing. Two teams may well share a few items, such as an area. It returns the lineage of the request's items,
// which is fresh if it continues none.
func (r *requester) findLineage(listed, unlisted []*table.Item, fresh uint64) uint64 {
	inRequest, inSet := map[uint64]int{}, map[uint64]int{}
	for i, stored := range slices.Concat(listed, unlisted) {
		if !isInSet(stored, r.set) {
			continue
		}
		lineage := stored.Memberships[r.set].Lineage
		inSet[lineage]++
		if i < len(listed) {
			inRequest[lineage]++
		}
	}

	r.continued = map[uint64]bool{}
	for lineage, size := range inSet {
		if 2*inRequest[lineage] > size || inRequest[lineage] == len(listed) {
			r.continued[lineage] = true
		}
	}

	switch {
	case len(r.continued) > 0:
		return slices.Min(slices.Collect(maps.Keys(r.continued)))
	case len(inSet) > 0:
		return fresh
	default:
		return 0
	}
}

// join adds an item of the request to the set. It reports whether the record has changed.
func (r *requester) join(stored *table.Item, lineage uint64) (changed bool) {
	wasMember := isInSet(stored, r.set)
	if !wasMember {
		stored.Sets[r.set] = r.source
		changed = true
	}

	// The item has moved to this set, so those that have dropped it need not name it any longer.
	for set, m := range stored.Memberships {
		if m.Dropped && set != r.set {
			leave(stored, set)
			changed = true
		}
	}

	was := stored.Memberships[r.set]
	m := was
	m.Dropped = false

	// An item that another file has added stays that file's.
	isOwn := !wasMember || (r.continued[was.Lineage] && r.otherFile(stored) == "")
	if isOwn && r.source != "" {
		m.User = cmp.Or(was.User, r.user)
		m.Repository = cmp.Or(was.Repository, r.repository)
		m.Lineage = lineage
	}
	setMembership(stored, r.set, m)
	return changed || m != was
}

// drop records that the set has pruned an item that stays for another set. It reports whether that is new.
func (r *requester) drop(stored *table.Item) (changed bool) {
	m := stored.Memberships[r.set]
	changed = !m.Dropped
	m.Dropped = true
	setMembership(stored, r.set, m)
	return changed
}

// otherFile returns why an item of the set seems to come from another file than the request does, or "".
func (r *requester) otherFile(stored *table.Item) string {
	appliedFrom, isMember := stored.Sets[r.set]
	m := stored.Memberships[r.set]
	hasUser := m.User != "" && m.User != auth.Anonymous
	hasRepositories := m.Repository != "" && r.repository != ""

	switch {
	case r.source == "" || !isMember:
		return ""
	case appliedFrom == "":
		return "it was applied from another file, under the same name of the set"
	case appliedFrom != r.source:
		return "it was applied from " + appliedFrom + ", under the same name of the set"
	case hasRepositories && m.Repository != r.repository:
		return "it was applied from the repository " + m.Repository + ", at the same path; " + nameTheSet
	case hasUser && m.User != r.user:
		return "it was applied by " + m.User + ", perhaps from another file of the same path; " + nameTheSet
	case !hasRepositories && !r.continued[m.Lineage]:
		return "it was applied from a file of the same path that has little in common with this one; " + nameTheSet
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

// joinSet adds the manifest's items to its set. dropped are the set's other items, by list.
func (p *plan) joinSet(dropped map[string][]*table.Item, before *state.View) {
	var listed []*table.Item
	for _, e := range p.entries {
		listed = append(listed, e.stored)
	}

	lineage := p.requester.findLineage(listed, slices.Concat(slices.Collect(maps.Values(dropped))...), before.Revision())
	for _, stored := range listed {
		if p.requester.join(stored, lineage) {
			p.batch.putRecord(stored)
		}
	}
}

// idleApplyInterval is how often an apply that changes nothing is recorded. It spares the log and the audit log an
// entry for each run of a loop.
const idleApplyInterval = time.Hour

// recordApply adds the set's new row to the batch, or deletes the row if the set has lost its last item.
func (p *plan) recordApply(before *state.View) error {
	if p.req.Set == "" {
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
	isSame := last.User == p.requester.user && last.Source == p.req.Source
	if !p.batch.isEmpty() || !isRecent || !isSame {
		p.batch.applied = &table.Set{User: p.requester.user, Source: p.req.Source}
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
		if reason := p.requester.otherFile(stored); reason != "" && change.Action == api.Changed {
			p.report.notef("%s may belong to another set of the same name: %s", change.ID(), reason)
		}
	}
	return nil
}

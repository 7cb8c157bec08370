package table

import (
	"maps"
	"slices"

	"nekoq/services/record"
	"nekoq/services/state"
)

// IndexName is under what views have the Roster.
const IndexName = "etcd_members"

// Roster is what the door keeps of members, at one revision: immutable.
type Roster struct {
	members  map[string][]string
	expected []Expected // by number
}

// ClientURLs is where a member's etcd door is reached; nil when it has not announced that.
func (r *Roster) ClientURLs(node string) []string { return r.members[node] }

// AnnouncedNodes are the nodes that have announced where their doors are, sorted.
func (r *Roster) AnnouncedNodes() []string { return slices.Sorted(maps.Keys(r.members)) }

// Expected are the members that were added under a number, by number. The caller
// changes nothing in them.
func (r *Roster) Expected() []Expected { return r.expected }

// index keeps the rows; what views see is made anew after a change, which is rare.
type index struct {
	members  map[string][]string
	expected map[string]Expected // by the row's key, which sorts as the number does
	frozen   *Roster             // nil after a change
	saved    bool                // the maps belong to what Save keeps too
}

// Rebuild reads all rows.
func (x *index) Rebuild(r state.Reader) {
	*x = index{members: map[string][]string{}, expected: map[string]Expected{}}
	state.FeedIndex(x, r, Members, Announced)
}

// Change follows one row. A row that cannot be read was refused when it was applied.
func (x *index) Change(t state.TableID, key, value []byte) {
	if x.saved {
		x.members, x.expected, x.saved = maps.Clone(x.members), maps.Clone(x.expected), false
	}
	x.frozen = nil
	switch t {
	case Announced:
		delete(x.expected, string(key))
		if e, err := record.Decode[Expected](value); err == nil { // nil, of a deletion, is no record
			x.expected[string(key)] = e
		}
	case Members:
		delete(x.members, string(key))
		if m, err := record.Decode[Member](value); err == nil {
			x.members[string(key)] = m.URLs
		}
	}
}

// Save is for commands of several steps. The next change copies the rows; most transactions make none.
func (x *index) Save() func() {
	before := *x
	x.saved = true
	return func() { *x = before }
}

// Freeze gives a *Roster.
func (x *index) Freeze() any {
	if x.frozen != nil {
		return x.frozen
	}

	r := &Roster{members: maps.Clone(x.members)}
	for _, k := range slices.Sorted(maps.Keys(x.expected)) {
		r.expected = append(r.expected, x.expected[k])
	}
	x.frozen = r
	return r
}

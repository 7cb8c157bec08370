package table

import (
	"maps"
	"slices"

	"nekoq/services/record"
	"nekoq/services/state"
)

// IndexName is the name of the index whose frozen form is a *Roster.
const IndexName = "etcd_members"

// Roster is an immutable copy of both member tables at one revision.
type Roster struct {
	clientURLs map[string][]string
	added      []AddedMember // sorted by member ID
}

// ClientURLs returns the URLs of a node's etcd listener, or nil if the node has not announced any.
func (r *Roster) ClientURLs(node string) []string { return r.clientURLs[node] }

// AnnouncedNodes returns the sorted IDs of the nodes that have announced client URLs.
func (r *Roster) AnnouncedNodes() []string { return slices.Sorted(maps.Keys(r.clientURLs)) }

// AddedMembers returns the members that were added with MemberAdd, sorted by member ID. The caller must not modify them.
func (r *Roster) AddedMembers() []AddedMember { return r.added }

// index holds both tables in memory. It builds a new Roster after each change, because changes are rare.
type index struct {
	clientURLs map[string][]string
	added      map[string]AddedMember // by row key, which sorts like the member ID
	frozen     *Roster                // nil after a change
	shared     bool                   // Save also holds the maps, so Change must copy them
}

// Rebuild reads all rows.
func (x *index) Rebuild(r state.Reader) {
	*x = index{clientURLs: map[string][]string{}, added: map[string]AddedMember{}}
	state.FeedIndex(x, r, Members, Announced)
}

// Change updates the index for one row. It ignores decoding errors, because appliers store only valid rows.
func (x *index) Change(t state.TableID, key, value []byte) {
	if x.shared {
		x.clientURLs = maps.Clone(x.clientURLs)
		x.added = maps.Clone(x.added)
		x.shared = false
	}
	x.frozen = nil
	switch t {
	case Announced:
		delete(x.added, string(key))
		if e, err := record.Decode[AddedMember](value); err == nil { // fails for the nil value of a deletion
			x.added[string(key)] = e
		}
	case Members:
		delete(x.clientURLs, string(key))
		if m, err := record.Decode[NodeURLs](value); err == nil {
			x.clientURLs[string(key)] = m.URLs
		}
	}
}

// Save returns a function that rolls the index back, for commands with several steps. The maps are copied
// on the next change, because most transactions make none.
func (x *index) Save() func() {
	prev := *x
	x.shared = true
	return func() { *x = prev }
}

// Freeze returns the current *Roster.
func (x *index) Freeze() any {
	if x.frozen != nil {
		return x.frozen
	}

	r := &Roster{clientURLs: maps.Clone(x.clientURLs)}
	for _, k := range slices.Sorted(maps.Keys(x.added)) {
		r.added = append(r.added, x.added[k])
	}
	x.frozen = r
	return r
}

package accesstable

import (
	"slices"

	"nekoq/internal/statetable"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Group grants its roles to its members, which are users and service accounts. All members and roles
// exist, because deleting a user or role removes it from its groups.
type Group struct {
	Name        string
	Members     []string // sorted
	Roles       []string // sorted
	Description string
}

// GroupSettings creates a group or updates the fields selected by Changes. Add and Remove are then
// applied to the members.
type GroupSettings struct {
	Group
	Changes     uint64 // SetMembers, SetRoles, SetDescription and MustBeNew
	Add, Remove []string
}

// maxMembers limits the size of a group, which is stored in one row. It affects the results of appliers,
// so it cannot be a setting.
const maxMembers = 10_000

func applyGroupSet(tx *state.Tx, m AuthMeta, p GroupSettings) ([]byte, error) {
	if err := p.validate(tx); err != nil {
		return nil, err
	}

	g, exists, err := statetable.Read[Group](tx, Groups, []byte(p.Name))
	if err != nil {
		return nil, err
	}
	if exists && p.Changes&MustBeNew != 0 {
		return nil, errs.New(errs.AlreadyExists, "group: group %q already exists", p.Name).With(errs.Detail{Field: "group", Value: p.Name})
	}
	if !exists && len(p.Remove) > 0 {
		return nil, errs.New(errs.NotFound, "group: group %q not found; no members were removed", p.Name).
			With(errs.Detail{Field: "group", Value: p.Name})
	}

	p.applyTo(&g)
	if len(g.Members) > maxMembers {
		return nil, errs.Invalid("members", len(g.Members), "up to 10,000 members")
	}

	raiseRevision(tx, m)
	row := record.Encode(&g)
	tx.Put(Groups, []byte(g.Name), row)
	return row, nil
}

// validate checks the limits, and rejects unknown users and roles. That includes Remove, so that a
// mistyped name does not look like a successful revocation.
func (p *GroupSettings) validate(tx *state.Tx) error {
	if !ValidName(p.Name) {
		return errs.Invalid("group", p.Name, "1 to 1,024 bytes")
	}
	if len(p.Description) > maxDescription {
		return errs.Invalid("description", len(p.Description), "up to 256 bytes")
	}

	for _, name := range slices.Concat(p.Members, p.Add, p.Remove) {
		_, exists, err := getUser(tx, name)
		if err != nil {
			return err
		}
		if !exists {
			return errs.New(errs.NotFound, "members: user %q not found; write a service account as service/NAME", name).
				With(errs.Detail{Field: "members", Value: name})
		}
	}
	return checkRolesExist(tx, p.Roles)
}

func (p *GroupSettings) applyTo(g *Group) {
	g.Name = p.Name
	if p.Changes&SetMembers != 0 {
		g.Members = p.Members
	}
	if p.Changes&SetRoles != 0 {
		g.Roles = sortedSet(p.Roles)
	}
	if p.Changes&SetDescription != 0 {
		g.Description = p.Description
	}

	removed := sortedSet(p.Remove)
	g.Members = slices.DeleteFunc(sortedSet(g.Members, p.Add), func(name string) bool {
		_, found := slices.BinarySearch(removed, name)
		return found
	})
}

func applyGroupDelete(tx *state.Tx, m AuthMeta, p Name) ([]byte, error) {
	if _, ok := tx.Get(Groups, []byte(p.Name)); !ok {
		return nil, errs.New(errs.NotFound, "group: group %q not found", p.Name).With(errs.Detail{Field: "group", Value: p.Name})
	}

	raiseRevision(tx, m)
	tx.Delete(Groups, []byte(p.Name))
	return nil, nil
}

// removeFromGroups removes name from the member or role list of every group, so that a later user or role
// with the same name does not take its place.
func removeFromGroups(tx *state.Tx, name string, listOf func(g *Group) *[]string) error {
	var changed []*Group
	err := eachRow(tx, Groups, func(g *Group) error {
		list := listOf(g)
		if at, found := slices.BinarySearch(*list, name); found {
			*list = slices.Delete(*list, at, at+1)
			changed = append(changed, g)
		}
		return nil
	})
	if err != nil {
		return err
	}

	for _, g := range changed {
		tx.Put(Groups, []byte(g.Name), record.Encode(g))
	}
	return nil
}

// sortedSet returns the sorted union of the lists.
func sortedSet(lists ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}

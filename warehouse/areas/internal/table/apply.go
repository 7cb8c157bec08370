package table

import (
	"fmt"
	"slices"
	"strconv"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

func (h *Hooks) applyCreate(tx *state.Tx, cmd *command.Command, p Create) ([]byte, error) {
	if Exists(tx, p.Name) {
		return nil, errs.New(errs.AlreadyExists, "name: area %q already exists", p.Name).With(errs.Detail{Field: "name", Value: p.Name})
	}
	ancestors, err := parentLevels(tx, p.Parent)
	if err != nil {
		return nil, err
	}
	if len(ancestors) >= MaxDepth {
		return nil, tooDeepError(p.Parent, len(ancestors)+1)
	}

	a := Area{Name: p.Name, Parent: p.Parent, Description: p.Description, CreatedRevision: tx.Next(), Created: tx.Time()}
	h.notifyCreateOrDelete(tx, a.Name)
	return writeArea(tx, cmd, a, nil), h.notifyTreeChange(tx)
}

func (h *Hooks) applyUpdate(tx *state.Tx, cmd *command.Command, p Update) ([]byte, error) {
	old, err := getExisting(tx, p.Name, p.IfRevision)
	if err != nil {
		return nil, err
	}

	a := old
	if p.Description != nil {
		a.Description = *p.Description
	}
	if p.Parent != nil && *p.Parent != a.Parent {
		if err := checkMove(tx, p.Name, *p.Parent); err != nil {
			return nil, err
		}
		a.Parent = *p.Parent
	}
	if a == old {
		return record.Encode(&a), nil
	}
	row := writeArea(tx, cmd, a, &old)
	if a.Parent != old.Parent {
		return row, h.notifyTreeChange(tx)
	}
	return row, nil
}

func (h *Hooks) applyDelete(tx *state.Tx, cmd *command.Command, p Delete) ([]byte, error) {
	if p.Name == Root {
		return nil, errs.New(errs.Conflict, "name: area %q is the root and cannot be deleted", p.Name).
			With(errs.Detail{Field: "name", Value: p.Name})
	}
	a, err := getExisting(tx, p.Name, p.IfRevision)
	if err != nil {
		return nil, err
	}
	if childNames := children(tx, p.Name); len(childNames) > 0 {
		return nil, errs.New(errs.Conflict, "name: area %q has child areas, such as %q; delete or move them first", p.Name, childNames[0]).
			With(errs.Detail{Field: "name", Value: p.Name, Limit: "an area without children"})
	}
	for _, u := range h.checks {
		if u.uses(tx, p.Name) {
			return nil, errs.New(errs.Conflict, "name: area %q has %s; delete or move them first", p.Name, u.name).
				With(errs.Detail{Field: "name", Value: p.Name, Limit: "an area without " + u.name})
		}
	}

	stamp(tx, cmd, &a)
	tx.Delete(Areas, []byte(a.Name))
	tx.Delete(Children, childKey(a.Parent, a.Name))
	tx.Put(Meta, metaKey, record.Encode(&meta{revision: a.Revision}))
	tx.Emit(Topic, []byte(a.Name), Event{Area: a, Deleted: true})
	tx.Note(state.Note{Kind: "area", Name: []byte(a.Name), Action: state.Deleted})
	h.notifyCreateOrDelete(tx, a.Name)
	return record.Encode(&a), h.notifyTreeChange(tx)
}

// writeArea stores an area and its entry in Children, emits the event and the audit record, and returns
// the row. old is the previous state, or nil for a new area.
func writeArea(tx *state.Tx, cmd *command.Command, a Area, old *Area) []byte {
	stamp(tx, cmd, &a)
	row := record.Encode(&a)
	tx.Put(Areas, []byte(a.Name), row)
	if old != nil && old.Parent != a.Parent {
		tx.Delete(Children, childKey(old.Parent, a.Name))
	}
	if old == nil || old.Parent != a.Parent {
		tx.Put(Children, childKey(a.Parent, a.Name), nil)
	}
	tx.Put(Meta, metaKey, record.Encode(&meta{revision: a.Revision}))
	tx.Emit(Topic, []byte(a.Name), Event{Area: a})

	n := state.Note{Kind: "area", Name: []byte(a.Name), Action: state.SetAction(old != nil)}
	if old != nil && old.Parent != a.Parent {
		n.Action = "move"
		n.Detail = "from " + old.Parent + " to " + a.Parent
	}
	tx.Note(n)
	return row
}

// stamp records the revision, time and actor of cmd in a.
func stamp(tx *state.Tx, cmd *command.Command, a *Area) {
	a.Revision = tx.Next()
	a.Updated = tx.Time()
	a.Actor = cmd.Actor
}

// getExisting reads an area. It fails if the area does not exist, or if ifRevision is set and does not match.
func getExisting(tx *state.Tx, name string, ifRevision *uint64) (Area, error) {
	a, ok, err := Get(tx, name)
	if err != nil {
		return a, err
	}
	if !ok {
		return a, NotFound("name", name)
	}
	if ifRevision != nil && *ifRevision != a.Revision {
		return a, errs.New(errs.RevisionMismatch, "if_revision: area %q is at revision %d, not %d", name, a.Revision, *ifRevision).
			With(errs.Detail{Field: "if_revision", Value: strconv.FormatUint(*ifRevision, 10), Limit: strconv.FormatUint(a.Revision, 10)})
	}
	return a, nil
}

// parentLevels returns parent and its ancestors. It fails if parent does not exist.
func parentLevels(tx *state.Tx, parent string) ([]string, error) {
	levels, err := Levels(tx, parent)
	if err == nil && levels == nil {
		err = NotFound("parent", parent)
	}
	return levels, err
}

// checkMove rejects a move of the root, and a move that would create a cycle or exceed MaxDepth.
func checkMove(tx *state.Tx, name, parent string) error {
	if name == Root {
		return errs.New(errs.Conflict, "parent: area %q is the root and cannot be moved", name).With(errs.Detail{Field: "parent", Value: parent})
	}
	ancestors, err := parentLevels(tx, parent)
	if err != nil {
		return err
	}

	detail := errs.Detail{Field: "parent", Value: parent, Limit: "an area that is not a descendant of " + name}
	if parent == name {
		return errs.New(errs.Conflict, "parent: area %q cannot be its own parent", name).With(detail)
	}
	if slices.Contains(ancestors, name) {
		return errs.New(errs.Conflict, "parent: %q is a descendant of %q, so the move would create a cycle", parent, name).With(detail)
	}
	if depth := len(ancestors) + height(tx, name, MaxDepth); depth > MaxDepth {
		return tooDeepError(parent, depth)
	}
	return nil
}

func tooDeepError(parent string, depth int) error {
	return errs.New(errs.InvalidArgument, "parent: under %q the tree would be %d levels deep; the maximum is %d", parent, depth, MaxDepth).
		With(errs.Detail{Field: "parent", Value: parent, Limit: fmt.Sprintf("at most %d levels", MaxDepth)})
}

package naming

import (
	"cmp"
	"context"

	"nekoq/naming/api"
	"nekoq/naming/internal/table"
	"nekoq/services/memory"
	"nekoq/services/replica"
)

// Group names persistent instances that change together, such as the services of one machine. It
// consists of the head instance that it names, and of all instances in the area whose ID ends with "@"
// and the ID of the head. Service is in lower case.
type Group struct{ Area, Service, ID string }

// GroupChange is an atomic change to the instances of a group.
type GroupChange struct {
	Group      Group
	Revision   uint64 // as returned by ReadGroup
	Register   []api.Registration
	Deregister []api.DeregisterRequest
}

// ReadGroup returns the instances of a group as they were registered, and its revision, which is 0 if
// it has no head. The read is linearizable. It checks no permissions.
func (s *Service) ReadGroup(ctx context.Context, g Group) (list []api.Instance, revision uint64, err error) {
	view, _, err := s.deps.Replica.View(ctx, replica.Linearizable)
	if err != nil {
		return nil, 0, err
	}
	view.Release()

	d := s.catalog.directory()
	if head := d.Instance(g.Area, g.Service, g.ID); head != nil {
		list, revision = append(list, apiInstance(g.Area, head)), head.Revision
	}
	d.Members(g.Area, g.ID, func(x *table.Instance) { list = append(list, apiInstance(g.Area, x)) })
	return list, revision, nil
}

// ChangeGroup applies a change, or fails with errs.RevisionMismatch if the group has changed since it
// was read. It checks no permissions.
func (s *Service) ChangeGroup(ctx context.Context, c *GroupChange) error {
	p := &table.ChangeGroup{Head: table.Name(c.Group), Revision: c.Revision}
	for _, x := range c.Deregister {
		p.Deregister = append(p.Deregister, table.Name{Area: cmp.Or(x.Area, rootArea), Service: x.Service, ID: x.ID})
	}

	change := instanceChange{deregister: p.Deregister}
	n := normalizer{s: s, cfg: s.cfg.Load(), caller: callerIP(ctx, "")}
	for i := range c.Register {
		x, err := n.normalize("", &c.Register[i])
		if err != nil {
			return err
		}
		change.register = append(change.register, x)
		p.Register = append(p.Register, table.RegisterOne{Area: x.Area, Instance: storedInstance(x.Service, x.Spec)})
	}
	if len(p.Register) > 0 {
		if err := memory.CheckHeap(); err != nil {
			return err
		}
	}

	release, err := s.instanceLimit.admit(change)
	if err != nil {
		return err
	}
	defer release()

	_, err = submit[table.Changed](ctx, s, table.KindChangeGroup, p)
	return err
}

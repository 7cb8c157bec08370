package consul

import (
	"context"
	"slices"
	"strings"

	"nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/replica"
)

// changeSet collects the changes of instances that one request makes. Instances live in memory, where no
// transaction spans them, so all changes are prepared and authorised before the first is made.
type changeSet struct {
	s       *Door
	r       *request
	needs   []auth.Demand
	changes []func() error
}

func (s *Door) newChangeSet(r *request) *changeSet { return &changeSet{s: s, r: r} }

// put registers a draft. It stays until it is deregistered, or a check removes it.
func (cs *changeSet) put(d *draft) {
	// With one order, registering the same again changes nothing.
	slices.SortFunc(d.spec.Checks, func(a, b api.Check) int { return strings.Compare(a.Name, b.Name) })
	d.spec.Data = d.own.encode()
	q := &api.RegisterRequest{
		Client: cs.r.agent.client(d.own.ID), Instances: []api.Registration{d.spec}, Times: api.Times{Forever: true}, Caller: cs.r.agent.host, KeptChecks: d.kept,
	}

	cs.needs = append(cs.needs, api.Register.Needs(q)...)
	cs.changes = append(cs.changes, func() error {
		_, err := cs.s.calls.register(cs.r.Context(), q)
		return err
	})
}

// amend registers an instance again after a change.
func (cs *changeSet) amend(in *api.Instance, change func(d *draft)) error {
	d, err := draftOf(in)
	if err != nil {
		return err
	}
	change(d)
	cs.put(d)
	return nil
}

// deregister removes what the caller's agent has under an id, except in the service named keep.
func (cs *changeSet) deregister(id, keep string) {
	for _, ref := range cs.s.refs(cs.r, id) {
		if strings.EqualFold(ref.Service, keep) {
			continue
		}
		q := &api.DeregisterRequest{Service: ref.Service, Area: ref.Area, ID: ref.ID}
		cs.needs = append(cs.needs, api.Deregister.Needs(q)...)
		cs.changes = append(cs.changes, func() error {
			_, err := cs.s.calls.deregister(cs.r.Context(), q)
			return err
		})
	}
}

// apply makes the changes in order.
func (cs *changeSet) apply() error {
	if err := cs.s.require(cs.r.Context(), cs.needs); err != nil {
		return err
	}
	for i, change := range cs.changes {
		if err := change(); err != nil && i > 0 {
			return replica.Partial(err, "%d of %d instances were changed", i, len(cs.changes))
		} else if err != nil {
			return err
		}
	}
	return nil
}

// require checks the permissions of later operations in advance.
func (s *Door) require(ctx context.Context, needs []auth.Demand) error {
	if auth.AllowsAll(s.deps.Auth) {
		return nil
	}
	return auth.Ask(ctx, s.deps.Auth, needs)
}

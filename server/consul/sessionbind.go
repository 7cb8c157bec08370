package consul

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"nekoq/internal/sleep"
	"nekoq/naming"
	"nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	keys "nekoq/warehouse/api"
)

// isSerfHealth reports whether id names the check of an agent's liveness. There are no agents, so it never fails,
// unless somebody has registered it for an external node.
func isSerfHealth(id string) bool { return strings.EqualFold(id, serfHealth.CheckID) }

func (r *request) may(demands ...auth.Demand) bool {
	authorizer := r.listener.deps.Auth
	return auth.AllowsAll(authorizer) || auth.May(r.Context(), authorizer, demands)
}

// bindChecks returns the bindings of a new session. It fails if one of its checks is missing or critical.
func (r *request) bindChecks(sess *session) ([]*binding, error) {
	ctx, s := r.Context(), r.listener
	ids := sess.CheckIDs()
	if !slices.ContainsFunc(ids, func(id string) bool { return !isSerfHealth(id) }) {
		mayBeExternal := len(ids) > 0 && sess.Node != r.agent.name && s.deps.Sessions.isEnabled(ctx)
		if !mayBeExternal {
			return nil, nil
		}
	}

	if err := auth.Require(ctx, s.deps.Auth, keys.GrantLease.Needs(&keys.GrantRequest{})); err != nil {
		return nil, err
	}
	if err := s.deps.Sessions.checkEnabled(); err != nil {
		return nil, err
	}
	node, err := r.readNodeChecks(sess.Node)
	if err != nil {
		return nil, err
	}

	var bindings []*binding
	for _, id := range ids {
		c, found := node.find(id)
		if !found && isSerfHealth(id) {
			continue
		}
		if !found {
			return nil, r.missingCheck(sess.Node, id, node)
		}
		if c.critical {
			return nil, errs.New(errs.Unavailable, "Check '%s' is in critical state", id)
		}

		if !slices.ContainsFunc(bindings, func(b *binding) bool { return b.Check == c.id }) {
			bindings = append(bindings, c.bind(sess))
		}
	}

	// Creation indexes count milliseconds, and a check that is registered again must get another one.
	now := indexAt(s.clock.Now())
	if slices.ContainsFunc(bindings, func(b *binding) bool { return b.Created == now }) {
		sleep.On(ctx, s.clock, time.Millisecond)
	}
	return bindings, nil
}

// missingCheck returns the error in Consul's words, and puts the explanation into reasonHeader.
func (r *request) missingCheck(name, id string, node *nodeChecks) error {
	setReason(r.w, errs.New(errs.NotFound,
		"node %.255q has no check %q in a service that you may read; register it first, or name another node in Node", name, id))

	if !node.exists && name != r.agent.name {
		return errs.New(errs.Unavailable, "Missing node registration")
	}
	return errs.New(errs.Unavailable, "Missing check '%s' registration", id)
}

// nodeChecks holds the checks of a catalog node that a caller may read.
type nodeChecks struct {
	exists bool
	list   []ownedCheck
}

// ownedCheck is a check with its instance.
type ownedCheck struct {
	checkState
	instance naming.InstanceKey
	version  uint64
}

func (c *ownedCheck) bind(sess *session) *binding {
	return &binding{
		Session: sess.ID, Node: sess.Node, Check: c.id,
		Area: c.instance.Area, Service: c.instance.Service, Instance: c.instance.ID,
		Version: c.version, Created: c.created, LastFailure: c.lastFailure,
	}
}

// find ignores case as Consul does, but prefers an exact match, because an agent's checks may differ only in case.
func (n *nodeChecks) find(id string) (c ownedCheck, found bool) {
	at := slices.IndexFunc(n.list, func(c ownedCheck) bool { return c.id == id })
	if at < 0 {
		at = slices.IndexFunc(n.list, func(c ownedCheck) bool { return strings.EqualFold(c.id, id) })
	}
	if at < 0 {
		return ownedCheck{}, false
	}
	return n.list[at], true
}

// readNodeChecks returns the checks of the agent and of the external node with the given name. It leaves out the
// services that the caller may not read, so that the result reveals nothing about them.
func (r *request) readNodeChecks(name string) (*nodeChecks, error) {
	s := r.listener
	ctx, cancel := context.WithTimeout(r.Context(), s.cfg.RequestTimeout)
	defer cancel()

	discovery := s.deps.Sessions.deps.Discovery
	if err := discovery.Ready(ctx); err != nil {
		return nil, err
	}
	area := cmp.Or(r.area, defaultArea)
	external, _, err := discovery.ReadGroup(ctx, naming.Group{Area: area, Service: nodeService, ID: strings.ToLower(name)})
	if err != nil {
		return nil, err
	}

	var visible []naming.InstanceKey
	addIfReadable := func(service, id string) {
		if r.may(api.Query.Needs(queryFor(&api.RegisteredInstance{Area: area, Service: service}))...) {
			visible = append(visible, naming.KeyOf(area, service, id))
		}
	}
	for i := range external {
		addIfReadable(external[i].Service, external[i].ID)
	}
	head := naming.KeyOf(area, nodeService, strings.ToLower(name))
	if len(visible) > 0 && visible[0] != head {
		visible = slices.Insert(visible, 0, head) // each service shows the checks of its node
	}
	for _, ref := range s.deps.Clients(agent{name: name}.clientID(""), false /* exact */) {
		if ref.Area == area && !strings.Contains(name, "/") {
			addIfReadable(ref.Service, ref.ID)
		}
	}

	node := &nodeChecks{exists: len(visible) > 0}
	for _, key := range visible {
		state := stateOf(discovery.Observe(key))
		for _, c := range state.checks {
			node.list = append(node.list, ownedCheck{checkState: c, instance: key, version: state.version})
		}
	}
	return node, nil
}

// endFailedSessions ends the sessions that the request's change of a check, or of any check of its node if that
// is "", has invalidated. As with Consul, the client then finds them ended when it gets its response.
func (r *request) endFailedSessions(check string) {
	if s := r.listener; s.deps.Sessions != nil && s.knowsLeader() {
		s.deps.Sessions.endFailedNow(bindingPrefix(r.area, r.agent.name, check))
	}
}

package access

import (
	"context"
	"sync/atomic"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/errs"
)

// isInternal reports whether a listener name marks the cluster's own requests, which need no permissions.
func isInternal(listener string) bool { return listener == "internal" || listener == "peer" }

// IsOff implements auth.Policy.
func (s *Service) IsOff() bool {
	d := s.store.directory()
	return d != nil && !d.Enabled && !s.authorizer.isAuthRequired()
}

// guardOff is allocated once and shared by the writes made while authentication is disabled.
var guardOff = accesstable.GuardOff()

// Guard implements auth.Policy. A write that was allowed while authentication was disabled must not be
// applied after it is enabled. No guard is used before the first user is created, because authentication
// cannot be enabled without one.
func (s *Service) Guard() *command.Guard {
	d := s.store.directory()
	switch {
	case d == nil || (!d.Enabled && d.Revision == accesstable.FirstRevision):
		return nil
	case !d.Enabled:
		return guardOff
	}
	return d.Guard()
}

// Version implements auth.Policy.
func (s *Service) Version() any { return s.store.directory() }

// Outdated implements auth.Policy.
func (s *Service) Outdated(err error) bool { return accesstable.Changed(err) }

// Allow implements auth.Authorizer. Before it denies an authenticated caller, it checks again after a
// linearizable read, because this node may be behind.
func (s *Service) Allow(ctx context.Context, p auth.Principal, a auth.Action, r auth.Resource) error {
	d := s.store.directory()
	switch {
	case isInternal(p.Door):
		return nil
	case d == nil:
		return errs.New(errs.Unavailable, "the node is starting")
	case !d.Enabled:
		return s.authorizer.authorizeWhileDisabled(p)
	}

	err := s.authorizer.authorize(d, &p, a, r)
	if err != nil && p.Name != auth.Anonymous && p.Name != "" && !auth.IsUnconfirmed(ctx) {
		// If the read fails, as it does without a quorum, the local decision stands.
		if newest, e := s.store.linearizableDirectory(ctx); e == nil && newest != d {
			err = s.authorizer.authorize(newest, &p, a, r)
		}
	}
	if err == nil {
		p.Granted.Add(a, r)
	}
	return err
}

// Restriction implements auth.Restricter. A token that this node does not know counts as restricted.
func (s *Service) Restriction(p auth.Principal) string {
	d := s.store.directory()
	if p.Shown.Token == "" || d == nil {
		return p.Shown.Token
	}
	if perms, err := s.authorizer.permissionsOf(d, &p); err == nil && (perms.Token == nil || len(perms.Token.Rules) == 0) {
		return ""
	}
	return p.Shown.Token
}

// See implements auth.Policy. The local directory suffices, because it is at least as new as the one that
// denied the request.
func (s *Service) See(p auth.Principal, demand auth.Demand) []auth.Names {
	d := s.store.directory()
	if d == nil || !d.Enabled {
		return nil
	}
	perms, err := s.authorizer.permissionsOf(d, &p)
	if err != nil || s.policyAge.check(demand.Resource.Service) != nil {
		return nil
	}
	q := s.authorizer.buildQuestion(perms, &p, demand.Action, demand.Resource)
	return policy.Back(demand.Resource, perms.Within(&q))
}

// authorizer decides what an identified caller may do, according to the directory that it is given.
type authorizer struct {
	sessionKey *sessionKey
	policyAge  *policyAge
	clock      clock.Clock

	required            bool        // auth.required
	rejectWhileDisabled atomic.Bool // see Insist

	// The Use methods of Service set these fields, and requests read them without a lock.
	areas           func() Areas     // if nil, areas do not inherit rules
	hosts           Hosts            // nil if the hosts service is disabled
	parentResolvers []parentResolver // so few that a scan per request beats a map
	resourceMappers map[string]func(auth.Resource) auth.Resource
}

// currentAreas returns this node's area tree, or nil if areas do not inherit rules.
func (az *authorizer) currentAreas() Areas {
	if az.areas == nil {
		return nil
	}
	return az.areas()
}

// authorizeWhileDisabled decides a request while authentication is disabled. It rejects all clients after
// Insist, and remote clients if auth.required is set.
func (az *authorizer) authorizeWhileDisabled(p auth.Principal) error {
	if az.rejectWhileDisabled.Load() {
		return errAuthNotLoaded()
	}
	if !az.required || p.Addr == "" || policy.AddressOf(p.Addr).IsLoopback() {
		return nil
	}
	return errs.New(errs.Unauthenticated,
		"authentication is disabled, so auth.required allows only clients on the server's own machine; run `nekoq auth enable` there")
}

// BesideEtcd returns the authorizer for the etcd listener. That listener checks users and roles itself,
// so the authorizer only enforces auth.required and Insist.
func (s *Service) BesideEtcd() auth.Authorizer {
	if !s.authorizer.isAuthRequired() {
		return auth.AllowAll{}
	}
	return etcdAuthorizer{store: s.store, authorizer: s.authorizer}
}

type etcdAuthorizer struct {
	store      *store
	authorizer *authorizer
}

// IsOff reports whether Allow has nothing to check, because the listener authenticates its clients.
func (a etcdAuthorizer) IsOff() bool {
	d := a.store.directory()
	return d != nil && d.Enabled
}

func (a etcdAuthorizer) Allow(_ context.Context, p auth.Principal, _ auth.Action, _ auth.Resource) error {
	if a.IsOff() {
		return nil
	}
	return a.authorizer.authorizeWhileDisabled(p)
}

// UseDoorNames registers a function that maps a listener's own resources to those that rules name. It
// must be called before any listener opens, because requests read the mappings without a lock.
func (s *Service) UseDoorNames(listener string, mapResource func(auth.Resource) auth.Resource) {
	s.authorizer.resourceMappers[listener] = mapResource
}

// buildQuestion translates an action on a resource into the terms of rules, applying the mappings of
// UseDoorNames and UseOwner.
func (az *authorizer) buildQuestion(perms *accesstable.Rights, p *auth.Principal, a auth.Action, r auth.Resource) accesstable.Question {
	if mapResource := az.resourceMappers[p.Door]; mapResource != nil {
		r = mapResource(r)
	}
	for _, resolver := range az.parentResolvers {
		if resolver.kind != r.Kind || resolver.service != r.Service || r.Name == "" {
			continue
		}
		if parent, known := resolver.resolve(r.Name); known {
			r = parent
		}
	}

	q := accesstable.Question{Action: a, Door: p.Door, Publishes: r.Kind == "queue_input"}
	if perms.HasConditions() {
		q.From = policy.AddressOf(p.Addr)
	}
	q.Kind, q.Names = policy.OfDemand(auth.Demand{Action: a, Resource: r})
	if az.areas != nil && policy.HasAreas(q.Kind) {
		q.Areas = az.areas()
		if p.Areas != nil {
			q.Areas = p.Areas
		}
	}
	return q
}

const foreignQueueHint = "another user owns it, so that needs admin on all queues"

// authorize checks one permission against d. The error of a denial names the deciding rule.
func (az *authorizer) authorize(d *accesstable.Directory, p *auth.Principal, a auth.Action, r auth.Resource) error {
	if !d.Enabled {
		return az.authorizeWhileDisabled(*p)
	}
	if az.isHost(p) {
		return az.hosts.AllowHost(*p, a, r)
	}
	perms, err := az.permissionsOf(d, p)
	if err != nil {
		return err
	}
	if err := az.policyAge.check(r.Service); err != nil {
		return err
	}

	if r == auth.LoggedIn().Resource {
		return requireLogin(perms, p)
	}

	isOneKey := r.Service == "warehouse" && r.Kind == "kv" && r.Name != "" && r.End == ""
	if isOneKey && az.resourceMappers[p.Door] == nil && perms.AlwaysAllowsKey(a, r.Name) {
		return nil
	}
	q := az.buildQuestion(perms, p, a, r)
	if perms.Allows(&q) {
		return nil
	}

	rule := perms.Deciding(&q)
	if rule == nil && r.Service == "system" && r.Kind == "session" && p.Name != auth.Anonymous {
		return nil // the Go SDK needs a retry session for any write
	}
	if r.Service == "mq" && (r.Kind == "default_exchange" || r.Kind == "private_queue") && (rule == nil || !rule.Deny) {
		return nil // the AMQP listener demands another permission with it, so only a deny rule matters
	}

	reason := "no rule allows it"
	if rule != nil && rule.Deny {
		reason = "denied by " + rule.Text
	} else if perms.LacksOnlyOwnership(&q) {
		reason = foreignQueueHint
	} else if rule != nil {
		reason = rule.Text + " covers only part of it"
	}

	// Browsers and many other HTTP clients send credentials only after a 401.
	code := errs.Forbidden
	if p.Name == auth.Anonymous && p.Door == "http" {
		code, reason = errs.Unauthenticated, reason+"; log in, or send a token"
	}
	return errs.New(code, "%s may not %s %s/%s: %s", deniedSubject(p, perms, &q), a, q.Kind, q.Names, reason)
}

// requireLogin checks auth.LoggedIn. A rule for anonymous DNS lookups does not open other listeners.
func requireLogin(perms *accesstable.Rights, p *auth.Principal) error {
	if (p.Name != "" && p.Name != auth.Anonymous) || perms.AllowsAnything(p.Door, policy.AddressOf(p.Addr)) {
		return nil
	}
	return errs.New(errs.Unauthenticated, "authentication is required: log in, or send a token")
}

// DenyRuleOn returns a deny rule of the caller that names an area, and so applies to the areas below
// it. It returns "" if there is none.
func (s *Service) DenyRuleOn(p auth.Principal, area string) string {
	d := s.store.directory()
	if d == nil || !d.Enabled || isInternal(p.Door) {
		return ""
	}
	perms, err := s.authorizer.permissionsOf(d, &p)
	if err != nil {
		return "" // the caller has no permissions at all
	}
	return perms.DenyRuleOn(area)
}

// deniedSubject returns the subject of a denial message: the API token if its own rules denied q, and
// otherwise the user.
func deniedSubject(p *auth.Principal, perms *accesstable.Rights, q *accesstable.Question) string {
	if !perms.TokenRefuses(q) {
		return p.Name
	}
	token := perms.Token.ID
	if perms.Token.Name != "" {
		token += " (" + perms.Token.Name + ")"
	}
	return "the token " + token + " of " + p.Name
}

// servesWithoutLeader reports whether a service responds from the node's memory even while the node is
// cut off from the cluster.
func servesWithoutLeader(service string) bool {
	return service == "naming" || service == "numgen" || service == "mq"
}

// policyAge tracks for how long this node may have missed changes of users and roles.
type policyAge struct {
	store             *store
	clock             clock.Clock
	limit             time.Duration // auth.max_policy_age; 0 for none
	isBehind          func() bool   // see UseLag
	lastLeaderContact atomic.Int64  // Unix nanoseconds
}

func (a *policyAge) reset() { a.lastLeaderContact.Store(a.clock.Now().UnixNano()) }

// check rejects requests to a service that servesWithoutLeader once this node has had no leader for
// auth.max_policy_age. Otherwise a revoked permission would stay usable here indefinitely. Other services
// need no check: their data comes from the Raft log, and so is no newer than the rules.
func (a *policyAge) check(service string) error {
	if a.limit == 0 || !servesWithoutLeader(service) {
		return nil
	}
	age := time.Duration(a.clock.Now().UnixNano() - a.lastLeaderContact.Load()).Abs()
	if age <= a.limit || a.recordLeaderContact() { // the clock may have stepped since the last record
		return nil
	}
	return errs.New(errs.NoLeader,
		"this node has had no contact with a leader for %s, so its permissions may be out of date (auth.max_policy_age = %s); try another node",
		age.Round(time.Second), a.limit)
}

// permissionsOf revalidates the caller's credential and address against d, and returns the caller's permissions.
func (az *authorizer) permissionsOf(d *accesstable.Directory, p *auth.Principal) (*accesstable.Rights, error) {
	if az.isHost(p) {
		return nil, errs.New(errs.Forbidden, "%s is a host, and this operation is for users", p.Name)
	}

	now := az.clock.Now()
	if p.Name == "" || p.Name == auth.Anonymous {
		// A user named "anonymous" defines the permissions of unauthenticated clients, such as DNS lookups.
		if perms, ok := d.Who(auth.Anonymous, "" /* token */, now); ok && perms.MayComeFrom(p.Addr) {
			return perms, nil
		}
		if p.Shown.Unasked && d.Enabled {
			return nil, errs.New(errs.Unavailable, "authentication was enabled; reconnect")
		}
		return nil, errs.New(errs.Unauthenticated, "authentication is required: log in, or send a token as Authorization: Bearer TOKEN")
	}

	perms, ok := d.Again(p.Name, p.Shown, now)
	ok = ok && (p.Shown.SessionKey == 0 || p.Shown.SessionKey == credentials.SessionKeyID(az.sessionKey.get(d)))
	switch {
	case ok && perms.MayComeFrom(p.Addr):
		return perms, nil
	case ok:
		return nil, addressNotAllowed(p.Name, p.Addr)
	case perms != nil && !perms.Disabled && p.Shown.Token == "":
		return nil, errs.New(errs.Unauthenticated, "the session of %s has ended; log in again", p.Name)
	}
	return nil, errs.New(errs.Unauthenticated, "%s is disabled or deleted, or its token was revoked or has expired", p.Name)
}

func addressNotAllowed(user, addr string) error {
	return errs.New(errs.Unauthenticated, "%s is not allowed to connect from %s", user, addr)
}

package access

import (
	"sync/atomic"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

// authorizer decides what an identified caller may do, according to the directory that it is given.
type authorizer struct {
	sessionKey *sessionKey
	policyAge  *policyAge
	clock      clock.Clock

	required            bool        // auth.required
	rejectWhileDisabled atomic.Bool // see Insist

	// The Use methods of Service set these fields, and requests read them without a lock.
	areas           func() Areas         // if nil, areas do not inherit rules
	topics          func() auth.TopicMap // if nil, there are no topics
	hosts           Hosts                // nil if the hosts service is disabled
	parentResolvers []parentResolver     // so few that a scan per request beats a map
	resourceMappers map[string]func(auth.Resource) auth.Resource
}

// parentResolver is a function registered with UseOwner.
type parentResolver struct {
	service, kind string
	resolve       func(name string) (auth.Resource, bool)
}

// currentAreas returns this node's area tree, or nil if areas do not inherit rules.
func (az *authorizer) currentAreas() Areas {
	if az.areas == nil {
		return nil
	}
	return az.areas()
}

func (az *authorizer) isHost(p *auth.Principal) bool {
	return p.Shown.By != "" && az.hosts != nil && az.hosts.IsHost(*p)
}

// isAuthRequired reports whether some clients are rejected even while authentication is disabled.
func (az *authorizer) isAuthRequired() bool { return az.required || az.rejectWhileDisabled.Load() }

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
	if r.IsMQTT() {
		return az.authorizeMQTT(perms, p, a, r)
	}

	isOneKey := r.Service == "warehouse" && r.Kind == "kv" && r.Name != "" && r.End == ""
	if isOneKey && az.resourceMappers[p.Door] == nil && perms.AlwaysAllowsKey(a, r.Name) {
		return nil
	}
	q := az.buildQuestion(perms, p, a, r)
	if r.Service == "mq" && (r.Kind == "queue_contents" || r.Kind == "topic_alternate") {
		return requireRabbitRead(perms, p, &q)
	}
	if perms.Allows(&q) {
		return nil
	}

	rule := perms.Deciding(&q)
	if r.Service == "system" && r.Kind == "session" && mayOpenSession(perms, p, rule) {
		return nil
	}
	isDenied := rule != nil && rule.Deny
	isAllowedByDefault := r.Service == "mq" && (r.Kind == "default_exchange" || r.Kind == "private_queue")
	if isAllowedByDefault && !isDenied {
		return nil // the AMQP listener demands another permission with it, so only a deny rule matters
	}

	reason := "no rule allows it"
	if isDenied {
		reason = "denied by " + rule.Text
	} else if perms.LacksOnlyOwnership(&q) {
		reason = foreignQueueHint
	} else if rule != nil {
		reason = rule.Text + " covers only part of it"
	}

	// Browsers and many other HTTP clients send credentials only after a 401.
	code := errs.Forbidden
	if p.Name == auth.Anonymous && p.Door == "http" {
		code = errs.Unauthenticated
		reason += "; log in, or send a token"
	}
	return errs.New(code, "%s may not %s %s/%s: %s", deniedSubject(p, perms, &q), a, q.Kind, q.Names, reason)
}

// mayOpenSession reports whether a caller gets a client session although no rule allows it. The SDKs need one for any
// write, so whoever may write keeps it, even under a rule that denies all of the system.
func mayOpenSession(perms *accesstable.Rights, p *auth.Principal, deciding *policy.Rule) bool {
	if deciding == nil && p.Name != auth.Anonymous {
		return true
	}
	return perms.AllowsAnyChange(p.Door, policy.AddressOf(p.Addr))
}

// requireRabbitRead checks a demand that comes with the same one on the queue or topic itself, and adds only
// RabbitMQ's condition to it.
func requireRabbitRead(perms *accesstable.Rights, p *auth.Principal, q *accesstable.Question) error {
	if perms.LacksRabbitRead(q) {
		return errs.New(errs.Forbidden, "%s may not read %s/%s, which RabbitMQ's permissions need for this; extend the pattern read", p.Name, q.Kind, q.Names)
	}
	return nil
}

const foreignQueueHint = "another user owns it, so that needs admin on all queues"

// deniedSubject returns the subject of a denial message: the API token if its own rules denied q, and
// otherwise the user.
func deniedSubject(p *auth.Principal, perms *accesstable.Rights, q *accesstable.Question) string {
	if !perms.TokenRefuses(q) {
		return p.Name
	}
	return describeToken(perms)
}

func describeToken(perms *accesstable.Rights) string {
	token := perms.Token.ID
	if perms.Token.Name != "" {
		token += " (" + perms.Token.Name + ")"
	}
	return "the token " + token + " of " + perms.Name
}

// requireLogin checks auth.LoggedIn. A rule for anonymous DNS lookups does not open other listeners.
func requireLogin(perms *accesstable.Rights, p *auth.Principal) error {
	if (p.Name != "" && p.Name != auth.Anonymous) || perms.AllowsAnything(p.Door, policy.AddressOf(p.Addr)) {
		return nil
	}
	return errs.New(errs.Unauthenticated, "authentication is required: log in, or send a token")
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
	if r.Kind == "queue_delayed" {
		q.Action = policy.Cancel
	}
	if perms.HasConditions() {
		q.From = policy.AddressOf(p.Addr)
	}
	q.Kind, q.Names = policy.OfDemand(auth.Demand{Action: a, Resource: r})
	q.Topics = az.topicsFor(perms, q.Kind)
	if az.areas != nil && policy.HasAreas(q.Kind) {
		q.Areas = az.areas()
		if p.Areas != nil {
			q.Areas = p.Areas
		}
	}
	return q
}

// permissionsOf revalidates the caller's credential and address against d, and returns the caller's permissions.
func (az *authorizer) permissionsOf(d *accesstable.Directory, p *auth.Principal) (*accesstable.Rights, error) {
	return az.permissionsAt(d, p, az.clock.Now())
}

// permissionsAt is permissionsOf at a given time.
func (az *authorizer) permissionsAt(d *accesstable.Directory, p *auth.Principal, now time.Time) (*accesstable.Rights, error) {
	if az.isHost(p) {
		return nil, errs.New(errs.Forbidden, "%s is a host, and this operation is for users", p.Name)
	}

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

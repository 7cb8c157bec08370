package clientauth

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/sleep"
	"nekoq/mq/broker/internal/grant"
	"nekoq/services/auth"
)

// The policy's version is checked every policyPollInterval. Clients are reauthorized when it has changed,
// and at least every reauthorizeInterval, because tokens expire. If the authorizer has no versions, they
// are reauthorized at every poll.
const (
	policyPollInterval  = 400 * time.Millisecond
	reauthorizeInterval = 10 * time.Second
)

// WatchPermissions keeps the permissions of connected clients up to date until the broker drains.
func (a *Control) WatchPermissions() {
	var lastCheck time.Time
	for sleep.UntilTick(a.ctx, a.deps.Clock, policyPollInterval) {
		a.CatchUp()
		if now := a.deps.Clock.Now(); a.policy == nil || now.Sub(lastCheck) >= reauthorizeInterval {
			lastCheck = now
			a.ReauthorizeAll()
		}
	}
}

// CatchUp returns when the grants reflect the present policy. It precedes the input and output of clients,
// and other listeners' messages, so that a queue group does not choose a member that has lost its permission.
func (a *Control) CatchUp() {
	a.recoverFromStall()
	if a.PolicyVersion() == a.caughtUp.Load() {
		return
	}

	a.catchingUp.Lock()
	defer a.catchingUp.Unlock()
	if version := a.PolicyVersion(); version != a.caughtUp.Load() {
		a.ReauthorizeAll()
		a.caughtUp.Store(version)
	}
}

// ReauthorizeAll recomputes the permissions of all connected clients.
func (a *Control) ReauthorizeAll() { a.reauthorize(func(*clientState) bool { return true }) }

// ReauthorizeCaller recomputes the permissions of the client in ctx, so that it can immediately use a
// stream or consumer that it has created.
func (a *Control) ReauthorizeCaller(ctx context.Context) {
	addr := auth.FromContext(ctx).Addr
	a.reauthorize(func(client *clientState) bool { return client.principal.Addr == addr })
}

// ReauthorizeAffected reauthorizes the clients whose subjects can depend on the given topics and queues.
func (a *Control) ReauthorizeAffected(topics, queues []string) {
	hasAccess := map[identity]bool{}
	a.reauthorize(func(client *clientState) bool {
		switch g := client.grant; {
		case g == nil || g.Publish == nil:
			return false // no subjects are listed
		case g.AllowsByDefault():
			return true
		}

		key := client.identity()
		if _, cached := hasAccess[key]; !cached {
			hasAccess[key] = a.mayUseAny(a.ctx, client.principal, topics, queues)
		}
		return hasAccess[key]
	})
}

// mayUseAny reports whether one of the topics or queues adds to the subjects that a client is allowed.
func (a *Control) mayUseAny(ctx context.Context, p auth.Principal, topics, queues []string) bool {
	ctx = auth.Unconfirmed(auth.NewContext(ctx, p))
	may := func(kind, name string, actions ...auth.Action) bool {
		return slices.ContainsFunc(actions, func(action auth.Action) bool {
			return a.deps.Auth.Allow(ctx, p, action, grant.ResourceOf(kind, name)) == nil
		})
	}
	return slices.ContainsFunc(topics, func(name string) bool { return may("topic", name, auth.Read, auth.Write, auth.Admin) }) ||
		slices.ContainsFunc(queues, func(name string) bool { return may("queue", name, auth.Read) })
}

// reauthorize recomputes the permissions of the selected clients. It disconnects clients whose
// permissions cannot be replaced in place.
func (a *Control) reauthorize(selected func(*clientState) bool) {
	srv := a.deps.Running.CurrentServer()
	if srv == nil || a.allowAll {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()

	// Clients with the same credential and host have the same permissions, so compute them once.
	grants := map[identity]*grant.Grant{}
	version := a.PolicyVersion()
	for id, client := range a.clients {
		if !selected(client) {
			continue
		}
		if srv.GetClient(id) == nil {
			client.stopWatching()
			delete(a.clients, id)
			continue
		}

		key := client.identity()
		next, cached := grants[key]
		if !cached && a.IsEnforced() {
			next = a.deps.Grants.Issue(auth.Unconfirmed(a.ctx), client.principal)
			grants[key] = next
		}
		prev := client.grant
		samePolicy := client.policyVersion != nil && client.policyVersion == a.PolicyVersion()
		client.policyVersion = version
		if reflect.DeepEqual(next, prev) {
			continue
		}

		// Under an unchanged policy, a client loses only the subjects of deleted or unbound topics and
		// queues. It stays connected unless it subscribes to one of them.
		if extends := next.Extends(prev); extends || (samePolicy && next.CanReplace(prev)) {
			client.grant = next
			if f := client.origin.Filter; f != nil {
				f.ReplaceGrant(next, client.applier())
				if !slices.Equal(prev.Unreadable, next.Unreadable) { // a push consumer's client may send nothing for minutes
					f.Ping()
				}
			} else {
				client.applier()()
			}
			if extends || !subscribesTo(srv, id, grant.LostSubjects(prev.Subscribe, next.Subscribe)) {
				continue
			}
		}

		if f := client.origin.Filter; f != nil {
			f.Revoke()
		}
		client.stopWatching()
		delete(a.clients, id)
		if err := srv.DisconnectClientByID(id); err != nil {
			a.deps.Logger.Debug("nats: a client whose permissions changed had already disconnected", "client", client.principal.Addr, "error", err)
		}
	}
}

// subscribesTo reports whether a client has a subscription that overlaps one of the subjects. It returns
// true if the server cannot list them.
func subscribesTo(srv *server.Server, id uint64, subjects []string) bool {
	if len(subjects) == 0 {
		return false
	}
	list, err := srv.Connz(&server.ConnzOptions{CID: id, Subscriptions: true})
	if err != nil || len(list.Conns) != 1 {
		return true
	}
	return slices.ContainsFunc(list.Conns[0].Subs, func(sub string) bool {
		return slices.ContainsFunc(subjects, func(subject string) bool { return server.SubjectsCollide(sub, subject) })
	})
}

// Package clientauth authenticates the connections of the embedded server, and keeps each client's grant in
// line with the policy. A Control is safe for concurrent use.
package clientauth

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/sleep"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/filter"
	"nekoq/mq/broker/internal/grant"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/doors"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	"nekoq/services/owner"
)

// Control authenticates connections and maintains their permissions. nats-server calls Check once,
// when a client connects, and needs the list of subjects that the client may use. Control derives
// that list from the client's permissions on each topic and queue. When the list changes, it is updated
// in place if that is safe. Otherwise the client is disconnected, and gets the new list when it
// reconnects.
type Control struct {
	ctx      context.Context // canceled when the broker drains
	deps     Deps
	policy   auth.Policy // the authorizer, if its rules can change; otherwise nil
	allowAll bool        // the authorizer allows everything, so checks are skipped
	// server is the server that calls Check, also while it starts or stops.
	server    atomic.Pointer[server.Server]
	reloading atomic.Bool // the server is reloading its options, and checks all connections again

	mu      sync.Mutex
	clients map[uint64]*clientState

	catchingUp  clock.Mutex
	caughtUp    atomic.Value // the policy's version that all grants reflect
	created     time.Time
	lastRunning atomic.Int64 // since created; see recoverFromStall
}

// Deps holds the dependencies of a Control.
type Deps struct {
	Secret  string // the password of the broker's internal connections
	Running embedded.Locator
	Auth    auth.Authorizer
	Grants  *grant.Issuer
	Owners  owner.Checker
	TLS     *tlsdoor.Keeper // nil without TLS
	Limits  *doors.Door
	Clock   clock.Clock
	Logger  *slog.Logger

	// Identify authenticates a credential. If it is nil, the client's user name is trusted.
	Identify func(ctx context.Context, credential, addr string) (auth.Principal, error)
	// ByPassword authenticates a user name with its password, or with an API token in place of that.
	ByPassword func(ctx context.Context, user, password, addr string) (auth.Principal, error)
	// ByCertificate authenticates a client that sent no credential. It may be nil.
	ByCertificate func(ctx context.Context, state *tls.ConnectionState, addr string) (auth.Principal, error)
	// OriginOf describes the connection of a client.
	OriginOf func(server.ClientAuthentication) filter.Origin
	// SyncState waits until this node has applied all earlier changes.
	SyncState func(context.Context) error
	// IsStopped reports whether clients must get no response, as after a handover.
	IsStopped func() bool
}

// clientState is an authenticated connection and its current permissions.
type clientState struct {
	conn          server.ClientAuthentication
	principal     auth.Principal
	origin        filter.Origin
	holder        string       // of its inboxes
	grant         *grant.Grant // nil while authentication is off
	policyVersion any          // read before grant was computed
	stopWatching  func()       // see watchCredentials
}

// applier returns a function that gives the server the client's present grant.
func (c *clientState) applier() func() {
	user := &server.User{Username: c.principal.Name, Permissions: c.grant.Permissions()}
	return func() { c.conn.RegisterUser(user) }
}

// identity holds everything about a client that its permissions depend on.
type identity struct {
	name, host string
	credential auth.Shown
}

func (c *clientState) identity() identity {
	host, _, _ := net.SplitHostPort(c.principal.Addr)
	return identity{c.principal.Name, host, c.principal.Shown}
}

// New returns the access control of a node. Its background work ends with ctx.
func New(ctx context.Context, deps Deps) *Control {
	_, allowAll := deps.Auth.(auth.AllowAll)
	policy, _ := deps.Auth.(auth.Policy)
	return &Control{
		ctx:      ctx,
		deps:     deps,
		policy:   policy,
		allowAll: allowAll,
		clients:  map[uint64]*clientState{},
		created:  time.Now(),
	}
}

// SetServer names the server that calls Check. Call it before that server starts.
func (a *Control) SetServer(srv *server.Server) { a.server.Store(srv) }

// SetReloading says whether the server is reloading its options, and so checks all connections again.
func (a *Control) SetReloading(reloading bool) { a.reloading.Store(reloading) }

// AllowsAll reports whether the authorizer can never deny anything. Clients are not tracked then.
func (a *Control) AllowsAll() bool { return a.allowAll }

// PrincipalOf returns the principal of a tracked client.
func (a *Control) PrincipalOf(id uint64) (_ auth.Principal, found bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if client := a.clients[id]; client != nil {
		return client.principal, true
	}
	return auth.Principal{}, false
}

// Disconnect closes a client's connection.
func (a *Control) Disconnect(id uint64) {
	if srv := a.server.Load(); srv != nil {
		_ = srv.DisconnectClientByID(id) // fails only if the client has disconnected
	}
}

// IsEnforced reports whether the authorizer can currently deny anything.
func (a *Control) IsEnforced() bool {
	return !a.allowAll && (a.policy == nil || !a.policy.IsOff())
}

// PolicyVersion returns a value that changes with the policy, or nil if the authorizer has no versions.
func (a *Control) PolicyVersion() any {
	if a.policy == nil {
		return nil
	}
	return a.policy.Version()
}

// Check implements server.Authentication. If it returns false, the server says "Authorization Violation", at
// which clients stop reconnecting. So for any temporary cause, it closes the connection first.
func (a *Control) Check(c server.ClientAuthentication) bool {
	o := c.GetOpts()
	if o.Username == embedded.InternalUser {
		if o.Password != a.deps.Secret {
			return false
		}
		c.RegisterUser(&server.User{Username: embedded.InternalUser})
		return true
	}
	if o.Username == embedded.SystemUser || (o.Username == "" && o.Password == a.deps.Secret) { // see embedded.Announcements.Open
		account := a.server.Load().SystemAccount()
		if o.Password != a.deps.Secret || account == nil {
			return false
		}
		c.RegisterUser(&server.User{Username: o.Username, Account: account})
		return true
	}
	if c.Kind() != server.CLIENT {
		return false // a leaf node would see every subject
	}

	from := a.deps.OriginOf(c)
	err := a.logIn(c, from)
	switch {
	case err == nil:
		return true
	case errors.Is(err, errReconnect):
		a.Disconnect(c.GetID())
	case errs.Has(err, errs.Unauthenticated), errs.Has(err, errs.Forbidden):
		a.deps.Logger.Info("nats: client rejected", "from", from.Addr, "error", err)
	default:
		a.deps.Logger.Info("nats: client disconnected, because it cannot log in for now", "from", from.Addr, "error", err)
		a.Disconnect(c.GetID())
	}
	return false
}

var errReconnect = errors.New("the client must reconnect")

// logIn authenticates and admits a client.
func (a *Control) logIn(c server.ClientAuthentication, from filter.Origin) error {
	ctx, cancel := context.WithTimeout(context.Background(), filter.AuthTimeout)
	defer cancel()
	if !a.awaitServing(ctx) || a.deps.IsStopped() {
		return errReconnect
	}

	enforced := a.IsEnforced()
	admitted := from.Filter != nil && from.Filter.IsAdmitted()
	if enforced && (from.BypassesFilter() || admitted) {
		return errReconnect // its next connection is filtered
	}
	if a.reloading.Load() {
		isUnknown := enforced && !a.isTracked(c)
		awaitsAdmission := from.Filter != nil && !admitted
		if isUnknown || awaitsAdmission {
			return errReconnect // it may not have sent its CONNECT yet
		}
	}

	p, err := a.identify(ctx, c.GetOpts(), from)
	if err != nil {
		return err
	}
	if a.deps.Limits.Rates.Refuses(&p) {
		return errs.New(errs.Forbidden, "a limit blocks all requests of %s", p.Name)
	}
	if from.Filter != nil {
		if err := from.Filter.TakePlace(&p); err != nil {
			return err
		}
	}

	client := &clientState{conn: c, principal: p, origin: from, policyVersion: a.PolicyVersion()}
	if enforced {
		client.grant = a.deps.Grants.Issue(ctx, p)
		client.holder = a.inboxHolder(ctx, p)
	}
	a.admit(client)
	return nil
}

// inboxHolder returns the name under which a client claims inboxes. Tokens of one user share them only if
// they have the same rules.
func (a *Control) inboxHolder(ctx context.Context, p auth.Principal) string {
	o, _ := a.deps.Owners.Caller(auth.NewContext(ctx, p))
	switch {
	case o.IsZero() && p.Shown.Token != "": // its rules are unknown
		return p.Name + "\x00" + p.Shown.Token
	case len(o.Rules) > 0:
		return fmt.Sprintf("%s\x00%x", p.Name, sha256.Sum256(fmt.Appendf(nil, "%q", o.Rules)))
	}
	return p.Name
}

func (a *Control) isTracked(c server.ClientAuthentication) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	client := a.clients[c.GetID()]
	return client != nil && client.conn == c
}

// awaitServing holds a client while the server accepts connections but has no bridge yet. It returns false
// if the server is stopping.
func (a *Control) awaitServing(ctx context.Context) bool {
	for a.deps.Running.CurrentServer() == nil {
		if a.deps.Running.StartedServer() == nil || !sleep.For(ctx, 5*time.Millisecond) {
			return false
		}
	}
	return true
}

// admit applies a client's permissions, and tracks the client so that they can be updated.
func (a *Control) admit(client *clientState) {
	a.mu.Lock()
	defer a.mu.Unlock()

	client.applier()()
	if f := client.origin.Filter; f != nil {
		local := embedded.NewLocalClient(client.conn, client.origin.Addr, client.principal)
		f.Admit(local, client.grant, client.holder, a.loginCheck(client.principal))
	}
	if a.allowAll {
		return
	}

	id := client.conn.GetID()
	if prev := a.clients[id]; prev != nil { // the client has sent CONNECT again
		prev.stopWatching()
	}
	client.stopWatching = a.watchCredentials(id, client.origin.TLS, client.principal)
	a.clients[id] = client
	if f := client.origin.Filter; f != nil {
		f.OnFullHeap(func() { a.forget(id) })
	}
}

// forget removes a client whose connection is closing, without waiting for the next call of reauthorize.
func (a *Control) forget(id uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if client := a.clients[id]; client != nil {
		client.stopWatching()
		delete(a.clients, id)
	}
}

// watchCredentials disconnects a client when its certificate or token becomes invalid, until stop is called.
func (a *Control) watchCredentials(id uint64, state *tls.ConnectionState, p auth.Principal) (stop func()) {
	disconnect := func() { a.Disconnect(id) }
	stopCertificate := a.deps.TLS.Follow(state, disconnect)
	if a.policy == nil {
		return stopCertificate
	}

	tokenCtx, stopToken := a.policy.Follow(auth.NewContext(context.Background(), p), nil)
	stopAfterFunc := context.AfterFunc(tokenCtx, disconnect)
	return func() {
		stopAfterFunc()
		stopToken()
		stopCertificate()
	}
}

// identify authenticates a client by user name and password, by token or, if it sent neither, by its certificate.
func (a *Control) identify(ctx context.Context, o *server.ClientOpts, from filter.Origin) (auth.Principal, error) {
	p := auth.Principal{Name: cmp.Or(o.Username, auth.Anonymous), Door: "nats", Addr: from.Addr}
	if a.deps.Identify == nil || a.policy == nil || a.policy.IsOff() {
		return p, nil
	}

	hasPassword := o.Username != "" && o.Password != ""
	if !hasPassword && o.Token == "" && a.deps.ByCertificate != nil {
		if principal, err := a.deps.ByCertificate(ctx, from.TLS, p.Addr); principal.Name != "" || err != nil {
			principal.Door = p.Door
			if err != nil {
				return principal, err
			}
			return principal, a.checkUsersLoaded(ctx, principal)
		}
	}

	var principal auth.Principal
	var err error
	if hasPassword {
		principal, err = a.deps.ByPassword(auth.NewContext(ctx, p), o.Username, o.Password, p.Addr)
	} else {
		principal, err = a.deps.Identify(auth.NewContext(ctx, p), o.Token, p.Addr)
	}
	principal.Door = p.Door
	if err != nil || principal.Name != auth.Anonymous {
		return principal, err
	}

	if err := a.checkUsersLoaded(ctx, principal); err != nil {
		return principal, err
	}
	return principal, errs.New(errs.Unauthenticated, "authentication is enabled: connect with a user and password, or with a token")
}

// checkUsersLoaded returns an error if p may be anonymous only because this node is starting or catching up.
func (a *Control) checkUsersLoaded(ctx context.Context, p auth.Principal) error {
	if p.Name != auth.Anonymous {
		return nil
	}
	if err := a.deps.Auth.Allow(auth.NewContext(ctx, p), p, auth.Read, grant.ResourceOf("nats", "")); errs.Has(err, errs.Unavailable) {
		return err
	}
	return nil
}

package broker

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/sleep"
	"nekoq/mq/broker/internal/jsapi"
	"nekoq/mq/broker/internal/legacymqtt"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

// accessControl authenticates connections and maintains their permissions. nats-server calls Check once,
// when a client connects, and needs the list of subjects that the client may use. accessControl derives
// that list from the client's permissions on each topic and queue. When the list changes, it is updated
// in place if that is safe. Otherwise the client is disconnected, and gets the new list when it
// reconnects.
type accessControl struct {
	*running
	ctx      context.Context // canceled when the broker drains
	deps     Deps
	secret   string      // the password of the broker's internal connections
	policy   auth.Policy // the authorizer, if its rules can change; otherwise nil
	allowAll bool        // the authorizer allows everything, so checks are skipped
	// server is the server that calls Check, also while it starts or stops.
	server    atomic.Pointer[server.Server]
	reloading atomic.Bool // the server is reloading its options, and checks all connections again

	originOf func(server.ClientAuthentication) origin
	// prepare creates what an MQTT client needs before it is admitted, or rejects the client with errs.Forbidden.
	prepare func(id uint64, p auth.Principal) error

	mu      sync.Mutex
	clients map[uint64]*clientState

	pushInboxes pushInboxes
	catchingUp  clock.Mutex
	caughtUp    atomic.Value // the policy's version that all grants reflect
}

// clientState is an authenticated connection and its current permissions.
type clientState struct {
	conn          server.ClientAuthentication
	principal     auth.Principal
	origin        origin
	holder        string // of its inboxes
	grant         *grant // nil while authentication is off
	policyVersion any    // read before grant was computed
	stopWatching  func() // see watchCredentials
}

// applier returns a function that gives the server the client's present grant.
func (c *clientState) applier() func() {
	user := &server.User{Username: c.principal.Name, Permissions: c.grant.permissions(c.origin.mqtt)}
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

// internalUser is the user name of the broker's internal connections.
const internalUser = "nekoq-door"

func newAccessControl(ctx context.Context, d Deps, r *running) *accessControl {
	_, allowAll := d.Auth.(auth.AllowAll)
	policy, _ := d.Auth.(auth.Policy)
	return &accessControl{running: r, ctx: ctx, deps: d, secret: rand.Text(), policy: policy, allowAll: allowAll, clients: map[uint64]*clientState{}}
}

// disconnect closes a client's connection.
func (a *accessControl) disconnect(id uint64) {
	if srv := a.server.Load(); srv != nil {
		_ = srv.DisconnectClientByID(id) // fails only if the client has disconnected
	}
}

// isEnforced reports whether the authorizer can currently deny anything.
func (a *accessControl) isEnforced() bool {
	return !a.allowAll && (a.policy == nil || !a.policy.IsOff())
}

// version returns a value that changes with the policy, or nil if the authorizer has no versions.
func (a *accessControl) version() any {
	if a.policy == nil {
		return nil
	}
	return a.policy.Version()
}

// Check implements server.Authentication. If it returns false, the server says "Authorization Violation", at
// which clients stop reconnecting. So for any temporary cause, it closes the connection first.
func (a *accessControl) Check(c server.ClientAuthentication) bool {
	o := c.GetOpts()
	if o.Username == internalUser {
		if o.Password != a.secret {
			return false
		}
		c.RegisterUser(&server.User{Username: internalUser})
		return true
	}
	if o.Username == systemUser {
		account := a.server.Load().SystemAccount()
		if o.Password != a.secret || account == nil {
			return false
		}
		c.RegisterUser(&server.User{Username: systemUser, Account: account})
		return true
	}
	if c.Kind() != server.CLIENT {
		return false // a leaf node would see every subject
	}

	from := a.originOf(c)
	err := a.logIn(c, from)
	switch {
	case err == nil:
		return true
	case errors.Is(err, errReconnect):
		a.disconnect(c.GetID())
	case errs.Has(err, errs.Unauthenticated), errs.Has(err, errs.Forbidden):
		a.deps.Logger.Info("nats: client rejected", "from", from.addr, "error", err)
	default:
		a.deps.Logger.Info("nats: client disconnected, because it cannot log in for now", "from", from.addr, "error", err)
		a.disconnect(c.GetID())
	}
	return false
}

var errReconnect = errors.New("the client must reconnect")

// logIn authenticates and admits a client.
func (a *accessControl) logIn(c server.ClientAuthentication, from origin) error {
	ctx, cancel := context.WithTimeout(context.Background(), authTimeout)
	defer cancel()
	if !a.awaitServing(ctx) {
		return errReconnect
	}

	enforced, admitted := a.isEnforced(), from.filter != nil && from.filter.isAdmitted()
	if from.privatePort || enforced && (from.bypassesFilter() || admitted) {
		return errReconnect // its next connection is filtered
	}
	if a.reloading.Load() && (enforced && !a.isTracked(c) || from.filter != nil && !admitted) {
		return errReconnect // it may not have sent its CONNECT yet
	}

	p, err := a.identify(ctx, c.GetOpts(), from)
	if err != nil {
		return err
	}
	if a.deps.Door.Rates.Refuses(&p) {
		return errs.New(errs.Forbidden, "a limit blocks all requests of %s", p.Name)
	}
	if from.mqtt {
		if err := a.prepare(c.GetID(), p); err != nil {
			return err
		}
	}

	client := &clientState{conn: c, principal: p, origin: from, policyVersion: a.version()}
	if enforced {
		client.grant, client.holder = a.computeGrant(ctx, p), a.inboxHolder(ctx, p)
	}
	a.admit(client)
	return nil
}

// inboxHolder returns the name under which a client claims inboxes. Tokens of one user share them only if
// they have the same rules.
func (a *accessControl) inboxHolder(ctx context.Context, p auth.Principal) string {
	o, _ := a.deps.Owners.Caller(auth.NewContext(ctx, p))
	switch {
	case o.IsZero() && p.Shown.Token != "": // its rules are unknown
		return p.Name + "\x00" + p.Shown.Token
	case len(o.Rules) > 0:
		return fmt.Sprintf("%s\x00%x", p.Name, sha256.Sum256(fmt.Appendf(nil, "%q", o.Rules)))
	}
	return p.Name
}

func (a *accessControl) isTracked(c server.ClientAuthentication) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	client := a.clients[c.GetID()]
	return client != nil && client.conn == c
}

// awaitServing holds a client while the server accepts connections but has no bridge yet. It returns false
// if the server is stopping.
func (a *accessControl) awaitServing(ctx context.Context) bool {
	for a.currentServer() == nil {
		if a.started.Load() == nil || !sleep.For(ctx, 5*time.Millisecond) {
			return false
		}
	}
	return true
}

// admit applies a client's permissions, and tracks the client so that they can be updated.
func (a *accessControl) admit(client *clientState) {
	a.mu.Lock()
	defer a.mu.Unlock()

	client.applier()()
	if f := client.origin.filter; f != nil {
		f.admit(newLocalClient(client), client.grant, client.holder)
	}
	if a.allowAll {
		return
	}

	id := client.conn.GetID()
	if prev := a.clients[id]; prev != nil { // the client has sent CONNECT again
		prev.stopWatching()
	}
	client.stopWatching = a.watchCredentials(id, client.origin.tls, client.principal)
	a.clients[id] = client
	if f := client.origin.filter; f != nil {
		f.forget.Store(new(func() { a.forget(id) }))
	}
}

// forget removes a client whose connection is closing, without waiting for the next call of reauthorize.
func (a *accessControl) forget(id uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if client := a.clients[id]; client != nil {
		client.stopWatching()
		delete(a.clients, id)
	}
}

// watchCredentials disconnects a client when its certificate or token becomes invalid, until stop is called.
func (a *accessControl) watchCredentials(id uint64, state *tls.ConnectionState, p auth.Principal) (stop func()) {
	disconnect := func() { a.disconnect(id) }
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
func (a *accessControl) identify(ctx context.Context, o *server.ClientOpts, from origin) (auth.Principal, error) {
	p := auth.Principal{Name: cmp.Or(o.Username, auth.Anonymous), Door: "nats", Addr: from.addr}
	if a.deps.Identify == nil || a.policy == nil || a.policy.IsOff() {
		return p, nil
	}

	credential := o.Token
	if o.Username != "" && o.Password != "" {
		credential = "Basic " + base64.StdEncoding.EncodeToString([]byte(o.Username+":"+o.Password))
	}
	if credential == "" && a.deps.ByCertificate != nil {
		if principal, err := a.deps.ByCertificate(ctx, from.tls, p.Addr); principal.Name != "" || err != nil {
			principal.Door = p.Door
			return principal, cmp.Or(err, a.checkUsersLoaded(ctx, principal))
		}
	}
	principal, err := a.deps.Identify(auth.NewContext(ctx, p), credential, p.Addr)
	principal.Door = p.Door
	if err == nil && principal.Name == auth.Anonymous {
		err = cmp.Or(a.checkUsersLoaded(ctx, principal),
			error(errs.New(errs.Unauthenticated, "authentication is enabled: connect with a user and password, or with a token")))
	}
	return principal, err
}

// checkUsersLoaded returns an error if p may be anonymous only because this node is starting or catching up.
func (a *accessControl) checkUsersLoaded(ctx context.Context, p auth.Principal) error {
	if p.Name != auth.Anonymous {
		return nil
	}
	if err := a.deps.Auth.Allow(auth.NewContext(ctx, p), p, auth.Read, resourceOf("nats", "")); errs.Has(err, errs.Unavailable) {
		return err
	}
	return nil
}

// authTimeout limits the authentication of a client, including the time for which a password check is queued.
const authTimeout = 2 * time.Second

// The policy's version is checked every policyPollInterval. Clients are reauthorized when it has changed,
// and at least every reauthorizeInterval, because tokens expire. If the authorizer has no versions, they
// are reauthorized at every poll.
const (
	policyPollInterval  = 400 * time.Millisecond
	reauthorizeInterval = 10 * time.Second
)

// watchPermissions keeps the permissions of connected clients up to date until the broker drains.
func (a *accessControl) watchPermissions() {
	var lastCheck time.Time
	for sleep.On(a.ctx, a.deps.Clock, policyPollInterval) {
		a.catchUp()
		if now := a.deps.Clock.Now(); a.policy == nil || now.Sub(lastCheck) >= reauthorizeInterval {
			lastCheck = now
			a.reauthorizeAll()
		}
	}
}

// catchUp returns when the grants reflect the present policy. It precedes the messages that enter the server
// on this node, so that none reaches a subscription that has just lost its permission.
func (a *accessControl) catchUp() {
	if a.version() == a.caughtUp.Load() {
		return
	}

	a.catchingUp.Lock()
	defer a.catchingUp.Unlock()
	if version := a.version(); version != a.caughtUp.Load() {
		a.reauthorizeAll()
		a.caughtUp.Store(version)
	}
}

// reauthorizeAll recomputes the permissions of all connected clients.
func (a *accessControl) reauthorizeAll() { a.reauthorize(func(*clientState) bool { return true }) }

// reauthorizeCaller recomputes the permissions of the client in ctx, so that it can immediately use a
// stream or consumer that it has created.
func (a *accessControl) reauthorizeCaller(ctx context.Context) {
	addr := auth.FromContext(ctx).Addr
	a.reauthorize(func(client *clientState) bool { return client.principal.Addr == addr })
}

// reauthorize recomputes the permissions of the selected clients. It disconnects clients whose
// permissions cannot be replaced in place.
func (a *accessControl) reauthorize(selected func(*clientState) bool) {
	srv := a.currentServer()
	if srv == nil || a.allowAll {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()

	// Clients with the same credential and host have the same permissions, so compute them once.
	grants, version := map[identity]*grant{}, a.version()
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
		if !cached && a.isEnforced() {
			next = a.computeGrant(auth.Unconfirmed(a.ctx), client.principal)
			grants[key] = next
		}
		prev, samePolicy := client.grant, client.policyVersion != nil && client.policyVersion == a.version()
		client.policyVersion = version
		if reflect.DeepEqual(next, prev) {
			continue
		}

		// Under an unchanged policy, a client loses only the subjects of deleted or unbound topics and
		// queues. It stays connected unless it subscribes to one of them.
		if extends := next.extends(prev); extends || samePolicy && next.canReplace(prev) && !client.origin.mqtt {
			client.grant = next
			if f := client.origin.filter; f != nil {
				f.grant.Store(next)
				f.applyGrant.Store(new(client.applier()))
			} else {
				client.applier()()
			}
			if extends || !subscribesTo(srv, id, lostSubjects(prev.subscribe, next.subscribe)) {
				continue
			}
		}

		client.stopWatching()
		delete(a.clients, id)
		if err := srv.DisconnectClientByID(id); err != nil {
			a.deps.Logger.Debug("nats: a client whose permissions changed had already disconnected", "client", client.principal.Addr, "error", err)
		}
	}
}

// computeGrant translates a principal's permissions into NATS subjects. Subjects that belong to no topic
// require the admin permission on mq/nats.
func (a *accessControl) computeGrant(ctx context.Context, p auth.Principal) *grant {
	// A principal that is no longer authenticated loses even the subjects that all users have, which ends
	// its connection.
	if err := a.deps.Auth.Allow(auth.NewContext(ctx, p), p, auth.Read, resourceOf("nats", "")); errs.Has(err, errs.Unauthenticated) {
		none := &server.SubjectPermission{Deny: []string{">"}}
		return &grant{user: p.Name, publish: none, subscribe: none}
	}

	// Check against the local state. If this node is behind, watchPermissions corrects the permissions
	// when it has caught up.
	ctx = auth.Unconfirmed(auth.NewContext(ctx, p))
	r := subjectRules{
		may: func(action auth.Action, kind, name string) bool {
			return a.deps.Auth.Allow(ctx, p, action, resourceOf(kind, name)) == nil
		},
		publish: &server.SubjectPermission{}, subscribe: &server.SubjectPermission{},
	}
	if a.policy != nil && r.allowsEverything() { // a policy that allows all names allows each of them
		return &grant{user: p.Name, wide: true} // covers future topics too, so a new topic changes nothing
	}

	// A stream can capture and republish any subject, regardless of its creator's permissions. Creating
	// one therefore requires access to all topics.
	r.mayCreateStreams = r.may(auth.Read, "topic", "") && r.may(auth.Write, "topic", "")
	if r.defaultAllow = r.may(auth.Admin, "nats", ""); r.defaultAllow {
		r.publish.Allow, r.subscribe.Allow = []string{">"}, []string{">"}
		r.set(r.publish, r.mayCreateStreams, subjectsToCreate("*")...)
	} else {
		r.publish.Allow, r.subscribe.Allow = []string{apiPrefix + "INFO", "$JS.API.INFO"}, []string{"_INBOX.>", inboxOf(p.Name) + ".>"}
	}
	topo := a.deps.Service.Streams().Topology()
	if r.defaultAllow || a.policy == nil {
		r.addTopology(topo)
	} else {
		r.addVisible(topo, func(action auth.Action, kind string) []auth.Names {
			return a.policy.See(p, auth.Demand{Action: action, Resource: resourceOf(kind, "")})
		})
	}

	// API calls are authorized individually (api_calls.go). In addition, a client that may administer
	// nothing cannot send the calls that make changes.
	r.set(r.publish, true /* allowed */, apiPrefix+rejectedCall, apiPrefix+"STREAM.NAMES", apiPrefix+"STREAM.LIST", apiPrefix+"STREAM.INFO.*")
	r.set(r.publish, true /* allowed */, apiPrefix+"CONSUMER.NAMES.*", apiPrefix+"CONSUMER.LIST.*", apiPrefix+"CONSUMER.INFO.*.*")
	r.set(r.publish, true /* allowed */, apiPrefix+"STREAM.MSG.GET.*", apiPrefix+"DIRECT.GET.>")
	r.set(r.publish, a.mayAdministerAny(p, "topic"), apiPrefix+"STREAM.CREATE.*", apiPrefix+"STREAM.UPDATE.*", apiPrefix+"STREAM.DELETE.*",
		apiPrefix+"STREAM.PURGE.*", apiPrefix+"STREAM.MSG.DELETE.*")
	r.set(r.publish, a.mayAdministerAny(p, "queue"), apiPrefix+"CONSUMER.CREATE.>",
		apiPrefix+"CONSUMER.DURABLE.CREATE.>", apiPrefix+"CONSUMER.DELETE.>")

	// A responder must be able to publish to inboxes. nats-server's response permission is not used,
	// because a client could write anywhere by sending a request to itself.
	if r.receivesRequests {
		r.set(r.publish, true /* allowed */, "_INBOX.>", userInboxes+">")
	}
	return &grant{
		user: p.Name, publish: r.publish, subscribe: r.subscribe, unreadable: r.unreadableStreams(topo),
		onlyTopics: !r.defaultAllow, wide: r.defaultAllow && !r.hasUnreadableQueue,
	}
}

// unreadableStreams returns the subjects of the event logs and buckets that the client may not read.
func (r *subjectRules) unreadableStreams(topo *topology.Topology) (subjects []string) {
	if !r.defaultAllow {
		subjects = []string{"$KV.>", "$O.>"}
	}
	topo.AscendTopics("", func(name string, topic topology.Topic) bool {
		if topic.Log && !isInbox(name+".") && !r.may(auth.Read, "topic", name) {
			subjects = append(subjects, subjectsOf(name)...)
		}
		return true
	})
	return subjects
}

// mayAdministerAny reports whether the principal might be allowed to create or delete some resource of
// the kind, "topic" or "queue".
func (a *accessControl) mayAdministerAny(p auth.Principal, kind string) bool {
	return a.policy == nil || len(a.policy.See(p, auth.Demand{Action: auth.Admin, Resource: resourceOf(kind, "")})) > 0
}

// subjectsToConsume returns the subjects that a client publishes to in order to read a stream. Verbs and
// the number of tokens in an acknowledgement are spelled out. With wildcards there, a stream named NEXT,
// CREATE or mq would match the subjects of other streams.
func subjectsToConsume(stream string) []string {
	const consumer = "$JS.API.CONSUMER."
	subjects := []string{
		"$JS.API.STREAM.INFO." + stream, "$JS.API.STREAM.MSG.GET." + stream,
		consumer + "CREATE." + stream, consumer + "NAMES." + stream, consumer + "LIST." + stream,
		"$JS.ACK." + stream + ".*.*.*.*.*.*", "$JS.ACK._.*." + stream + ".*.*.*.*.*.>",
		"$JS.FC." + stream + ".*.*", "$JS.FC._.*." + stream + ".*.*",
	}
	for _, verb := range []string{"CREATE", "DURABLE.CREATE", "INFO", "DELETE", "PAUSE", "RESET", "UNPIN", "MSG.NEXT"} {
		subjects = append(subjects, consumer+verb+"."+stream+".>")
	}
	return subjects
}

func subjectsToCreate(stream string) []string {
	return []string{"$JS.API.STREAM.CREATE." + stream, "$JS.API.STREAM.UPDATE." + stream, "$JS.API.STREAM.RESTORE." + stream}
}

// subjectRules accumulates the allowed or denied subjects of one client.
type subjectRules struct {
	may                func(action auth.Action, kind, name string) bool
	publish, subscribe *server.SubjectPermission

	defaultAllow       bool // list the denied subjects instead of the allowed ones
	mayCreateStreams   bool
	receivesRequests   bool // the client may subscribe to some topic
	hasUnreadableQueue bool
}

// allowsEverything reports whether the client has every relevant permission, as it does while authentication is off.
func (r *subjectRules) allowsEverything() bool {
	for _, kind := range []string{"nats", "topic", "queue"} {
		for _, action := range []auth.Action{auth.Admin, auth.Read, auth.Write} {
			if !r.may(action, kind, "") {
				return false
			}
		}
	}
	return r.may(auth.Delete, "topic", "")
}

// set adds subjects to p's allow or deny list, unless the default already has that effect.
func (r *subjectRules) set(p *server.SubjectPermission, allowed bool, subjects ...string) {
	if allowed && !r.defaultAllow {
		p.Allow = append(p.Allow, subjects...)
	} else if !allowed && r.defaultAllow {
		p.Deny = append(p.Deny, subjects...)
	}
}

// addTopology adds the subjects of all topics, and those of their consumers.
func (r *subjectRules) addTopology(topo *topology.Topology) {
	mayConsume, bound := map[string]bool{}, map[string]bool{}
	topo.AscendQueues("", func(name string, _ topology.Queue) bool {
		if !topo.InJetStream(name) {
			return true
		}
		read := r.may(auth.Read, "queue", name)
		r.hasUnreadableQueue = r.hasUnreadableQueue || !read
		mayConsume[name] = read && r.may(auth.Write, "queue", name)
		return true
	})

	topo.AscendTopics("", func(name string, topic topology.Topic) bool {
		if !topology.IsPlainName(name) {
			return true
		}
		if !isInbox(name + ".") {
			r.addTopic(name, topic.Subjects(name))
		}
		for _, g := range topo.ConsumersOf(name) {
			bound[g.Queue] = true
			r.set(r.publish, mayConsume[g.Queue], subjectsToPull(name, g.ConsumerName(name))...)
		}
		return true
	})

	// Deny a queue even before it is bound, so that the rule is in place before the queue has messages.
	topo.AscendGroups(func(g topology.NamedGroup) bool {
		if !bound[g.Queue] && !mayConsume[g.Queue] && topo.InJetStream(g.Queue) {
			r.set(r.publish, false /* allowed */, subjectsToPull("*", g.ConsumerName(""))...)
		}
		return true
	})
}

// addVisible is addTopology for a list without deny rules. It visits only the names in the ranges that
// see returns, so its cost does not grow with the topics and queues of other users.
func (r *subjectRules) addVisible(topo *topology.Topology, see func(auth.Action, string) []auth.Names) {
	added := map[string]bool{}
	for _, names := range slices.Concat(see(auth.Read, "topic"), see(auth.Write, "topic"), see(auth.Admin, "topic")) {
		topo.AscendTopics(names.From, func(name string, topic topology.Topic) bool {
			inRange := names.To == "" || name < names.To
			if inRange && !added[name] && topology.IsPlainName(name) && !isInbox(name+".") {
				added[name] = true
				r.addTopic(name, topic.Subjects(name))
			}
			return inRange
		})
	}

	for _, names := range see(auth.Read, "queue") {
		topo.AscendQueues(names.From, func(name string, _ topology.Queue) bool {
			inRange := names.To == "" || name < names.To
			if inRange && topo.InJetStream(name) && r.may(auth.Read, "queue", name) && r.may(auth.Write, "queue", name) {
				r.allowPulls(topo, name)
			}
			return inRange
		})
	}
}

// allowPulls allows consuming a queue through each topic that it is bound to.
func (r *subjectRules) allowPulls(topo *topology.Topology, queue string) {
	previous := ""
	for b := range topo.BindingsOfQueue(queue) { // sorted by topic
		if _, exists := topo.GetTopic(b.Topic); !exists || b.Topic == previous || !topology.IsPlainName(b.Topic) {
			continue
		}
		previous = b.Topic

		for _, g := range topo.GroupsOf(queue) {
			r.set(r.publish, true /* allowed */, subjectsToPull(b.Topic, g.ConsumerName(b.Topic))...)
		}
	}
}

// subjectsToPull returns the subjects on which a client pulls and acknowledges the messages of a consumer
// in the domain mq.
func subjectsToPull(stream, consumer string) []string {
	return []string{nextPrefix + stream + "." + consumer, ackPrefix + "*." + stream + "." + consumer + ".>"}
}

func (r *subjectRules) addTopic(name string, subjects []string) {
	var mqttSubjects []string
	for _, subject := range subjects {
		mqttSubjects = append(mqttSubjects, legacymqtt.MessagesPrefix+subject)
	}

	write := r.may(auth.Write, "topic", name)
	r.set(r.publish, write, subjects...)
	if !write { // the MQTT stream is relayed into topics too
		r.set(r.publish, false /* allowed */, mqttSubjects...)
	}

	read := r.may(auth.Read, "topic", name)
	r.receivesRequests = r.receivesRequests || read
	r.set(r.subscribe, read, subjects...)
	if !read {
		r.set(r.subscribe, false /* allowed */, mqttSubjects...)
	}

	// An event log is a stream with the name of its topic, outside the domain mq.
	r.set(r.publish, read, subjectsToConsume(name)...)

	// The response to a direct get is the bare message, sent to any reply subject. It is
	// indistinguishable from a publish, so it requires access to all topics.
	r.set(r.publish, read && r.mayCreateStreams, subjectsOf("$JS.API.DIRECT.GET."+name)...)

	admin := r.may(auth.Admin, "topic", name)
	r.set(r.publish, admin && r.may(auth.Delete, "topic", name), "$JS.API.STREAM.DELETE."+name,
		"$JS.API.STREAM.PURGE."+name, "$JS.API.STREAM.MSG.DELETE."+name)
	r.set(r.publish, admin && read, "$JS.API.STREAM.SNAPSHOT."+name)
	r.set(r.publish, admin && r.mayCreateStreams, subjectsToCreate(name)...)
}

// The JetStream domain that exposes NekoQ's topics and queues, and the prefixes of its API and
// acknowledgement subjects.
const (
	Domain    = jsapi.Domain
	apiPrefix = "$JS." + Domain + ".API."
	ackPrefix = "$JS.ACK." + Domain + "."
)

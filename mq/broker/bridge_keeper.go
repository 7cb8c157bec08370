package broker

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/mq"
	"nekoq/mq/broker/internal/legacymqtt"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/doors"
	"nekoq/services/watch"
)

// bridgeKeeper opens bridges, replaces one that has lost a connection, and tells the current one about
// changes of topics (topology.go) and leadership (intake.go).
type bridgeKeeper struct {
	running *running
	deps    bridgeDeps
	ctx     context.Context // canceled when the broker drains
	down    chan struct{}   // signals that a connection of the bridge has closed
}

// bridgeDeps is what a bridge needs. It outlasts the bridge.
type bridgeDeps struct {
	nodeID     string
	secret     string // the password of the broker's internal connections
	inProcess  bool   // the broker has no ports
	maxQueued  int64  // bytes of local clients' messages that may wait to be stored
	maxPayload int    // as the server announces it

	service *mq.Service
	events  watch.Source
	auth    auth.Authorizer
	policy  auth.Policy // the authorizer, if its rules can change; otherwise nil
	access  bridgeAccess
	grants  bridgeGrants
	logs    bridgeLogs
	holds   *replicas.Holds
	legacy  *legacymqtt.Hooks
	limits  *doors.Door
	metrics *metrics
	clock   clock.Clock
	log     *slog.Logger

	// voters returns the number of nodes that are no read replicas.
	voters func() int
	// addressOf returns the real address of a client behind a proxy, and fallback for any other client.
	addressOf func(id uint64, fallback string) string
	// systemHandlers returns the subscriptions of the broker's other parts in the system account, by subject.
	systemHandlers func(*server.Server) map[string]nats.MsgHandler
}

// bridgeAccess is the bridge's view of the clients' logins.
type bridgeAccess interface {
	AllowsAll() bool  // nothing can ever be denied, and so no client is known
	IsEnforced() bool // something can be denied now
	PrincipalOf(client uint64) (_ auth.Principal, found bool)
	Dialer(*server.Server) nats.InProcessConnProvider
}

// bridgeGrants recomputes the permissions of connected clients after topics or queues have changed.
type bridgeGrants interface {
	ReauthorizeAll()
	ReauthorizeAffected(topics, queues []string)
	ReauthorizeCaller(context.Context)
}

// bridgeLogs reaches the external NATS cluster that stores the event logs.
type bridgeLogs interface {
	ExternalClient() jetstream.JetStream // nil without such a cluster
	CheckExternal() error                // fails while it is unreachable
}

// newBridgeKeeper returns a keeper whose loops and bridges end with ctx.
func newBridgeKeeper(ctx context.Context, r *running, deps bridgeDeps) *bridgeKeeper {
	return &bridgeKeeper{ctx: ctx, running: r, deps: deps, down: make(chan struct{}, 1)}
}

// reopenDelay follows a failed attempt to open a bridge.
const reopenDelay = 100 * time.Millisecond

// supervise replaces the bridge when one of its connections closes. The server closes all of them
// when its routes are reloaded.
func (k *bridgeKeeper) supervise() {
	for wake.Wait(k.ctx, k.down) {
		old := k.running.currentBridge()
		if old == nil || old.isConnected() {
			continue
		}
		b, err := k.open(old.Server)
		if err != nil {
			k.deps.log.Warn("nats: cannot reach the embedded server; will retry", "error", err)
			k.notifyDown()
			sleep.On(k.ctx, k.deps.clock, reopenDelay)
			continue
		}

		if !k.running.replaceBridge(old, b) { // the server was stopped meanwhile
			b.close()
			continue
		}
		old.close()
		b.catchUp()
		k.deps.service.RenewListening(true /* resubscribe */)
	}
}

func (k *bridgeKeeper) notifyDown() { wake.Notify(k.down) }

// followLeader notifies the bridge whenever this node gains or loses leadership.
func (k *bridgeKeeper) followLeader() {
	for {
		isLeader, changed := k.deps.service.Leads()
		if b := k.running.currentBridge(); b != nil {
			b.intake.setLeading(isLeader)
		}
		if !wake.Wait(k.ctx, changed) {
			return
		}
	}
}

// followTopology updates the bridge's subscriptions and the clients' permissions when topics, queues or
// groups change. It scans all of them only at the start and after it has missed events.
func (k *bridgeKeeper) followTopology() {
	changes := watch.Follow(k.deps.events, watch.Filter{Topic: mq.TopicTopology}, 0)
	defer changes.Close()

	k.syncAll()
	for {
		events, missed, err := changes.Next(k.ctx)
		switch {
		case err != nil:
			return
		case missed:
			k.syncAll()
		default:
			k.syncChanged(events)
		}
	}
}

func (k *bridgeKeeper) syncAll() {
	k.deps.grants.ReauthorizeAll()
	if b := k.running.currentBridge(); b != nil {
		b.intake.syncAllTopics()
		k.deps.service.RenewListening(false /* resubscribe */)
	}
}

func (k *bridgeKeeper) syncChanged(events []watch.Event) {
	if topics, queues := namesIn(slices.DeleteFunc(slices.Clone(events), changesNoGrant)); len(topics)+len(queues) > 0 {
		k.deps.grants.ReauthorizeAffected(topics, queues)
	}
	if b := k.running.currentBridge(); b != nil {
		topics, queues := namesIn(events)
		b.intake.syncTopics(topics...)
		k.deps.service.RenewListeningOf(queues)
	}
}

// changesNoGrant reports whether an event concerns only topics and queues that NATS clients cannot name.
func changesNoGrant(e watch.Event) bool {
	change := e.Data.(topology.Event)
	if change.Kind == "topic" {
		return !topology.IsPlainName(change.Name)
	}
	return change.Temporary || !slices.ContainsFunc(change.Queues, topology.IsPlainName)
}

// namesIn returns the topics and queues that events affect, each once.
func namesIn(events []watch.Event) (topics, queues []string) {
	for _, e := range events {
		change := e.Data.(topology.Event)
		if change.Kind == "topic" {
			topics = append(topics, change.Name)
		}
		queues = append(queues, change.Queues...)
	}

	slices.Sort(topics)
	slices.Sort(queues)
	return slices.Compact(topics), slices.Compact(queues)
}

package bridge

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
	"nekoq/mq/broker/internal/replicas"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/doors"
	"nekoq/services/watch"
)

// Keeper opens bridges, replaces one that has lost a connection, and tells the current one about
// changes of topics (topology.go) and leadership (intake.go).
type Keeper struct {
	running *Running
	deps    Deps
	ctx     context.Context // canceled when the broker drains
	down    chan struct{}   // signals that a connection of the bridge has closed
}

// Deps is what a bridge needs. It outlasts the bridge.
type Deps struct {
	NodeID     string
	Secret     string // the password of the broker's internal connections
	InProcess  bool   // the broker has no ports
	MaxQueued  int64  // bytes of local clients' messages that may wait to be stored
	MaxPayload int    // as the server announces it

	Service *mq.Service
	Events  watch.Source
	Auth    auth.Authorizer
	Policy  auth.Policy // the authorizer, if its rules can change; otherwise nil
	Access  Access
	Grants  Grants
	Logs    ExternalLogs
	Holds   *replicas.Holds
	Limits  *doors.Door
	Metrics *Metrics
	Clock   clock.Clock
	Log     *slog.Logger

	// ForgetLost is told of each stream that a client has tried to delete, and that JetStream does not know.
	ForgetLost func(stream string)
	// Voters returns the number of nodes that are no read replicas.
	Voters func() int
	// AddressOf returns the real address of a client behind a proxy, and fallback for any other client.
	AddressOf func(id uint64, fallback string) string
	// SystemHandlers returns the subscriptions of the broker's other parts in the system account, by subject.
	SystemHandlers func(*server.Server) map[string]nats.MsgHandler
}

// Access is the bridge's view of the clients' logins.
type Access interface {
	AllowsAll() bool  // nothing can ever be denied, and so no client is known
	IsEnforced() bool // something can be denied now
	PrincipalOf(client uint64) (_ auth.Principal, found bool)
	Dialer(*server.Server) nats.InProcessConnProvider
}

// Grants recomputes the permissions of connected clients after topics or queues have changed.
type Grants interface {
	ReauthorizeAll()
	ReauthorizeAffected(topics, queues []string)
	ReauthorizeCaller(context.Context)
}

// ExternalLogs reaches the external NATS cluster that stores the event logs.
type ExternalLogs interface {
	ExternalClient() jetstream.JetStream // nil without such a cluster
	CheckExternal() error                // fails while it is unreachable
}

// NewKeeper returns a keeper whose loops and bridges end with ctx.
func NewKeeper(ctx context.Context, r *Running, deps Deps) *Keeper {
	return &Keeper{ctx: ctx, running: r, deps: deps, down: make(chan struct{}, 1)}
}

// reopenDelay follows a failed attempt to open a bridge.
const reopenDelay = 100 * time.Millisecond

// Supervise replaces the bridge when one of its connections closes. The server closes all of them
// when its routes are reloaded.
func (k *Keeper) Supervise() {
	for wake.Wait(k.ctx, k.down) {
		old := k.running.CurrentBridge()
		if old == nil || old.isConnected() {
			continue
		}
		b, err := k.Open(old.Server)
		if err != nil {
			k.deps.Log.Warn("nats: cannot reach the embedded server; will retry", "error", err)
			k.notifyDown()
			sleep.On(k.ctx, k.deps.Clock, reopenDelay)
			continue
		}

		if !k.running.ReplaceBridge(old, b) { // the server was stopped meanwhile
			b.Close()
			continue
		}
		old.Close()
		b.CatchUp()
		k.deps.Service.RenewListening(true /* resubscribe */)
	}
}

func (k *Keeper) notifyDown() { wake.Notify(k.down) }

// FollowLeader notifies the bridge whenever this node gains or loses leadership.
func (k *Keeper) FollowLeader() {
	for {
		isLeader, changed := k.deps.Service.Leads()
		if b := k.running.CurrentBridge(); b != nil {
			b.intake.setLeading(isLeader)
		}
		if !wake.Wait(k.ctx, changed) {
			return
		}
	}
}

// FollowTopology updates the bridge's subscriptions and the clients' permissions when topics, queues or
// groups change. It scans all of them only at the start and after it has missed events.
func (k *Keeper) FollowTopology() {
	changes := watch.Follow(k.deps.Events, watch.Filter{Topic: mq.TopicTopology}, 0)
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

func (k *Keeper) syncAll() {
	k.deps.Grants.ReauthorizeAll()
	if b := k.running.CurrentBridge(); b != nil {
		b.intake.syncAllTopics()
		k.deps.Service.RenewListening(false /* resubscribe */)
	}
}

func (k *Keeper) syncChanged(events []watch.Event) {
	if topics, queues := namesIn(slices.DeleteFunc(slices.Clone(events), changesNoGrant)); len(topics)+len(queues) > 0 {
		k.deps.Grants.ReauthorizeAffected(topics, queues)
	}
	if b := k.running.CurrentBridge(); b != nil {
		topics, queues := namesIn(events)
		b.intake.syncTopics(topics...)
		k.deps.Service.RenewListeningOf(queues)
	}
}

// changesNoGrant reports whether an event concerns only topics and queues that have no subjects.
func changesNoGrant(e watch.Event) bool {
	change := e.Data.(topology.Event)
	if change.Kind == "topic" {
		return !mqtttopic.IsLevel(change.Name) // a name that is not plain can have subjects too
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

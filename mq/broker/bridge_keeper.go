package broker

import (
	"context"
	"log/slog"
	"slices"
	"time"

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
	bridgeDeps
	ctx    context.Context // canceled when the broker drains
	events watch.Source
	down   chan struct{} // signals that a connection of the bridge has closed
}

// bridgeDeps is what a bridge needs. It outlasts the bridge.
type bridgeDeps struct {
	nodeID     string
	inProcess  bool
	maxQueued  int64 // the capacity of bridge.queued
	maxPayload int   // as the server announces it

	service *mq.Service
	cluster Cluster // nil in LocalSwitch
	auth    auth.Authorizer
	limits  *doors.Door
	clock   clock.Clock
	log     *slog.Logger
	metrics *metrics

	access   *accessControl
	inboxes  *inboxRegistry
	throttle *throttle
	holds    *replicas.Holds
	web      *webSocketProxy
	space    *streamSpace
	logs     *eventLogs
	legacy   *legacymqtt.Hooks

	onDisconnect func() // called when a connection of the bridge has closed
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
		b, err := k.open(old.server)
		if err != nil {
			k.log.Warn("nats: cannot reach the embedded server; will retry", "error", err)
			k.notifyDown()
			sleep.On(k.ctx, k.clock, reopenDelay)
			continue
		}

		if !k.running.current.CompareAndSwap(old, b) { // the server was stopped meanwhile
			b.close()
			continue
		}
		old.close()
		b.catchUp()
		k.service.RenewListening(true /* resubscribe */)
	}
}

func (k *bridgeKeeper) notifyDown() { wake.Notify(k.down) }

// followLeader notifies the bridge whenever this node gains or loses leadership.
func (k *bridgeKeeper) followLeader() {
	for {
		isLeader, changed := k.service.Leads()
		if b := k.running.currentBridge(); b != nil {
			b.setLeading(isLeader)
		}
		if !wake.Wait(k.ctx, changed) {
			return
		}
	}
}

// followTopology updates the bridge's subscriptions and the clients' permissions when topics, queues or
// groups change. It scans all of them only at the start and after it has missed events.
func (k *bridgeKeeper) followTopology() {
	changes := watch.Follow(k.events, watch.Filter{Topic: mq.TopicTopology}, 0)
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
	k.access.reauthorizeAll()
	if b := k.running.currentBridge(); b != nil {
		b.syncAllTopics()
		k.service.RenewListening(false /* resubscribe */)
	}
}

func (k *bridgeKeeper) syncChanged(events []watch.Event) {
	if topics, queues := namesIn(slices.DeleteFunc(slices.Clone(events), changesNoGrant)); len(topics)+len(queues) > 0 {
		k.access.reauthorizeAffected(topics, queues)
	}
	if b := k.running.currentBridge(); b != nil {
		topics, queues := namesIn(events)
		b.syncTopics(topics...)
		k.service.RenewListeningOf(queues)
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

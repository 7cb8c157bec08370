package broker

import (
	"context"
	"log/slog"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/mq"
	"nekoq/mq/broker/internal/legacymqtt"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/doors"
	"nekoq/services/watch"
)

// bridgeKeeper opens bridges, replaces one that has lost a connection, and tells the current one about
// changes of topics (topology.go) and leadership (intake.go).
type bridgeKeeper struct {
	*running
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

// supervise replaces the bridge when one of its connections closes. The server closes all of them
// when its routes are reloaded.
func (k *bridgeKeeper) supervise() {
	for wake.Wait(k.ctx, k.down) {
		old := k.currentBridge()
		if old == nil || old.isConnected() {
			continue
		}
		b, err := k.open(old.server)
		if err != nil {
			k.log.Warn("nats: cannot reach the embedded server; will retry", "error", err)
			k.notifyDown()
			sleep.On(k.ctx, k.clock, readyPoll)
			continue
		}

		if !k.current.CompareAndSwap(old, b) { // the server was stopped meanwhile
			b.close()
			continue
		}
		old.close()
		b.catchUp()
		k.service.RenewListening(true /* resubscribe */)
	}
}

func (k *bridgeKeeper) notifyDown() { wake.Notify(k.down) }

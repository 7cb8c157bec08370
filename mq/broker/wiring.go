package broker

import (
	"context"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/prometheus/client_golang/prometheus"

	"nekoq/mq/broker/internal/bridge"
	"nekoq/mq/broker/internal/clientauth"
	"nekoq/mq/broker/internal/custody"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/eventlog"
	"nekoq/mq/broker/internal/filter"
	"nekoq/mq/broker/internal/grant"
	"nekoq/mq/broker/internal/inbox"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/broker/internal/proxy"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/auth"
)

// The parts of the broker know each other only through what this file passes to them. Where two need each other,
// a closure defers the look-up until both exist.

// wire creates the parts. ctx ends their background work.
func (d *Door) wire(ctx context.Context) {
	d.running = &bridge.Running{}
	d.holds = &replicas.Holds{}
	d.inboxes = inbox.NewRegistry(d.running, d.deps.Cluster != nil)
	d.grants = grant.NewIssuer(d.deps.Auth, d.deps.Service.Streams().Topology)
	d.encoder = &protocol.TopicEncoder{Service: d.deps.Service, MaxPayload: d.deps.MaxPayload, ForMQTT: d.deps.MQTT.Listen != ""}
	metrics := bridge.NewMetrics(d.deps.Metrics, d.deps.Logger, d.running)

	d.access = d.newAccessControl(ctx)
	d.listener = d.newListener(ctx, metrics.Throttled)
	d.legacy = d.newLegacyMQTT(ctx)
	d.logs = d.newEventLogs(ctx)
	d.bridges = d.newBridgeKeeper(ctx, metrics)
	d.supervisor = d.newSupervisor(ctx)
	d.expiry = d.newExpiryGuard()
	d.backup = custody.NewBackup(d.running, d.logs, d.supervisor.monitor)
}

// isStopped reports whether clients must get no response, as after a handover.
func (d *Door) isStopped() bool { return d.deps.CheckServing != nil && d.deps.CheckServing() != nil }

// maxMessageBytes returns the server's max_payload, which includes the headers.
func (d *Door) maxMessageBytes() int { return int(d.deps.MaxPayload + maxHeaderBytes) }

func (d *Door) newAccessControl(ctx context.Context) *clientauth.Control {
	return clientauth.New(ctx, clientauth.Deps{
		Secret:        d.secret,
		Running:       d.running,
		Auth:          d.deps.Auth,
		Grants:        d.grants,
		Owners:        d.deps.Owners,
		TLS:           d.deps.TLS,
		Limits:        d.deps.Door,
		Clock:         d.deps.Clock,
		Logger:        d.deps.Logger,
		Identify:      d.deps.Identify,
		ByCertificate: d.deps.ByCertificate,
		OriginOf:      func(c server.ClientAuthentication) filter.Origin { return d.listener.OriginOf(c) },
		PrepareMQTT:   func(id uint64, p auth.Principal) error { return d.legacy.Prepare(id, p) },
		SyncState:     d.deps.Service.Streams().CatchUp,
		IsStopped:     d.isStopped,
	})
}

func (d *Door) newListener(ctx context.Context, throttled prometheus.Counter) *filter.Listener {
	return filter.NewListener(ctx, filter.Deps{
		Addr:            d.cfg.Listen,
		WebSocketAddr:   d.deps.WebSocket.Listen,
		Origins:         d.deps.WebSocket.Origins,
		ServesMQTT:      d.deps.MQTT.Listen != "",
		MaxMessageBytes: d.maxMessageBytes(),
		Running:         d.running,
		Limits:          d.deps.Door,
		Certificates:    d.deps.TLS,
		Inboxes:         d.inboxes,
		Holds:           d.holds,
		Throttled:       throttled,
		Log:             d.deps.Logger,
		IsStopped:       d.isStopped,
		CatchUp:         d.access.CatchUp,
		IsStreamInbox:   inbox.NewStreamCache(d.running, d.access.PolicyVersion).IsStreamInbox,
		NewHandoff: func(client *embedded.LocalClient, proxied bool) filter.Handoff {
			return bridge.NewHandoff(d.running, client, proxied)
		},
	})
}

func (d *Door) newBridgeKeeper(ctx context.Context, metrics *bridge.Metrics) *bridge.Keeper {
	policy, _ := d.deps.Auth.(auth.Policy)
	return bridge.NewKeeper(ctx, d.running, bridge.Deps{
		NodeID:         d.deps.NodeID,
		Secret:         d.secret,
		InProcess:      d.deps.InProcess,
		MaxQueued:      maxPending(d.deps.MaxPayload),
		MaxPayload:     d.maxMessageBytes(),
		Service:        d.deps.Service,
		Events:         d.deps.Events,
		Auth:           d.deps.Auth,
		Policy:         policy,
		Access:         d.access,
		Grants:         d.access,
		Logs:           d.logs,
		Holds:          d.holds,
		Legacy:         d.legacy,
		Limits:         d.deps.Door,
		Metrics:        metrics,
		Clock:          d.deps.Clock,
		Log:            d.deps.Logger,
		Voters:         func() int { return countVoters(d.deps.Cluster) },
		AddressOf:      d.listener.AddressOf,
		SystemHandlers: d.systemHandlers,
	})
}

// systemHandlers returns the subjects of the system account on which nodes coordinate, with their handlers.
func (d *Door) systemHandlers(srv *server.Server) map[string]nats.MsgHandler {
	return map[string]nats.MsgHandler{
		inbox.ConflictSubjectOf(srv): d.inboxes.ServeConflict,
		inbox.StreamsSubject:         func(m *nats.Msg) { d.serveStreamInboxes(srv, m) },
		bridge.PauseSubject:          func(m *nats.Msg) { d.listener.PausePublishers(string(m.Data), bridge.PauseTime) },
		fullSubject:                  func(m *nats.Msg) { d.supervisor.space.recordFull(string(m.Data)) },
		replicas.HoldSubject:         d.holds.Serve,
		replicas.SnapshotSubject:     func(m *nats.Msg) { replicas.ServeSnapshot(srv, m) },
		replicas.ConsumersSubject:    func(m *nats.Msg) { replicas.ServeConsumers(srv, m) },
	}
}

func (d *Door) serveStreamInboxes(srv *server.Server, m *nats.Msg) {
	// Clients that have lost their permission on the asking node must not pull after this response.
	d.access.SyncPolicy(inbox.ConflictTimeout / 4)
	d.access.CatchUp()

	d.inboxes.ServeStreamInboxes(m, srv, func(stream string) bool {
		topic, _ := d.deps.Service.Streams().Topology().GetTopic(stream)
		return topic.Log
	})
}

func (d *Door) newSupervisor(ctx context.Context) *supervisor {
	s := &supervisor{
		ctx:      ctx,
		deps:     d.deps,
		cfg:      d.cfg,
		log:      d.deps.Logger,
		secret:   d.secret,
		running:  d.running,
		holds:    d.holds,
		listener: d.listener,
		access:   d.access,
		bridges:  d.bridges,
		legacy:   d.legacy,
		routes:   proxy.NewRoutes(d.running, d.deps.Cluster, d.deps.Logger),
		failed:   make(chan error, 1),
		stopMove: func() {},
	}
	s.monitor = s.newMonitor()
	s.parking = custody.NewParking(d.deps.Folder, &s.health.unmoved, d.deps.Logger)
	return s
}

func (d *Door) newEventLogs(ctx context.Context) *eventlog.Logs {
	return eventlog.New(ctx, eventlog.Deps{
		NodeID:     d.deps.NodeID,
		MaxPayload: d.deps.MaxPayload,
		Replicas:   func() int { return replicasFor(d.deps.Cluster) },
		Running:    d.running,
		Service:    d.deps.Service,
		Encoder:    d.encoder,
		Holds:      d.holds,
		Clock:      d.clusterTime,
		Log:        d.deps.Logger,
	})
}

func (d *Door) newExpiryGuard() *custody.ExpiryGuard {
	return custody.NewExpiryGuard(custody.ExpiryDeps{
		NodeID:      d.deps.NodeID,
		Folder:      d.deps.Folder,
		Disk:        d.deps.Disk,
		Clock:       d.deps.Clock,
		ClusterTime: d.clusterTime,
		Logger:      d.deps.Logger,
	})
}

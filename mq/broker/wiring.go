package broker

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/vhost"
	"nekoq/mq/broker/internal/bridge"
	"nekoq/mq/broker/internal/capture"
	"nekoq/mq/broker/internal/clientauth"
	"nekoq/mq/broker/internal/custody"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/eventlog"
	"nekoq/mq/broker/internal/filter"
	"nekoq/mq/broker/internal/grant"
	"nekoq/mq/broker/internal/inbox"
	"nekoq/mq/broker/internal/mqttimport"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/broker/internal/proxy"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/auth"
	"nekoq/services/clock"
)

// parts holds the parts of a broker. They know each other only through what is passed to them here. Where two
// need each other, a closure defers the look-up until both exist.
type parts struct {
	deps        Deps
	cfg         Config
	clusterTime clock.Clock // deps.Clock is the machine's
	secret      string      // the password of the broker's internal connections

	running    *bridge.Running
	holds      *replicas.Holds
	inboxes    *inbox.Registry
	grants     *grant.Issuer
	listener   *filter.Listener
	access     *clientauth.Control
	bridges    *bridge.Keeper
	supervisor *supervisor
	logs       *eventlog.Logs
	expiry     *custody.ExpiryGuard
	clockWatch *custody.ClockWatch
	backup     *custody.Backup
	mqttImport *mqttimport.Importer
	encoder    *protocol.TopicEncoder
}

// newParts creates and connects the parts. ctx ends their background work.
func newParts(ctx context.Context, deps Deps, cfg Config, clusterTime clock.Clock) *parts {
	p := &parts{deps: deps, cfg: cfg, clusterTime: clusterTime, secret: rand.Text()}

	// What the other parts share.
	p.running = &bridge.Running{}
	p.holds = &replicas.Holds{}
	p.inboxes = inbox.NewRegistry(p.running, p.deps.Cluster != nil)
	p.grants = grant.NewIssuer(p.deps.Auth, p.deps.Service.Streams().Topology)
	p.encoder = &protocol.TopicEncoder{Service: p.deps.Service, MaxPayload: p.deps.MaxPayload, ForMQTT: p.deps.MQTT.Listen != ""}
	metrics := bridge.NewMetrics(p.deps.Metrics, p.deps.Logger, p.running)

	// The parts that serve clients.
	p.access = p.newAccessControl(ctx)
	p.listener = p.newListener(ctx, metrics.Throttled)
	p.mqttImport = p.newMQTTImporter(ctx)
	p.logs = p.newEventLogs(ctx)
	p.bridges = p.newBridgeKeeper(ctx, metrics)

	// The parts that look after the server and its streams.
	p.supervisor = p.newSupervisor(ctx)
	p.expiry = p.newExpiryGuard()
	p.clockWatch = p.newClockWatch()
	p.backup = custody.NewBackup(p.running, p.logs, p.supervisor.monitor)
	return p
}

// isStopped reports whether clients must get no response, as after a handover.
func (p *parts) isStopped() bool { return p.deps.CheckServing != nil && p.deps.CheckServing() != nil }

// maxMessageBytes returns the server's max_payload, which includes the headers.
func (p *parts) maxMessageBytes() int { return int(p.deps.MaxPayload + maxHeaderBytes) }

func (p *parts) newAccessControl(ctx context.Context) *clientauth.Control {
	return clientauth.New(ctx, clientauth.Deps{
		Secret:        p.secret,
		Running:       p.running,
		Auth:          p.deps.Auth,
		Grants:        p.grants,
		Owners:        p.deps.Owners,
		TLS:           p.deps.TLS,
		Limits:        p.deps.Door,
		Clock:         p.deps.Clock,
		Logger:        p.deps.Logger,
		Identify:      p.deps.Identify,
		ByPassword:    p.deps.ByPassword,
		ByCertificate: p.deps.ByCertificate,
		OriginOf:      func(c server.ClientAuthentication) filter.Origin { return p.listener.OriginOf(c) },
		SyncState:     p.deps.Service.Streams().CatchUp,
		IsStopped:     p.isStopped,
	})
}

func (p *parts) newListener(ctx context.Context, throttled prometheus.Counter) *filter.Listener {
	return filter.NewListener(ctx, filter.Deps{
		Addr:            p.cfg.Listen,
		WebSocketAddr:   p.deps.WebSocket.Listen,
		Origins:         p.deps.WebSocket.Origins,
		ServesMQTT:      p.deps.MQTT.Listen != "",
		MaxMessageBytes: p.maxMessageBytes(),
		Running:         p.running,
		Limits:          p.deps.Door,
		Connections:     p.deps.Door.NewConnLimit("mq.nats.max_connections", p.cfg.MaxConnections),
		Certificates:    p.deps.TLS,
		Inboxes:         p.inboxes,
		Holds:           p.holds,
		AdmitUpdate:     func() { p.supervisor.admitUpdate() },
		Throttled:       throttled,
		Log:             p.deps.Logger,
		IsStopped:       p.isStopped,
		CatchUp:         p.access.CatchUp,
		IsStreamInbox:   inbox.NewStreamCache(p.running, p.access.PolicyVersion).IsStreamInbox,
		EnterHost: func(user string) (func(), error) {
			return p.deps.Service.AdmitConnection(vhost.Default, user, false /* replaces */)
		},
		NewHandoff: func(client *embedded.LocalClient, proxied bool) filter.Handoff {
			return bridge.NewHandoff(p.running, client, proxied)
		},
	})
}

func (p *parts) newBridgeKeeper(ctx context.Context, metrics *bridge.Metrics) *bridge.Keeper {
	policy, _ := p.deps.Auth.(auth.Policy)
	return bridge.NewKeeper(ctx, p.running, bridge.Deps{
		NodeID:         p.deps.NodeID,
		Secret:         p.secret,
		InProcess:      p.deps.InProcess,
		MaxQueued:      maxPending(p.deps.MaxPayload),
		MaxPayload:     p.maxMessageBytes(),
		Service:        p.deps.Service,
		Events:         p.deps.Events,
		Auth:           p.deps.Auth,
		Policy:         policy,
		Access:         p.access,
		Grants:         p.access,
		Logs:           p.logs,
		Holds:          p.holds,
		Limits:         p.deps.Door,
		Metrics:        metrics,
		Clock:          p.deps.Clock,
		Log:            p.deps.Logger,
		Voters:         func() int { return countVoters(p.deps.Cluster) },
		ForgetLost:     func(stream string) { p.supervisor.forgetLost(stream) },
		AddressOf:      p.listener.AddressOf,
		SystemHandlers: p.systemHandlers,
	})
}

// systemHandlers returns the subjects of the system account on which nodes coordinate, with their handlers.
func (p *parts) systemHandlers(srv *server.Server) map[string]nats.MsgHandler {
	return map[string]nats.MsgHandler{
		inbox.ConflictSubjectOf(srv): p.inboxes.ServeConflict,
		inbox.StreamsSubject:         func(m *nats.Msg) { p.serveStreamInboxes(srv, m) },
		bridge.PauseSubject:          func(m *nats.Msg) { p.listener.PausePublishers(string(m.Data), bridge.PauseTime) },
		fullSubject:                  func(m *nats.Msg) { p.supervisor.space.recordFull(string(m.Data)) },
		liftSubject:                  func(m *nats.Msg) { p.supervisor.space.account.serveLift(srv, m) },
		capture.ResendSubjects:       func(m *nats.Msg) { capture.ServeResend(srv, m) },
		replicas.HoldSubject:         p.holds.Serve,
		replicas.SnapshotSubject:     func(m *nats.Msg) { replicas.ServeSnapshot(srv, m) },
		replicas.ConsumersSubject:    func(m *nats.Msg) { replicas.ServeConsumers(srv, m) },
	}
}

func (p *parts) serveStreamInboxes(srv *server.Server, m *nats.Msg) {
	// Clients that have lost their permission on the asking node must not pull after this response.
	p.access.SyncPolicy(inbox.ConflictTimeout / 4)
	p.access.CatchUp()

	p.inboxes.ServeStreamInboxes(m, srv, func(stream string) bool {
		topic, _ := p.deps.Service.Streams().Topology().GetTopic(stream)
		return topic.Log
	})
}

func (p *parts) newSupervisor(ctx context.Context) *supervisor {
	s := &supervisor{
		ctx:      ctx,
		deps:     p.deps,
		cfg:      p.cfg,
		log:      p.deps.Logger,
		secret:   p.secret,
		running:  p.running,
		holds:    p.holds,
		listener: p.listener,
		access:   p.access,
		bridges:  p.bridges,
		routes:   proxy.NewRoutes(p.running, p.deps.Cluster, p.deps.Logger),
		failed:   make(chan error, 1),
		stopMove: func() {},
	}
	s.monitor = s.newMonitor(p.clusterTime)
	s.parking = custody.NewParking(p.deps.Folder, &s.health.unmoved, p.deps.Logger)
	return s
}

func (p *parts) newEventLogs(ctx context.Context) *eventlog.Logs {
	return eventlog.New(ctx, eventlog.Deps{
		NodeID:      p.deps.NodeID,
		MaxPayload:  p.deps.MaxPayload,
		MaxPending:  maxPending(p.deps.MaxPayload),
		Replicas:    func() int { return replicasFor(p.deps.Cluster) },
		Running:     p.running,
		Service:     p.deps.Service,
		Encoder:     p.encoder,
		Holds:       p.holds,
		AdmitUpdate: func() { p.supervisor.admitUpdate() },
		Clock:       p.clusterTime,
		Log:         p.deps.Logger,
	})
}

func (p *parts) newExpiryGuard() *custody.ExpiryGuard {
	return custody.NewExpiryGuard(custody.ExpiryDeps{
		NodeID:      p.deps.NodeID,
		Folder:      p.deps.Folder,
		Disk:        p.deps.Disk,
		Clock:       p.deps.Clock,
		ClusterTime: p.clusterTime,
		Logger:      p.deps.Logger,
	})
}

func (p *parts) newClockWatch() *custody.ClockWatch {
	return custody.NewClockWatch(custody.ClockDeps{
		NodeID:      p.deps.NodeID,
		Folder:      p.deps.Folder,
		Running:     p.running,
		Clock:       p.deps.Clock,
		ServerTime:  time.Now,
		ClusterTime: p.clusterTime,
		Logger:      p.deps.Logger,
	})
}

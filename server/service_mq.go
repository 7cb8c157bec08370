package server

import (
	"context"
	"crypto/tls"
	"net"

	"nekoq/configs"
	"nekoq/mq"
	"nekoq/mq/amqp"
	"nekoq/mq/api"
	"nekoq/mq/broker"
	"nekoq/mq/grpcapi"
	"nekoq/mq/mqtt"
	"nekoq/mq/rest"
	"nekoq/server/internal/clientlist"
	"nekoq/server/system"
	"nekoq/services/errs"
	"nekoq/services/grpclistener"
	"nekoq/services/lease/leasetable"
	"nekoq/services/operation"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/reseal"
	"nekoq/services/state"
	"nekoq/services/wire"
)

const (
	compNATS = "nats"
	compGRPC = grpclistener.Name
	compAMQP = amqp.Name
	compMQTT = mqtt.Name
)

var mqService = service{
	name: "mq", toggle: "mq", needs: []string{compLease},
	register: func(reg *state.Registry, shared byType) {
		mq.Register(reg)
		broker.Register(reg)
		mq.RegisterLeases(reg, mustGet[*leasetable.Owners](shared))
	},
	start: func(_ context.Context, n *node) (running, error) {
		s, err := mq.New(mq.Deps{
			Replica: n.replica, Events: n.hub, Leases: n.leases, Owners: n.owners, Keys: n.keys, Outgoing: n.outgoing,
			Clock: n.clock, Logger: n.log, Metrics: n.scrapeMetrics, Peers: n.cluster, Auth: n.auth, Passwords: n.access.Passwords(),
			AMQPAddr:      func() net.Addr { return n.catalog.addr(compAMQP) },
			AMQPConsumers: mqWiring{n}.amqpConsumers, NativeClients: n.clientPort.Clients,
			AlternateChecker: pipelinesWiring{n}.alternateChecker,
		}, n.cfg.MQ)
		if err == nil {
			err = s.LoadDefinitions()
		}
		if err != nil {
			return running{}, err
		}
		s.SampleRates()
		mqWiring{n}.startMQTTService(s)
		n.catalog.add(running{attentionRules: memoryRules(n)})
		return running{
			instance: s, reload: func(c *configs.Config) { s.SetConfig(c.MQ) }, operations: s.Operations(), forms: rest.Forms(), drain: s.Drain,
			stop:          instance[*mqtt.Service](n).Stop,
			searchFinders: s.Finders(), watchSubjects: s.Subjects(), attentionRules: s.Rules(), alertConditions: s.Conditions(),
			reseal:  []reseal.Source{s.Reseal},
			ownWork: []ownWork{mqWiring{n}.ownWork(s)},
			peerCalls: func(mux *wire.Mux) {
				s.ServePeers(mux)
				mqWiring{n}.managementNode().ServePeers(mux)
				streamHealth{n}.servePeers(mux)
				amqp.ServePeers(mux, func() *amqp.Listener { return instance[*amqp.Listener](n) })
			},
		}, nil
	},
	listeners: func(n *node) []listener {
		w := mqWiring{n}
		return []listener{{
			name: compGRPC, setting: "mq.grpc.listen",
			start: w.startGRPC, needsPort: true, finishLimit: finishLimit{timeout: grpclistener.DrainTimeout, fixed: true}, // as for etcd's watchers
			clients: func() system.Connections { return clientlist.Of(compGRPC, instance[*grpcapi.Listener](n)) },
		}, {
			name: compAMQP, setting: "mq.amqp.listen", resolve: w.amqpAddress,
			start: w.startAMQP, needsPort: true, finishLimit: finishLimit{timeout: amqp.DrainTimeout, fixed: true},
			ready:   func(ctx context.Context) error { return instance[*mq.Service](n).AwaitDefinitions(ctx) },
			clients: func() system.Connections { return clientlist.OfAMQP(instance[*amqp.Listener](n)) },
		}, {
			name: compNATS, setting: "mq.nats.listen",
			start: w.startNATS, needsSockets: true, knowsRemoval: true, finishLimit: finishLimit{timeout: n.cfg.NATS.DrainTimeout, fixed: true},
			ready:   func(ctx context.Context) error { return instance[*broker.Door](n).Ready(ctx) },
			clients: func() system.Connections { return clientlist.OfNATS(instance[*broker.Door](n)) },
		}, w.mqttListener(), w.managementListener()}
	},
}

// requireMQ returns the mq service for another service that needs topics or queues.
func requireMQ(n *node) (*mq.Service, error) {
	if s := instance[*mq.Service](n); s != nil {
		return s, nil
	}
	return nil, errs.New(errs.ServiceOff, "topics and queues need the service mq, which is disabled on this node (services.mq)")
}

type mqWiring struct{ *node }

// ownWork has no limit of its own, so a sole node does not wait for webhooks.
func (w mqWiring) ownWork(s *mq.Service) ownWork {
	return ownWork{await: s.AwaitWebhooks, stopTaking: func() {
		s.StopWebhooks()
		if w.shutdown.isSole() {
			s.EndCalls()
		}
	}}
}

func (w mqWiring) startGRPC(context.Context) (runningListener, error) {
	deps := grpcapi.Deps{Deps: grpcDeps(w.node), Gate: w.newGate(), Operations: w.catalog.operations(), Metrics: w.metrics}
	return grpcapi.Start(deps, w.cfg.GRPC)
}

// amqpAddress resolves amqp.Auto. RabbitMQ may need the port, so clusters and programs that embed a node
// do not take it unasked.
func (w mqWiring) amqpAddress() string {
	switch {
	case w.cfg.AMQP.Listen != amqp.Auto:
		return w.cfg.AMQP.Listen
	case w.isCluster() || w.deps.Loaded == nil:
		return ""
	}
	return "127.0.0.1:5672"
}

func (w mqWiring) amqpConsumers(fn func(queue, tag string, client api.ConsumerClient)) {
	if l := instance[*amqp.Listener](w.node); l != nil {
		l.Consumers(fn)
	}
}

func (w mqWiring) startAMQP(context.Context) (runningListener, error) {
	deps := amqp.Deps{
		Service: instance[*mq.Service](w.node), Replica: w.replica, Events: w.hub, Door: w.inbound.Door(compAMQP),
		Clock: w.clock, Admit: w.admitListener,
		Auth: w.auth, Owners: w.owners,
		Identify: w.access.Identify, ByPassword: w.access.IdentifyByPassword, ByCertificate: w.authn.ByCertificate,
		Standalone: !w.isCluster(), Version: version, MaxMessageBytes: w.cfg.MQ.MaxMessageBytes, MemoryBytes: w.cfg.Doors.MemoryBytes,
		Logger: w.log, Metrics: w.metrics,
	}
	if w.isCluster() {
		deps.Peers = w.peers
	}

	l, err := amqp.Start(deps, amqp.Config{Listen: w.amqpAddress()})
	if err != nil && w.cfg.AMQP.Listen == amqp.Auto {
		return skippedListener{"off, because " + w.amqpAddress() + " is in use; set mq.amqp.listen to another address"}, nil
	}
	return l, err
}

func (w mqWiring) startMQTTService(messaging *mq.Service) {
	s := mqtt.New(mqtt.Deps{
		MQ: messaging, Replica: w.replica, Events: w.hub, Auth: w.auth, Owners: w.owners, Clock: w.clock, Logger: w.log, Metrics: w.scrapeMetrics,
	}, mqtt.Config(w.cfg.MQTT))
	w.catalog.add(running{instance: s, operations: s.Operations(), attentionRules: s.Rules()})
}

// mqttListener needs the NATS listener, which also lists its clients. A simulated network has none, so that
// all messages go through the log there.
func (w mqWiring) mqttListener() listener {
	l := listener{
		name: compMQTT, setting: "mq.mqtt.listen", start: w.startMQTT, needsPort: true,
		finishLimit: finishLimit{timeout: mqtt.DrainTimeout, fixed: true},
	}
	if w.cfg.NATS.Listen != "" {
		l.needs = []string{compNATS}
	} else if w.deps.Network == nil {
		l.resolve = func() string { return "" }
	}
	return l
}

func (w mqWiring) startMQTT(context.Context) (runningListener, error) {
	return instance[*mqtt.Service](w.node).Listen(mqtt.ListenerDeps{
		Door: w.inbound.Door(compNATS), TLS: w.certs.TLS, Admit: w.admitListener,
		Identify: w.access.Identify, ByPassword: w.access.IdentifyByPassword, ByCertificate: w.authn.ByCertificate,
		Standalone: !w.isCluster(), MaxMessageBytes: w.cfg.MQ.MaxMessageBytes, MemoryBytes: w.cfg.Doors.MemoryBytes,
	})
}

func (w mqWiring) startNATS(ctx context.Context) (runningListener, error) {
	deps := broker.Deps{
		NodeID: w.cfg.Node.ID, Service: instance[*mq.Service](w.node), Events: w.hub, Auth: w.auth, Owners: w.owners,
		Identify: w.access.Identify, ByPassword: w.access.IdentifyByPassword, TLS: w.certs.TLS, ByCertificate: w.authn.ByCertificate,
		Folder: w.dir.Join(broker.FolderName), Disk: w.disk, Temporary: w.dir.Temporary, CheckServing: w.site.CheckServing,
		MQTT: w.cfg.MQTT, WebSocket: w.cfg.WebSocket, MaxPayload: w.cfg.MQ.MaxMessageBytes, InProcess: w.deps.InProcess,
		Door: w.inbound.Door("nats"), Clock: w.clock, Logger: w.log, Metrics: w.metrics,
	}
	if w.isCluster() {
		deps.Cluster = natsCluster(w)
	}
	d, err := broker.New(deps, w.cfg.NATS)
	if err != nil {
		return nil, err
	}

	w.catalog.add(running{attentionRules: d.Rules()})
	instance[*mqtt.Service](w.node).UseBroker(d.ForMQTT())
	return d, d.Start(ctx)
}

// natsCluster gives the NATS listener the membership, from which it builds its routes.
type natsCluster struct{ *node }

// ID is empty below the floor. The embedded server then stays off, and takes over no stream from the nodes of an older release.
func (c natsCluster) ID() string {
	if c.machine.IsBelowFloor() {
		return ""
	}
	return c.peers.ClusterID()
}

func (c natsCluster) WasRemoved(id string) bool { return c.peers.WasRemoved(id) }

// Members gives a read replica its role even while it leaves or catches up.
func (c natsCluster) Members() []peerapi.Member {
	members := c.peers.Members()
	for i, m := range members {
		if c.peers.IsReplica(m.ID) {
			members[i].Role = peerapi.RoleReplica
		}
	}
	return members
}

// Secure returns the TLS configuration of the routes, or nil if they use none.
func (c natsCluster) Secure() *tls.Config { return c.peers.RouteTLS() }

// Ask returns the status of another node's NATS listener.
func (c natsCluster) Ask(ctx context.Context, node string) (*api.NATS, error) {
	return operation.CallNode(ctx, c.cluster, node, &api.GetNATS, &api.NATSRequest{OnNode: operation.OnNode{Node: node}})
}

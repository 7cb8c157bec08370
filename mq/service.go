// Package mq is the messaging service. Topics route messages to queues, and consumer groups receive them from there.
//
// The package validates requests and converts between the API and the stored formats (internal/table). It
// also serves waiting consumers (poolSet), fires timers on the leader (leader.go) and sends webhooks.
// Queues are part of the replicated state, so a message is as durable as a key. The messages of
// at_most_once topics (direct.go) and event logs (event_log.go) go through the NATS listener instead.
//
// A Service is safe for concurrent use. Package server, the messaging listeners and other services' tests
// import this package.
package mq

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/wake"
	"nekoq/mq/api"
	"nekoq/mq/internal/table"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/access/credentials"
	"nekoq/services/access/rabbitmq"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/lease"
	"nekoq/services/lease/leasetable"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// TopicTopology is the watch topic that reports changes of the topology.
const TopicTopology = topology.TopicTopology

// Register declares the service's tables and commands.
func Register(reg *state.Registry) { table.Register(reg) }

// RegisterLeases declares the leases on which the connections of the AMQP and MQTT listeners depend.
func RegisterLeases(reg *state.Registry, leases *leasetable.Owners) {
	amqptable.RegisterLeases(reg, leases, mqtttable.OnLeaseEnded)
}

// Deps holds the dependencies of a Service.
type Deps struct {
	Replica replica.Replica
	Events  watch.Source
	Leases  *lease.Service // its clock times the acknowledgement deadlines
	Keys    *seal.Keyring  // encrypts webhook secrets; nil is an empty keyring
	Owners  owner.Checker  // checks the permissions of webhook owners
	// Outgoing restricts the addresses of webhooks. Nil applies the default rules.
	Outgoing *outgoing.Guard
	Clock    clock.Clock           // nil selects the system clock
	Logger   *slog.Logger          // nil discards
	Metrics  prometheus.Registerer // nil for none
	Peers    Peers                 // nil for a single node
	// AMQPAddr returns the address of the AMQP listener, or nil if that is off. It may be nil.
	AMQPAddr func() net.Addr
	// AMQPConsumers lists the consumers of the AMQP listener. It may be nil.
	AMQPConsumers func(fn func(queue, tag string, client api.ConsumerClient))
	// NativeClients lists the connections of the client port. It may be nil.
	NativeClients func(fn func(p auth.Principal, since time.Time))
	// Auth checks the permissions that depend on the state. Nil allows everything.
	Auth auth.Authorizer
	// Passwords hashes those of RabbitMQ's users. It is nil if the state has no users and roles.
	Passwords *credentials.Passwords
	// AlternateChecker returns what must accept that a topic gets an alternate. It and its result may be nil.
	AlternateChecker func(topic string) replica.Checker
}

// node is what every part of the service needs of the node that it runs on.
type node struct {
	replica replica.Replica
	events  watch.Source
	clock   clock.Clock
	log     *slog.Logger
}

// Service is the messaging service of one node.
type Service struct {
	node
	auth auth.Authorizer

	accounts *rabbitmq.Accounts // nil without Deps.Passwords
	cfg      atomic.Pointer[Config]

	amqpAddr         func() net.Addr
	alternateChecker func(topic string) replica.Checker // may be nil

	limiter   publishLimiter
	timers    timerLoop
	logs      eventLogs
	pools     *poolSet
	webhooks  *webhooks
	calls     callSet
	nats      natsLink
	receivers directReceivers
	members   memberRegistry
	sessions  sessionRegistry
	consumers consumerDirectory
	rates     rateHistory
	hosts     hostUsage

	// These bring in definitions and messages from elsewhere.
	startup      startupImport
	fromRabbitMQ rabbitMQMigration
	fromNATS     natsMigration
	fromBackup   queueRestorer

	stopCtx context.Context // cancelled by Drain
	stop    context.CancelFunc
	running sync.WaitGroup
	settled wake.Broadcast // wakes subscriptions when messages are settled through this node
}

// New creates the service and registers its leader loops. It must be called before the replica starts, so
// that the loops are registered when this node first becomes leader.
func New(d Deps, cfg Config) (*Service, error) {
	if problems := cfg.Validate(); len(problems) > 0 {
		return nil, errors.Join(problems...)
	}

	n := node{
		replica: d.Replica,
		events:  d.Events,
		clock:   cmp.Or(d.Clock, clock.System()),
		log:     cmp.Or(d.Logger, slog.New(slog.DiscardHandler)),
	}
	s := &Service{node: n, amqpAddr: d.AMQPAddr, alternateChecker: d.AlternateChecker}
	s.auth = cmp.Or[auth.Authorizer](d.Auth, auth.AllowAll{})
	if d.Passwords != nil {
		checkHost := func(host string) error { return s.topology().CheckVirtualHost(host) }
		s.accounts = &rabbitmq.Accounts{Replica: d.Replica, Auth: s.auth, Passwords: d.Passwords, Peers: d.Peers, CheckHost: checkHost}
	}
	s.cfg.Store(&cfg)
	s.limiter = publishLimiter{node: n, cfg: &s.cfg}
	s.hosts = hostUsage{node: n, peers: d.Peers, connections: map[string]*hostConnections{}}
	s.timers = timerLoop{node: n, cfg: &s.cfg}
	s.logs = eventLogs{node: n, nats: &s.nats, submitTopic: s.submitTopic}

	s.sessions = sessionRegistry{all: map[*session]struct{}{}, closed: map[sessionKey][]*session{}}
	s.receivers = directReceivers{node: n, nats: &s.nats, groups: map[groupKey]*directReceiver{}}
	s.members = memberRegistry{node: n, nats: &s.nats, groups: map[groupKey]map[string]*member{}}
	s.pools = newPoolSet(n, d.Peers, &s.sessions)
	s.webhooks = newWebhooks(s, &d)
	s.consumers = consumerDirectory{
		node:          n,
		peers:         d.Peers,
		sessions:      &s.sessions,
		members:       &s.members,
		nats:          &s.nats,
		amqpConsumers: d.AMQPConsumers,
		nativeClients: d.NativeClients,
	}

	s.startup = startupImport{node: n, importFile: s.importDefinitionsFile}
	s.fromRabbitMQ = rabbitMQMigration{node: n, limiter: &s.limiter}
	s.fromNATS = natsMigration{node: n, nats: &s.nats}
	s.fromBackup = queueRestorer{node: n, limiter: &s.limiter}

	s.stopCtx, s.stop = context.WithCancel(context.Background())
	s.calls.ended, s.calls.end = context.WithCancel(s.stopCtx)
	d.Leases.TickWhile(queuetable.AnyHeld, queuetable.Held)
	if d.Metrics != nil {
		d.Metrics.MustRegister(collector{s}, &s.hosts)
	}

	s.replica.OnLeader("messages", s.timers.lead)
	s.replica.OnLeader("policies", s.scanPolicies)
	s.replica.OnLeader("webhooks", s.webhooks.lead)
	return s, nil
}

// SetConfig replaces the settings at run time. Only fields tagged live may differ from the current ones.
func (s *Service) SetConfig(cfg Config) { s.cfg.Store(&cfg) }

// Drain aborts the requests of webhooks, fails all waiting Take calls, and waits until the pools and the rate sampler
// have stopped.
func (s *Service) Drain(ctx context.Context) error {
	s.abortWebhooks(ctx)
	s.stop()
	s.pools.drain()
	s.running.Wait()
	return nil
}

// Operations returns the service's operations for the listeners to serve.
func (s *Service) Operations() []*operation.Operation {
	maxBytes := s.cfg.Load().MaxPublishBytes
	return []*operation.Operation{
		api.SetTopic.Do(s.SetTopic), api.GetTopic.Do(s.getTopicWithLog), api.ListTopics.Do(s.listTopicsWithLogs), api.DeleteTopic.Do(s.DeleteTopic),
		api.SetQueue.Do(s.SetQueue), api.GetQueue.Do(s.GetQueue), api.ListQueues.Do(s.ListQueues), api.DeleteQueue.Do(s.DeleteQueue),
		api.PauseQueue.Do(s.PauseQueue), api.ResumeQueue.Do(s.ResumeQueue),
		api.SetGroup.Do(s.SetGroup), api.DeleteGroup.Do(s.DeleteGroup),
		api.Bind.Do(s.Bind), api.Unbind.Do(s.Unbind), api.ListBindings.Do(s.ListBindings),
		api.Publish.Do(s.Publish).BodyUpTo(maxBytes * 3 / 2), api.Send.Do(s.send).BodyUpTo(maxBytes),
		api.Enqueue.Do(s.Enqueue).BodyUpTo(maxBytes * 3 / 2), api.Forward.Do(s.Forward).BodyUpTo(maxBytes * 3 / 2),
		api.Take.Do(s.Take), api.Next.Do(s.Take), api.Settle.Do(s.Settle),
		api.Peek.Do(s.Peek), api.RetryByID.Do(s.RetryByID), api.RejectByID.Do(s.RejectByID),
		api.Purge.Do(s.Purge), api.PurgeLog.Do(s.PurgeLog), api.Seek.Do(s.Seek),
		api.ListDead.Do(s.ListDead), api.Redrive.Do(s.Redrive), api.DropDead.Do(s.DropDead),
		api.ListDelayed.Do(s.ListDelayed), api.Cancel.Do(s.Cancel), api.CancelEnqueued.Do(s.CancelEnqueued),
		api.Prepare.Do(s.Prepare).BodyUpTo(maxBytes * 3 / 2), api.Finish.Do(s.Finish),
		api.ListPrepared.Do(s.ListPrepared), api.WatchPrepared.Open(s.WatchPrepared),
		api.Subscribe.Open(s.Subscribe), api.ListConsumers.Do(s.ListConsumers), api.GetRates.Do(s.GetRates),
		api.SetVirtualHost.Do(s.SetVirtualHost), api.GetVirtualHost.Do(s.GetVirtualHost),
		api.ListVirtualHosts.Do(s.ListVirtualHosts), api.DeleteVirtualHost.Do(s.DeleteVirtualHost),
		api.SetPolicy.Do(s.SetPolicy), api.ListPolicies.Do(s.ListPolicies), api.DeletePolicy.Do(s.DeletePolicy),
		api.ConfigureQueue.Do(s.ConfigureQueue),
		api.ImportDefinitionsFile.Do(s.importDefinitionsFile).BodyUpTo(api.MaxDefinitionsFile * 3 / 2),
		api.ExportDefinitionsFile.Do(s.exportDefinitionsFile),
		api.GetNATS.Do(s.GetNATS), api.GetAMQP.Do(s.GetAMQP),
		api.CompareDefinitions.Do(s.fromRabbitMQ.compareDefinitions).BodyUpTo(maxDefinitionsBytes),
		api.ImportDefinitions.Do(s.fromRabbitMQ.importDefinitions).BodyUpTo(maxDefinitionsBytes),
		api.ImportMessages.Do(s.fromRabbitMQ.importMessages).BodyUpTo(maxBytes*4/3 + maxEnvelopesBytes),
		api.RestoreQueue.Do(s.fromBackup.restoreQueue),
		api.RestoreBinding.Do(s.fromBackup.restoreBinding),
		api.RestoreMessages.Do(s.fromBackup.restoreMessages).BodyUpTo(maxRestoreBytes),
		api.GetJetStream.Do(s.fromNATS.describe), api.ReadJetStream.Do(s.fromNATS.read), api.ImportJetStream.Do(s.fromNATS.write),
		api.ExportJetStream.Send(s.fromNATS.export), api.SyncJetStream.Do(s.fromNATS.sync),
		api.CallTopic.Do(s.Call), api.Ask.Do(s.Ask), api.Reply.Do(s.Reply), api.ReadLog.Do(s.ReadLog),
		api.SetWebhook.Do(s.SetWebhook), api.ListWebhooks.Do(s.ListWebhooks), api.DeleteWebhook.Do(s.DeleteWebhook),
	}
}

// view returns a read view, which is linearizable unless stale is set.
func (n *node) view(ctx context.Context, stale bool) (*state.View, error) {
	view, _, err := n.replica.View(ctx, replica.ConsistencyOf(stale))
	return view, err
}

// topology returns this node's current topology, which may be stale.
func (n *node) topology() *topology.Topology {
	topo, _ := n.replica.Current(topology.Index).(*topology.Topology)
	return topo
}

// catchUpUnless waits until this node's topology is current, unless that already has what a request needs. The
// client may have created it through another node a moment ago.
func (n *node) catchUpUnless(ctx context.Context, isKnown bool) error {
	if isKnown {
		return nil
	}
	_, err := n.linearizableTopology(ctx)
	return err
}

// linearizableTopology returns the topology from a linearizable read.
func (n *node) linearizableTopology(ctx context.Context) (*topology.Topology, error) {
	return replica.Read(ctx, n.replica, replica.Linearizable, topology.Read)
}

// Package mq is messages: topics that route them to queues, and groups of workers that take
// them.
//
// It owns what messages mean: the checks and conversions between its operations and what is
// stored (internal/table), the waiting for messages (pool.go), and the leader's loop that
// brings in what is due (loop.go). Queues are part of the replicated state, so a message is
// as durable as a key.
//
// A Service is safe for concurrent use. The composition, the doors of messages and other
// services' tests import it.
package mq

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/mq/api"
	"nekoq/mq/internal/table"
	"nekoq/services/clock"
	"nekoq/services/lease"
	"nekoq/services/limits"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The topics of events: a changed topology, and the number of a group that got something.
const (
	TopicTopology = table.TopicTopology
	TopicReady    = table.TopicReady
)

// Register declares the tables and commands of messages.
func Register(reg *state.Registry) { table.Register(reg) }

// Deps are what a Service is wired to.
type Deps struct {
	Replica replica.Replica
	Events  watch.Source
	Leases  *lease.Service // whose clock measures how long workers hold messages
	Keys    *seal.Keyring  // that seal the keys of webhooks; nil has none
	Owners  owner.Checker  // of webhooks
	// Outgoing says which addresses webhooks may have; nil has the usual rules.
	Outgoing *outgoing.Guard
	Clock    clock.Clock           // nil is the system's
	Logger   *slog.Logger          // nil discards
	Metrics  prometheus.Registerer // nil for none
	Peers    Peers                 // nil for a single node
}

// Service is the messages of one node.
type Service struct {
	replica  replica.Replica
	events   watch.Source
	peers    Peers
	keys     *seal.Keyring
	owners   owner.Checker
	outgoing *outgoing.Guard
	clock    clock.Clock
	log      *slog.Logger
	cfg      atomic.Pointer[Config]

	mu        sync.Mutex
	pools     map[poolKey]*pool
	ended     context.Context // ends the pools
	end       context.CancelFunc
	running   sync.WaitGroup
	settled   notifier // tells subscriptions that receipts were settled here
	network   atomic.Pointer[Network]
	listeners directReceivers
	members   memberRegistry
	rates     rateHistory
	messages  limits.Rate   // that are stored
	bytes     limits.Rate   // of them
	direct    atomic.Uint64 // messages that came without being stored

	leads      atomic.Bool   // this node does
	postponed  atomic.Uint64 // the due time of the last warning that work waits for the upgrade
	leadership notifier
}

// New makes the service and hangs its loop on the leadership. It is called before the replica
// starts.
func New(d Deps, cfg Config) (*Service, error) {
	if bad := cfg.Validate(); len(bad) > 0 {
		return nil, errors.Join(bad...)
	}

	s := &Service{replica: d.Replica, events: d.Events, peers: d.Peers, keys: d.Keys, owners: d.Owners, outgoing: d.Outgoing, clock: d.Clock, log: d.Logger, pools: map[poolKey]*pool{}, listeners: directReceivers{groups: map[poolKey]*directReceiver{}}, members: memberRegistry{groups: map[poolKey]map[string]*member{}}}
	s.cfg.Store(&cfg)
	if s.keys == nil {
		s.keys = seal.NewKeyring()
	}
	if s.clock == nil {
		s.clock = clock.System()
	}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}

	s.ended, s.end = context.WithCancel(context.Background())
	d.Leases.TickWhile(table.AnyHeld, table.Held)
	if d.Metrics != nil {
		d.Metrics.MustRegister(collector{s})
	}

	s.replica.OnLeader("messages", s.lead)
	s.replica.OnLeader("webhooks", s.leadWebhooks)
	return s, nil
}

// SetConfig takes other settings over while the service runs. Only those with the tag live may
// differ from the present ones.
func (s *Service) SetConfig(cfg Config) { s.cfg.Store(&cfg) }

// Drain ends those who wait for messages.
func (s *Service) Drain(context.Context) error {
	s.mu.Lock()
	s.end() // no pool begins from now on
	s.mu.Unlock()
	s.running.Wait()
	return nil
}

// Operations gives what messages can do, for the doors.
func (s *Service) Operations() []*operation.Operation {
	most := s.cfg.Load().MaxPublishBytes
	return []*operation.Operation{
		api.SetTopic.Do(s.SetTopic), api.GetTopic.Do(s.GetTopic), api.ListTopics.Do(s.ListTopics), api.DeleteTopic.Do(s.DeleteTopic),
		api.SetQueue.Do(s.SetQueue), api.GetQueue.Do(s.GetQueue), api.ListQueues.Do(s.ListQueues), api.DeleteQueue.Do(s.DeleteQueue),
		api.SetGroup.Do(s.SetGroup), api.DeleteGroup.Do(s.DeleteGroup),
		api.Bind.Do(s.Bind), api.Unbind.Do(s.Unbind), api.ListBindings.Do(s.ListBindings),
		api.Publish.Do(s.Publish).BodyUpTo(most * 3 / 2), api.Send.Do(s.send).BodyUpTo(most), api.Take.Do(s.Take), api.Next.Do(s.Take), api.Settle.Do(s.Settle),
		api.Peek.Do(s.Peek), api.Purge.Do(s.Purge), api.Seek.Do(s.Seek),
		api.ListDead.Do(s.ListDead), api.Redrive.Do(s.Redrive), api.DropDead.Do(s.DropDead),
		api.ListDelayed.Do(s.ListDelayed), api.Cancel.Do(s.Cancel),
		api.Prepare.Do(s.Prepare).BodyUpTo(most * 3 / 2), api.Finish.Do(s.Finish), api.ListPrepared.Do(s.ListPrepared), api.WatchPrepared.Open(s.WatchPrepared),
		api.Subscribe.Open(s.Subscribe), api.ListConsumers.Do(s.ListConsumers), api.GetRates.Do(s.GetRates),
		api.GetNATS.Do(s.GetNATS), api.CallTopic.Do(s.Call), api.Ask.Do(s.Ask), api.Reply.Do(s.Reply), api.ReadLog.Do(s.ReadLog),
		api.SetWebhook.Do(s.SetWebhook), api.ListWebhooks.Do(s.ListWebhooks), api.DeleteWebhook.Do(s.DeleteWebhook),
	}
}

// view gives a read view, linearizable unless stale is asked for.
func (s *Service) view(ctx context.Context, stale bool) (*state.View, error) {
	view, _, err := s.replica.View(ctx, replica.ConsistencyOf(stale))
	return view, err
}

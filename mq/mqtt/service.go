// Package mqtt serves MQTT 3.1.1 and 5 from the replicated state. DESIGN.md follows a message through it.
//
// Every node with the messaging service has a Service, which fires timers and publishes wills while it leads,
// and has the operators' operations. A node with an MQTT port also has a Listener. Both are safe for
// concurrent use. Only the server's wiring and configuration import the package.
package mqtt

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/share"
	"nekoq/mq"
	"nekoq/mq/internal/mqttlink"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// Name identifies the listener in rate limits. Access rules, TLS settings and the audit log count it as nats.
const Name = "mqtt"

// accessName is the listener of an MQTT client's principal.
const accessName = "nats"

// Deps holds the dependencies of a Service. All are required.
type Deps struct {
	MQ      *mq.Service
	Replica replica.Replica
	Events  watch.Source
	Auth    auth.Authorizer
	Owners  owner.Checker // checks the permissions of wills
	Clock   clock.Clock
	Logger  *slog.Logger
	Metrics prometheus.Registerer
}

// Service is the part of MQTT that every node has.
type Service struct {
	deps     Deps
	cfg      Config
	policy   auth.Policy // deps.Auth, if its rules can change
	bus      *bus
	streams  *streamWriter
	metrics  *metrics
	listener atomic.Pointer[Listener]

	surveyor  *surveyor
	retainers share.Census
}

// New creates the service and registers its leader loop. It must be called before the replica starts.
func New(d Deps, cfg Config) *Service {
	s := &Service{deps: d, cfg: cfg.withDefaults()}
	s.policy, _ = d.Auth.(auth.Policy)
	s.surveyor = newSurveyor(s)
	s.metrics = newMetrics(s)
	s.bus = &bus{metrics: s.metrics, interests: map[string]*interest{}}
	s.streams = &streamWriter{bus: s.bus, pending: map[string]*streamWrite{}}
	d.Replica.OnLeader("mqtt", s.lead)
	if cfg.SessionExpiry > 0 {
		d.Replica.OnLeader("mqtt-sessions", s.expireSessions)
	}
	return s
}

// UseBroker connects MQTT with the clients and streams of this node's NATS listener.
func (s *Service) UseBroker(b mqttlink.Broker) { s.bus.broker.Store(b) }

// Stop closes the connection to the NATS listener.
func (s *Service) Stop(context.Context) error {
	s.surveyor.stop()
	s.bus.close()
	return nil
}

// read calls fn with a view.
func (s *Service) read(ctx context.Context, c replica.Consistency, fn func(*state.View) error) error {
	return replica.WithView(ctx, s.deps.Replica, c, func(view *state.View) error {
		view.Until(ctx)
		if err := fn(view); err != nil {
			return err
		}
		return view.Cut()
	})
}

// now returns the time in Unix milliseconds. It is not before the replicated time, by which deadlines are set.
func (s *Service) now(view *state.View) uint64 {
	return max(uint64(s.deps.Clock.Now().UnixMilli()), stored.WallOf(view))
}

func (s *Service) topology() *topology.Topology {
	topo, _ := s.deps.Replica.Current(topology.Index).(*topology.Topology)
	return topo
}

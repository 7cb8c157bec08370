// Package traces accepts spans and logs by OTLP, stores them, derives metrics from spans and answers
// queries about them.
//
// Each node keeps what it receives (internal/store, internal/stats), and queries merge the data of all
// nodes (internal/query). Only the sampling rates are replicated (internal/table). Packages rest and
// grpcapi are the OTLP transports.
//
// A Service is safe for concurrent use. Package server creates it.
package traces

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/services/alerts"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/disk"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/traces/api"
	"nekoq/traces/internal/forward"
	"nekoq/traces/internal/query"
	"nekoq/traces/internal/stats"
	"nekoq/traces/internal/store"
	"nekoq/traces/internal/table"
)

// Nodes reaches the other nodes of the cluster.
type Nodes interface {
	operation.Nodes
	Others() []string
}

// Deps are the dependencies of the service. Every field is required.
type Deps struct {
	Replica  replica.Replica
	Nodes    Nodes
	Auth     auth.Authorizer
	Outgoing *outgoing.Guard
	DataDir  string        // of the node
	Disk     *disk.Account // nil has no limit

	// HostName returns the name of a caller that has a host key, and otherwise "".
	HostName func(auth.Principal) string
	// ClusterID returns "" in LocalSwitch.
	ClusterID func() string
	// Admit fails while the node is in maintenance. It may be nil.
	Admit func() error

	Clock   clock.Clock
	Logger  *slog.Logger
	Metrics prometheus.Registerer
}

// Register declares the table and the appliers.
func Register(reg *state.Registry) { table.Register(reg) }

// Service is the traces and logs of one node.
type Service struct {
	deps  Deps
	cfg   Config
	store *store.Store
	stats *stats.Stats
	query *query.Service

	weights   *weightSender
	throttle  *throttle
	counters  *counters
	forwarder *forward.Forwarder // nil if forwarding is disabled
	processID string
}

// Open makes the service and opens this node's data.
func Open(d Deps, cfg Config) (_ *Service, err error) {
	endpoint, err := cfg.forwardURL()
	if err != nil {
		return nil, err
	}
	header, err := cfg.forwardHeader()
	if err != nil {
		return nil, err
	}

	s := &Service{deps: d, cfg: cfg, throttle: newThrottle(d.Clock, cfg), counters: newCounters(d.Clock, d.Metrics), processID: rand.Text()}
	dir := Dir(d.DataDir)

	// Metrics may take a quarter of the budget. The store gets what they do not use.
	s.stats, err = stats.Open(filepath.Join(dir, "stats"), stats.Config{
		MaxBytes:      cfg.MaxDiskBytes / 4,
		RetentionTime: func() time.Time { return replica.RetentionTime(context.Background(), d.Replica, d.Clock.Now()) },
		Disk:          d.Disk,
		Clock:         d.Clock,
		Logger:        d.Logger,
	})
	if err != nil {
		return nil, err
	}
	s.store, err = store.Open(filepath.Join(dir, "store"), store.Config{
		MaxBytes: cfg.MaxDiskBytes,
		Reserved: s.stats.Bytes,
		Disk:     d.Disk,
		Clock:    d.Clock,
		Logger:   d.Logger,
	})
	if err != nil {
		return nil, errors.Join(err, s.stats.Close())
	}
	s.query = query.New(query.Deps{Store: s.store, Stats: s.stats, Nodes: d.Nodes, Clock: d.Clock, Logger: d.Logger})
	s.weights = startWeightSender(d)

	d.Metrics.MustRegister(s.stats.Collector(), prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "nekoq_traces_disk_bytes", Help: "Disk space used by this node's spans, logs and span metrics, in bytes.",
	}, func() float64 { return float64(s.store.Bytes() + s.stats.Bytes()) }))

	if endpoint != nil {
		s.forwarder = forward.Start(forward.Config{
			Endpoint: endpoint, Header: header, QueueBytes: cfg.ForwardQueueBytes,
			Outgoing: d.Outgoing, Clock: d.Clock, Logger: d.Logger, Metrics: d.Metrics,
		})
	}
	return s, nil
}

// origin identifies this cluster in forwarded requests, without revealing its ID.
func (s *Service) origin() string {
	sum := sha256.Sum256([]byte(cmp.Or(s.deps.ClusterID(), s.processID)))
	return hex.EncodeToString(sum[:8])
}

// flushTimeout is how long a shutdown waits for the forwarding queue.
const flushTimeout = 3 * time.Second

// Close writes out and closes this node's data. The listeners have stopped before.
func (s *Service) Close(ctx context.Context) error {
	s.weights.close()
	if s.forwarder != nil {
		ctx, cancel := context.WithTimeout(ctx, flushTimeout)
		defer cancel()
		s.forwarder.Close(ctx)
	}
	return errors.Join(s.store.Close(), s.stats.Close())
}

// Operations returns the operations of the service.
func (s *Service) Operations() []*operation.Operation {
	return append(s.query.Operations(),
		api.Export.Do(s.Export), api.SetSampling.Do(s.SetSampling), api.DeleteSampling.Do(s.DeleteSampling), api.ListSampling.Do(s.ListSampling),
		nodeWeights.Do(s.receiveWeights),
	)
}

// Conditions returns what alert rules can watch: error rates and latency.
func (s *Service) Conditions() []alerts.Condition { return s.query.Conditions() }

// Drain ends the requests that follow logs.
func (s *Service) Drain(context.Context) error {
	s.query.Drain()
	return nil
}

// Dir returns the directory of the service in a data directory.
func Dir(dataDir string) string { return filepath.Join(dataDir, "traces") }

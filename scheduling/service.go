// Package scheduling is the job scheduler: a distributed cron that records the outcome of every due time
// (a time at which a job's schedule fires).
//
// The package validates requests and converts them to the commands of internal/table, whose documentation
// defines the terms holder, lane and part. The leader starts due jobs and dispatches their runs
// (scheduler.go). Nodes execute HTTP requests, messages and commands (executor.go), and external workers
// poll for their runs (worker.go). Package internal/schedule computes due times, and internal/runlog
// stores the logs of runs.
//
// A run is committed before it is executed, so no due time is lost or decided twice. A run may still
// execute twice if its holder is lost and the job's on_lost policy allows a retry.
//
// A Service is safe for concurrent use. Package server wires it to the other services.
package scheduling

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/share"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/runlog"
	"nekoq/scheduling/internal/schedule"
	"nekoq/scheduling/internal/table"
	"nekoq/services/alerts/engine"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/disk"
	"nekoq/services/email"
	"nekoq/services/lease"
	"nekoq/services/lease/leasetable"
	"nekoq/services/notify"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// Areas gives the scheduler access to the areas in which jobs are defined.
type Areas = table.Areas

// Register declares the tables and commands of jobs.
func Register(reg *state.Registry, areas Areas, leases *leasetable.Owners) {
	table.Register(reg, areas, leases)
}

// Message is a message that a job or an alarm publishes.
type Message struct {
	Topic, Key string
	ID         string // the same for every retry, for deduplication
	Headers    map[string]string
	Content    []byte
}

// Outside connects jobs to other services. A nil field means that the service is disabled, and runs that
// need it fail with that reason.
type Outside struct {
	// Publish stores a message.
	Publish func(ctx context.Context, m *Message) error
	// DropsMessages reports whether a topic has dropped a message, and still has no queue for any.
	DropsMessages func(ctx context.Context, topic string) bool
	// Resolve returns the addresses, as host:port, of the healthy instances of a service.
	Resolve func(ctx context.Context, area, service string) ([]string, error)
	// Hosts runs commands on enrolled hosts.
	Hosts Hosts
}

// Deps holds the dependencies of a Service.
type Deps struct {
	Replica replica.Replica
	Events  watch.Source
	Leases  *lease.Service
	Folder  string          // run logs are stored in its subdirectory "jobs"
	Disk    *disk.Account   // nil has no limit
	Nodes   operation.Nodes // the other nodes; nil for none
	Members func() []string // returns the IDs of all nodes; nil for a single node
	// IsUnreachable reports whether the leader knows that it cannot reach a node; nil for a single node.
	IsUnreachable func(node string) bool
	Outside       Outside
	// AreaExists lets a dry run check areas; nil accepts all.
	AreaExists func(r state.Reader, area string) bool
	// Levels returns an area and its ancestors, nearest first, for the shares of areas; nil means that areas do not nest.
	Levels func(area string) []string
	Auth   auth.Authorizer // checks permissions that depend on stored data; nil allows all
	Owners owner.Checker
	Keys   *seal.Keyring // encrypts the secrets of jobs and alarms; nil is an empty keyring
	// Outgoing restricts the addresses of outbound requests; nil applies the default rules.
	Outgoing *outgoing.Guard
	Email    *email.Client         // nil rejects email
	Silences Silences              // nil silences nothing
	Clock    clock.Clock           // nil uses the system clock
	Logger   *slog.Logger          // nil discards
	Metrics  prometheus.Registerer // nil registers no metrics

	// Paused makes the node accept no runs until Rest(false).
	Paused bool
}

// Service is the job scheduler of one node.
type Service struct {
	replica   replica.Replica
	events    watch.Source
	leases    *lease.Service
	nodes     operation.Nodes
	members   func() []string
	outside   Outside
	hasArea   func(r state.Reader, area string) bool
	auth      auth.Authorizer
	owners    owner.Checker
	keys      *seal.Keyring
	transport *http.Transport
	singleUse *http.Transport // opens a connection for each request
	clock     clock.Clock
	log       *slog.Logger
	cfg       atomic.Pointer[Config]
	logs      *runlog.Store
	engine    *engine.Engine // delivers alerts and the email of runs
	silences  Silences

	areas        topAreas
	emails       share.Counter // in flight on the leader, by top area
	alerts       *alerter
	schedules    cache[versionKey, *schedule.Schedule]
	renderer     *renderer
	results      *resultBatcher
	workerAccess *workerAccess
	workerLeases *leaseRenewer
	deliveries   deliveryCounter
	overview     *overviewCache
	blocked      blockedCache
	metrics      metrics

	maintenance maintenanceState
	draining    context.Context // done once this node accepts no new runs
	startDrain  context.CancelFunc
	stopped     context.Context // done once all work must stop
	stop        context.CancelFunc
	running     sync.WaitGroup
	serving     sync.WaitGroup // tracks serveNode, which needs the goroutines in running
}

// New creates the service, starts its goroutines and registers its leader loops. Call it before the replica starts.
func New(d Deps, cfg Config) (*Service, error) {
	if problems := cfg.Validate(); len(problems) > 0 {
		return nil, errors.Join(problems...)
	}

	s := newService(d, cfg)
	var err error
	s.logs, err = runlog.Open(filepath.Join(d.Folder, "jobs"), runlog.Config{
		MaxBytes:      cfg.LogBytes,
		MaxAge:        cfg.LogAge,
		Disk:          d.Disk,
		Clock:         s.clock,
		RetentionTime: func() time.Time { return replica.RetentionTime(context.Background(), s.replica, s.clock.Now()) },
	})
	if err != nil {
		return nil, err
	}

	s.stopped, s.stop = context.WithCancel(context.Background())
	s.draining, s.startDrain = context.WithCancel(s.stopped)
	s.initMetrics(d.Metrics)
	s.results = newResultBatcher(s.stopped, s.replica, &s.metrics)
	s.running.Go(s.results.run)
	s.Rest(d.Paused)

	s.replica.OnLeader("jobs", s.runScheduler)
	s.replica.OnLeader("job alerts", s.alerts.run)
	s.replica.OnLeader("job email", s.runMailer)
	s.replica.OnLeader("job revisions", s.runReviser)
	s.serving.Go(func() { s.serveNode(replica.AsNode(s.stopped, "jobs")) })
	return s, nil
}

// newService connects the parts of a Service that need neither files nor goroutines.
func newService(d Deps, cfg Config) *Service {
	s := &Service{
		replica:   d.Replica,
		events:    d.Events,
		leases:    d.Leases,
		nodes:     d.Nodes,
		members:   d.Members,
		outside:   d.Outside,
		hasArea:   d.AreaExists,
		owners:    d.Owners,
		silences:  d.Silences,
		auth:      cmp.Or[auth.Authorizer](d.Auth, auth.AllowAll{}),
		keys:      cmp.Or(d.Keys, seal.NewKeyring()),
		clock:     cmp.Or(d.Clock, clock.System()),
		log:       cmp.Or(d.Logger, slog.New(slog.DiscardHandler)),
		transport: newTransport(d.Outgoing, 1000),
		singleUse: newTransport(d.Outgoing, -1),
	}
	s.cfg.Store(&cfg)
	s.areas.levels = d.Levels
	s.schedules.maxWeight = 20_000
	s.schedules.weight = func(*schedule.Schedule) int { return 1 }
	if s.silences == nil {
		s.silences = noSilences
	}

	s.engine = &engine.Engine{
		Replica: s.replica,
		Events:  s.events,
		Owners:  s.owners,
		Clock:   s.clock,
		Sender:  notify.Sender{Transport: s.transport, Publish: s.outside.publishNotice, Email: d.Email, Clock: s.clock},
	}
	s.alerts = &alerter{
		replica:  s.replica,
		engine:   s.engine,
		silences: s.silences,
		areas:    &s.areas,
		keys:     s.keys,
		clock:    s.clock,
		log:      s.log,
	}
	s.renderer = newRenderer(s.replica, s.keys)
	s.workerAccess = &workerAccess{replica: s.replica, auth: s.auth, owners: s.owners, isUnreachable: d.IsUnreachable}
	s.workerLeases = &leaseRenewer{replica: s.replica, leases: s.leases, clock: s.clock}
	s.overview = &overviewCache{replica: s.replica, clock: s.clock}
	return s
}

// SetConfig replaces the settings at run time. Only fields tagged "live" may differ from the current ones.
func (s *Service) SetConfig(cfg Config) { s.cfg.Store(&cfg) }

// Operations returns the operations for the listeners to serve.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.SetJob.Do(s.SetJob), api.GetJob.Do(s.GetJob), api.ListJobs.Do(s.ListJobs),
		api.DeleteJob.Do(s.DeleteJob), api.Apply.Do(s.Apply).BodyUpTo(16 << 20),
		api.ListVersions.Do(s.ListVersions), api.Rollback.Do(s.Rollback), api.GetPreview.Do(s.Preview),
		api.Pause.Do(s.Pause), api.GetGraph.Do(s.Graph), api.GetOverview.Do(s.Overview),
		api.RunJob.Do(s.RunJob), api.BackfillJob.Do(s.Backfill), api.ListRuns.Do(s.ListRuns), api.GetTimeline.Do(s.Timeline),
		api.GetRun.Do(s.GetRun), api.KillRun.Do(s.KillRun), api.CompleteRun.Do(s.CompleteRun),
		api.GetLog.Do(s.GetLog), api.FollowLog.Open(s.FollowLog), api.GetNodeLog.Do(s.GetNodeLog),
		api.Register.Do(s.RegisterWorker), api.Poll.Do(s.Poll), api.Follow.Open(s.Follow),
		api.Leave.Do(s.Leave), api.ListWorkers.Do(s.ListWorkers),
		api.SetCalendar.Do(s.SetCalendar), api.ListCalendars.Do(s.ListCalendars), api.DeleteCalendar.Do(s.DeleteCalendar),
		api.SetLimit.Do(s.SetLimit), api.ListLimits.Do(s.ListLimits), api.DeleteLimit.Do(s.DeleteLimit),
		api.SetAlarm.Do(s.SetAlarm), api.ListAlarms.Do(s.ListAlarms), api.DeleteAlarm.Do(s.DeleteAlarm),
	}
}

// view returns a read view, which is linearizable unless stale is set. The caller must release it.
func (s *Service) view(ctx context.Context, stale bool) (*state.View, error) {
	view, _, err := s.replica.View(ctx, replica.ConsistencyOf(stale))
	return view, err
}

// withView calls fn with a view of this node's possibly stale state.
func (s *Service) withView(ctx context.Context, fn func(v *state.View) error) error {
	return replica.WithView(ctx, s.replica, replica.Stale, fn)
}

// Package scheduling is jobs: what runs when, who does it, and a record of every due time.
//
// It owns what jobs mean: the checks and conversions between its operations and what is stored
// (internal/table), the leader's loop that decides due times and gives runs out (lead.go), what a
// node does itself (dispatch.go), and the doors of workers (worker.go). Due times are computed by
// internal/schedule, logs of runs are kept by internal/runlog.
//
// A due time is written down before anything is done for it. So a run may be done twice when its
// worker gets lost, as the job says with on_lost, but no due time is lost or decided twice.
//
// A Service is safe for concurrent use. The composition imports it.
package scheduling

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/runlog"
	"nekoq/scheduling/internal/schedule"
	"nekoq/scheduling/internal/table"
	"nekoq/services/alerts/engine"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/disk"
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

// Areas is what jobs need to know of areas.
type Areas = table.Areas

// Register declares the tables and commands of jobs.
func Register(reg *state.Registry, areas Areas, leases *leasetable.Owners) {
	table.Register(reg, areas, leases)
}

// Message is what a job or an alarm publishes.
type Message struct {
	Topic, Key string
	ID         string // a repetition has the same one
	Headers    map[string]string
	Content    []byte
}

// Outside is what jobs reach through other services. Every member may be nil: that service is
// off, and jobs that need it fail and say so.
type Outside struct {
	// Publish stores a message.
	Publish func(ctx context.Context, m *Message) error
	// Resolve gives the addresses, as host:port, of the healthy instances of a service.
	Resolve func(ctx context.Context, area, service string) ([]string, error)
	// Hosts runs commands on enrolled hosts.
	Hosts Hosts
}

// Deps are what a Service is wired to.
type Deps struct {
	Replica replica.Replica
	Events  watch.Source
	Leases  *lease.Service
	Folder  string          // for logs of runs
	Disk    *disk.Account   // nil has no limit
	Nodes   operation.Nodes // the other nodes; nil for none
	Members func() []string // ids of all nodes; nil for this one alone
	Outside Outside
	// AreaExists lets a dry run check areas; nil accepts all.
	AreaExists func(r state.Reader, area string) bool
	Auth       auth.Authorizer // for rights that depend on what is stored; nil allows all
	Owners     owner.Checker
	Keys       *seal.Keyring // that seal the secrets of jobs and alarms; nil has none
	// Outgoing says which addresses requests may go to; nil has the usual rules.
	Outgoing *outgoing.Guard
	Clock    clock.Clock           // nil is the system's
	Logger   *slog.Logger          // nil discards
	Metrics  prometheus.Registerer // nil is none
}

// Service is the jobs of one node.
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
	alerts    engine.Engine

	schedules   cache[scheduleKey, *schedule.Schedule]
	definitions cache[scheduleKey, *definition]
	largeRuns   *semaphore.Weighted // bytes; see largeRunBytes
	largeInputs sync.Mutex          // see renderForWorker
	settler     settler
	heard       heard
	deliveries  deliveryCounter
	overview    overviewCache
	blocked     blockedCache
	metrics     metrics

	resting resting
	leaving context.Context // ended: this node takes no new runs
	leave   context.CancelFunc
	ended   context.Context // ends the work of this node
	end     context.CancelFunc
	running sync.WaitGroup
	serving sync.WaitGroup // what this node does itself; it needs the others
}

// New makes the service and hangs its loops on the leadership. It is called before the replica
// starts.
func New(d Deps, cfg Config) (*Service, error) {
	if bad := cfg.Validate(); len(bad) > 0 {
		return nil, errors.Join(bad...)
	}
	s := &Service{replica: d.Replica, events: d.Events, leases: d.Leases, nodes: d.Nodes, members: d.Members, outside: d.Outside, hasArea: d.AreaExists, owners: d.Owners, keys: d.Keys, clock: d.Clock, log: d.Logger}
	s.transport, s.singleUse = newTransport(d.Outgoing, 1000), newTransport(d.Outgoing, -1)
	if s.auth = d.Auth; s.auth == nil {
		s.auth = auth.AllowAll{}
	}
	s.cfg.Store(&cfg)
	s.largeRuns = semaphore.NewWeighted(largeRunBytes)
	s.schedules.most = 20_000
	s.definitions.most, s.definitions.weight = 24<<20, func(d *definition) int { return d.bytes }
	if s.keys == nil {
		s.keys = seal.NewKeyring()
	}
	if s.clock == nil {
		s.clock = clock.System()
	}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	s.alerts = engine.Engine{
		Replica: s.replica, Events: s.events, Owners: s.owners, Clock: s.clock,
		Sender: notify.Sender{Transport: s.transport, Publish: s.publishNotice, Clock: s.clock},
	}

	var err error
	s.logs, err = runlog.Open(filepath.Join(d.Folder, "jobs"), runlog.Config{MaxBytes: cfg.LogBytes, MaxAge: cfg.LogAge, Disk: d.Disk, Clock: s.clock, Logger: s.log})
	if err != nil {
		return nil, err
	}
	s.ended, s.end = context.WithCancel(context.Background())
	s.leaving, s.leave = context.WithCancel(s.ended)
	s.initMetrics(d.Metrics)
	s.settler.init(s)
	s.replica.OnLeader("jobs", s.runScheduler)
	s.replica.OnLeader("job alerts", s.runAlerts)
	s.serving.Go(func() { s.serveNode(replica.AsNode(s.ended, "jobs")) })
	return s, nil
}

// SetConfig takes other settings over while the service runs. Only those with the tag live may
// differ from the present ones.
func (s *Service) SetConfig(cfg Config) { s.cfg.Store(&cfg) }

// Drain lets this node end what it does, for half of the time that there is, and ends the waiting
// of workers. What is not done by then is done by other nodes.
func (s *Service) Drain(ctx context.Context) error {
	patience := drainTime
	if deadline, bounded := ctx.Deadline(); bounded {
		patience = min(patience, time.Until(deadline)/2)
	}
	s.leave()
	last := time.AfterFunc(patience, s.end)
	defer last.Stop()
	s.serving.Wait()
	s.end()
	s.running.Wait()
	s.transport.CloseIdleConnections()
	s.singleUse.CloseIdleConnections()
	return s.logs.Close()
}

// drainTime is for runs that are under way when the node stops.
const drainTime = 5 * time.Second

// Operations gives what jobs can do, for the doors.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.SetJob.Do(s.SetJob), api.GetJob.Do(s.GetJob), api.ListJobs.Do(s.ListJobs), api.DeleteJob.Do(s.DeleteJob), api.Apply.Do(s.Apply).BodyUpTo(16 << 20),
		api.ListVersions.Do(s.ListVersions), api.Rollback.Do(s.Rollback), api.GetPreview.Do(s.Preview),
		api.Pause.Do(s.Pause), api.GetGraph.Do(s.Graph), api.GetOverview.Do(s.Overview),
		api.RunJob.Do(s.RunJob), api.BackfillJob.Do(s.Backfill), api.ListRuns.Do(s.ListRuns), api.GetTimeline.Do(s.Timeline),
		api.GetRun.Do(s.GetRun), api.KillRun.Do(s.KillRun), api.CompleteRun.Do(s.CompleteRun),
		api.GetLog.Do(s.GetLog), api.FollowLog.Open(s.FollowLog), api.GetNodeLog.Do(s.GetNodeLog),
		api.Register.Do(s.RegisterWorker), api.Poll.Do(s.Poll), api.Follow.Open(s.Follow), api.Leave.Do(s.Leave), api.ListWorkers.Do(s.ListWorkers),
		api.SetCalendar.Do(s.SetCalendar), api.ListCalendars.Do(s.ListCalendars), api.DeleteCalendar.Do(s.DeleteCalendar),
		api.SetLimit.Do(s.SetLimit), api.ListLimits.Do(s.ListLimits), api.DeleteLimit.Do(s.DeleteLimit),
		api.SetAlarm.Do(s.SetAlarm), api.ListAlarms.Do(s.ListAlarms), api.DeleteAlarm.Do(s.DeleteAlarm),
	}
}

// view gives a read view, linearizable unless stale is asked for.
func (s *Service) view(ctx context.Context, stale bool) (*state.View, error) {
	view, _, err := s.replica.View(ctx, replica.ConsistencyOf(stale))
	return view, err
}

// withView calls fn with this node's own state.
func (s *Service) withView(ctx context.Context, fn func(v *state.View) error) error {
	view, err := s.view(ctx, true)
	if err != nil {
		return err
	}
	defer view.Release()
	return fn(view)
}

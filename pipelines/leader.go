package pipelines

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/internal/heartbeat"
	"nekoq/internal/leader"
	"nekoq/internal/longpoll"
	"nekoq/internal/share"
	"nekoq/internal/wake"
	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/table"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/replica"
	"nekoq/services/watch"
)

const maxRuntimes = 4096

// coordinator is what a node knows of runtimes during one term as leader. One goroutine (lead) assigns
// tasks and publishes the result, and polls wait for that.
type coordinator struct {
	*Service
	term context.Context // ends with the leadership
	wake leader.Signal   // a runtime has come or gone

	mu        sync.Mutex
	runtimes  map[table.Holder]*runtime
	leases    *heartbeat.Tracker[table.Holder] // has the same keys as runtimes
	builtIn   map[string]string                // the instance of each node's built-in runtime that polled last
	probes    []*probe
	fullest   share.Usage // of the runtime that has the least room
	losses    map[lossKey]losses
	blocked   map[string]blockage           // pipelines with a task that cannot be assigned
	redactors map[string]*outgoing.Redactor // of the published tasks, by pipeline
	histories map[string]history            // by the ID of the pipeline
	changed   wake.Broadcast                // notified when an assignment may have changed
}

// blockage says why a pipeline is pending.
type blockage struct {
	reason error
	since  time.Time
}

// presence is how far the leader knows a runtime.
type presence uint8

const (
	inherited presence = iota // it holds tasks from an earlier term, and has not polled yet
	connected
	departed // it has said so, or its lease has expired
)

// runtime is one process. Its fields belong to coordinator.mu, and its slices and maps are replaced, never changed.
type runtime struct {
	api.Runtime
	presence presence
	leaving  bool
	reports  map[taskID]report

	firstPoll, lastPoll time.Time // in this term

	planned presence // the presence that tasks were published for
	tasks   []api.Task
	version uint64 // hash of tasks
}

type taskID struct {
	pipeline string
	index    int
}

// report is the status of a task under one token.
type report struct {
	Runtime string     `json:"runtime"`
	Token   uint64     `json:"token"`
	Status  api.Status `json:"status"`
	Since   time.Time  `json:"since"` // of Status.State
}

// checkInterval is how often leases are checked.
func (s *Service) checkInterval() time.Duration {
	return heartbeat.CheckInterval(s.cfg.HeartbeatInterval)
}

// lead runs while this node is the leader.
func (s *Service) lead(ctx context.Context, _ uint64) {
	ctx = replica.AsNode(ctx, "pipelines")
	l := &coordinator{Service: s, term: ctx, wake: leader.NewSignal(), runtimes: map[table.Holder]*runtime{}}
	l.losses, l.builtIn = map[lossKey]losses{}, map[string]string{}
	l.leases = heartbeat.NewTracker[table.Holder](s.deps.Clock, s.cfg.Lease, s.checkInterval()+s.cfg.Lease/2)
	s.leader.Store(l)
	defer s.leader.Store(nil)

	var sampler sync.WaitGroup
	defer sampler.Wait()
	sampler.Go(func() { l.recordHistory(ctx) })
	l.assignTasks(ctx)
}

// assignTasks plans again whenever an input of the plan changes, until ctx ends.
func (l *coordinator) assignTasks(ctx context.Context) {
	p, stale := &planner{coordinator: l}, true
	onPipeline := func([]watch.Event, bool) { stale = true }
	onSecret := func([]watch.Event, bool) { stale = p.forgetSecrets() || stale }

	loop := leader.Loop{
		Clock:         l.deps.Clock,
		Events:        l.deps.Events,
		Subscriptions: []leader.Subscription{{Topic: table.Topic, Handle: onPipeline}},
		Changed:       l.deps.Owners.Changed,
		Signal:        l.wake,
	}
	for _, topic := range l.deps.SecretTopics {
		loop.Subscriptions = append(loop.Subscriptions, leader.Subscription{Topic: topic, Handle: onSecret})
	}

	loop.Run(ctx, func(w leader.Wakeup) leader.Next {
		runtimesChanged := l.expire() || w.Signal
		ownersChanged := w.Changed && len(p.definitions) > 0
		retrySecrets := w.Timer && p.unresolved // A cluster key arrives without an event.
		if stale || runtimesChanged || ownersChanged || retrySecrets {
			stale = p.run(ctx)
		}

		if stale || p.unresolved || l.hasRuntimes() {
			return leader.WaitAtMost(l.checkInterval())
		}
		return leader.Wait() // Without runtimes there is no lease to check.
	})
}

func (l *coordinator) hasRuntimes() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.runtimes) > 0
}

// expire ends the leases of silent runtimes, and reports whether there were any.
func (l *coordinator) expire() (expired bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, holder := range l.leases.Expired() {
		switch r := l.runtimes[holder]; {
		case r.planned == departed:
			delete(l.runtimes, holder)
		case r.presence != departed:
			l.deps.Logger.Warn("the lease of a pipeline runtime has expired", "runtime", r.Name, "lease", l.cfg.Lease)
			l.noteLoss(r, l.deps.Clock.Now())
			l.depart(r)
			expired = true
		}
	}
	l.leases.Retain(func(holder table.Holder) bool { return l.runtimes[holder] != nil })
	return expired
}

// depart frees the tasks of a runtime and fails its probes. The caller holds mu.
func (l *coordinator) depart(r *runtime) {
	r.presence, r.reports = departed, nil
	for _, p := range l.probes {
		if p.runtime == r {
			p.finish(&api.ProbeResult{Runtime: r.Name, Error: "the runtime has stopped or lost its connection; try again"})
		}
	}
}

// await calls done under mu until it returns true or the time is up.
func (l *coordinator) await(ctx context.Context, limit time.Duration, done func() bool) error {
	_, err := longpoll.For(ctx, l.deps.Clock, limit, func(context.Context) (any, longpoll.Wait, error) {
		l.mu.Lock()
		defer l.mu.Unlock()

		if done() {
			return nil, nil, nil
		}
		return nil, longpoll.Signal(l.changed.Next()), nil
	})
	return err
}

func (l *coordinator) poll(ctx context.Context, q *api.PollRequest) (*api.Assignment, error) {
	if awaitsOffer(q) {
		return offer(&l.cfg), nil
	}
	if err := checkProtocol(q); err != nil {
		return nil, err
	}
	r, err := l.heartbeat(q)
	if err != nil {
		return nil, err
	}

	// A response extends the lease, which a deposed leader must not do.
	protocol, err := replica.Read(ctx, l.deps.Replica, replica.Linearizable, protocolOf)
	if err != nil {
		return nil, err
	}

	var a *api.Assignment
	err = l.await(ctx, l.cfg.HeartbeatInterval, func() bool {
		a = nil
		if r.planned == r.presence {
			a = l.assignment(r)
		}
		return a != nil && (q.Leaving || a.Version != q.Version)
	})
	switch {
	case err != nil:
		return nil, err
	case a == nil:
		return nil, errs.New(errs.Unavailable, "the leader has not assigned the tasks yet")
	case a.Version == q.Version:
		a.Tasks, a.Probes = nil, nil
	}
	a.Protocol = protocol
	return a, nil
}

func (l *coordinator) heartbeat(q *api.PollRequest) (*runtime, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	holder, now := table.Holder{Runtime: q.Name, Instance: q.Instance}, l.deps.Clock.Now()
	r := l.runtimes[holder]
	switch {
	case r == nil && len(l.runtimes) >= maxRuntimes:
		return nil, errs.New(errs.Exhausted, "the cluster has reached its limit of %d runtimes", maxRuntimes)
	case r == nil:
		r = &runtime{}
		l.runtimes[holder] = r
	case r.leaving:
		return r, nil // an abandoned poll has arrived late
	}

	if q.Leaving || r.presence != connected {
		r.planned = inherited // what was published before is void
		l.wake.Notify()
	}
	if r.presence != connected {
		l.forgetLosses(holder)
	}
	if r.firstPoll.IsZero() {
		r.firstPoll = now
	}
	r.lastPoll = now
	l.leases.Record(holder)
	if strings.HasPrefix(q.Instance, api.BuiltInPrefix) {
		l.builtIn[q.Name] = q.Instance
	}
	r.Runtime, r.presence, r.leaving = q.Runtime, connected, q.Leaving
	if q.Leaving {
		l.depart(r)
		return r, nil
	}

	reports := make(map[taskID]report, len(q.Reports))
	for _, sent := range q.Reports {
		id, next := taskID{sent.Pipeline, sent.Index}, report{Runtime: q.Name, Token: sent.Token, Status: sent.Status, Since: now}
		if last := r.reports[id]; last.Token == sent.Token && last.Status.State == sent.State {
			next.Since = last.Since
		}
		if next.Token >= reports[id].Token { // an old run may still be ending
			reports[id] = next
		}
	}
	r.reports = reports
	if len(l.probes) > 0 {
		l.changed.Notify() // a cleanup waits for a task to end
	}
	return r, nil
}

// assignment returns what a runtime should do. Its version is the same under every leader. The caller holds mu.
func (l *coordinator) assignment(r *runtime) *api.Assignment {
	a := &api.Assignment{Interval: operation.Duration(l.cfg.HeartbeatInterval), Lease: operation.Duration(l.cfg.Lease), Tasks: r.tasks}
	hash := fnv.New64a()
	fmt.Fprintln(hash, r.version)
	for _, p := range l.probes {
		if p.runtime == r && r.presence == connected {
			a.Probes = append(a.Probes, p.Probe)
			fmt.Fprintln(hash, p.ID)
		}
	}
	a.Version = hash.Sum64() | 1 // never the 0 of a first poll
	return a
}

type observeRequest struct {
	Pipelines []string `json:"pipelines"`
}

// observation is what the leader knows of a pipeline.
type observation struct {
	Blocked string           `json:"blocked,omitempty"`
	Since   time.Time        `json:"since,omitzero"` // of Blocked
	Reports map[int][]report `json:"reports,omitempty"`
}

type observations map[string]*observation

func (l *coordinator) observe(_ context.Context, q *observeRequest) (*observations, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	all := observations{}
	for _, name := range q.Pipelines {
		all[name] = &observation{Reports: map[int][]report{}}
		if b, ok := l.blocked[name]; ok {
			all[name].Blocked, all[name].Since = errs.From(b.reason).Message, b.since
		}
	}
	for _, r := range l.connectedRuntimes() {
		for i := range r.tasks {
			t := &r.tasks[i]
			if o := all[t.Pipeline]; o != nil && !t.Stopped { // until it reports
				o.Reports[t.Index] = append(o.Reports[t.Index], report{Runtime: r.Name, Token: t.Token, Status: api.Status{State: api.Starting}})
			}
		}
		for id, sent := range r.reports {
			if o := all[id.pipeline]; o != nil {
				o.Reports[id.index] = append(o.Reports[id.index], l.redact(r, id, sent))
			}
		}
	}
	return &all, nil
}

// redact hides secrets in a report, in case its runtime has missed one. A report under a token that is not
// published loses its texts, because its secrets are unknown. The caller holds mu.
func (l *coordinator) redact(r *runtime, id taskID, sent report) report {
	status := &sent.Status
	if status.Reason == "" && status.LastError == "" {
		return sent
	}

	if slices.ContainsFunc(r.tasks, func(t api.Task) bool { return t.Pipeline == id.pipeline && t.Token == sent.Token }) {
		redactor := l.redactors[id.pipeline]
		status.Reason, status.LastError = redactor.Text(status.Reason), redactor.Text(status.LastError)
	} else {
		status.Reason, status.LastError, status.LastErrorAt = "", "", time.Time{}
	}
	return sent
}

// find returns the last report of a task's holder under its current token.
func (o *observation) find(index int, t *table.Task) (report, bool) {
	for _, r := range slices.Backward(o.Reports[index]) {
		if r.Runtime == t.Runtime && r.Token == t.Token {
			return r, true
		}
	}
	return report{}, false
}

type runtimesRequest struct {
	Wait time.Duration `json:"wait"` // for the first runtime
}

func (l *coordinator) listRuntimes(ctx context.Context, q *runtimesRequest) (*api.RuntimeList, error) {
	list := &api.RuntimeList{Runtimes: []api.RuntimeStatus{}}
	err := l.await(ctx, q.Wait, func() bool {
		last := l.leases.Last()
		for _, r := range l.connectedRuntimes() {
			seen := last[table.Holder{Runtime: r.Name, Instance: r.Instance}]
			status := api.RuntimeStatus{Runtime: r.Runtime, Tasks: []string{}, LastSeen: seen.UTC()}
			for i := range r.tasks {
				status.Tasks = append(status.Tasks, fmt.Sprintf("%s/%d", r.tasks[i].Pipeline, r.tasks[i].Index))
			}
			list.Runtimes = append(list.Runtimes, status)
		}
		return len(list.Runtimes) > 0
	})
	return list, err
}

// connectedRuntimes returns them by name. The caller holds mu.
func (l *coordinator) connectedRuntimes() []*runtime {
	all := slices.SortedFunc(maps.Values(l.runtimes), func(a, b *runtime) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Instance, b.Instance))
	})
	return slices.DeleteFunc(all, func(r *runtime) bool { return r.presence != connected })
}

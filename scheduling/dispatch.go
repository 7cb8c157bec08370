package scheduling

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/sleep"
	"nekoq/scheduling/internal/runlog"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/limits"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/tracecontext"
	"nekoq/services/watch"
)

// node is this process as a holder: it sends the requests and messages of its runs, and runs
// commands.
type node struct {
	*Service
	id       uint64
	ctx      context.Context           // ends with the lease
	ttl      time.Duration             // of the lease
	renewed  atomic.Pointer[time.Time] // when the last renewal that succeeded was asked for
	mu       sync.Mutex
	active   map[table.RunKey]*doing
	runners  runners
	outcomes chan table.Ending // on their way to the log
}

type doing struct {
	token uint64
	stop  context.CancelCauseFunc
}

var errTold = errors.New("the run was cancelled")

// retryPause is between two tries of what needs the cluster.
const retryPause = 500 * time.Millisecond

// serveNode offers this node as a holder as long as there are jobs. Without any, no lease is
// kept and nothing is written.
func (s *Service) serveNode(ctx context.Context) {
	changes := watch.Follow(s.events, watch.Filter{Topic: table.TopicJobs}, 1)
	defer changes.Close()

	for ctx.Err() == nil && s.leaving.Err() == nil {
		if s.isResting() {
			sleep.On(s.leaving, s.clock, retryPause)
			continue
		}

		any := false
		if err := s.withView(ctx, func(v *state.View) error { any = table.HasJobs(v); return nil }); err != nil {
			sleep.On(ctx, s.clock, retryPause)
			continue
		}
		if !any {
			if _, _, err := changes.Next(s.leaving); err != nil && ctx.Err() == nil {
				sleep.On(ctx, s.clock, retryPause)
			}
			continue
		}

		if err := s.serveRuns(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("jobs: failed to register this node for runs; will retry", "error", err)
			sleep.On(ctx, s.clock, retryPause)
		}
	}
}

// serveRuns registers this node, and does runs until its lease or ctx ends.
func (s *Service) serveRuns(ctx context.Context) error {
	cfg := s.cfg.Load()
	lanes := []string{laneNode}
	if len(cfg.Commands) > 0 {
		lanes = append(lanes, laneCommand)
	}
	self := s.replica.NodeID()
	join := table.Join{Holder: table.Holder{Node: self, Name: self, Lanes: lanes, Slots: uint64(cfg.Slots), Weight: 1}, TTL: uint64(cfg.NodeLease.Milliseconds())}
	asked := s.clock.Now()
	joined, err := propose[table.Joined](ctx, s, table.KindJoin, &join)
	if err != nil {
		return err
	}

	held, stop := context.WithCancel(ctx)
	n := &node{Service: s, id: joined.Holder, ctx: held, ttl: cfg.NodeLease, active: map[table.RunKey]*doing{}, outcomes: make(chan table.Ending, table.MaxEnd)}
	n.renewed.Store(&asked)

	var keeping sync.WaitGroup
	keeping.Go(n.reportOutcomes)
	keeping.Go(func() {
		n.keepLease()
		stop()
	})
	turn, endTurn := s.beginTurn()
	defer endTurn()
	leaving := context.AfterFunc(turn, func() {
		n.finishTasks()
		stop()
	})
	defer leaving()
	n.follow()
	stop()
	n.runners.wait()
	close(n.outcomes)
	keeping.Wait()

	// Another node takes over at once what this one leaves behind.
	ctx, cancel := context.WithTimeout(replica.AsNode(context.WithoutCancel(ctx), "jobs"), 2*time.Second)
	defer cancel()
	if _, err := s.leases.Revoke(ctx, n.id); err != nil && !errs.Has(err, errs.LeaseNotFound) {
		s.log.Info("jobs: failed to revoke this node's lease; it will expire", "error", err)
	}
	return nil
}

// finishTasks waits for what is under way when this node stops, and lets nothing new begin.
func (n *node) finishTasks() {
	if err := n.retire(n.ctx, n.id); err != nil {
		n.log.Info("jobs: this node is stopping; other nodes will repeat its unfinished runs", "error", err)
		return
	}
	for ctx := n.ctx; ctx.Err() == nil; sleep.On(ctx, n.clock, 10*time.Millisecond) {
		n.mu.Lock()
		left := len(n.active)
		n.mu.Unlock()
		if left == 0 {
			return
		}
	}
}

// keepLease returns when the lease is gone.
func (n *node) keepLease() {
	tick := n.clock.NewTicker(n.ttl / 5)
	defer tick.Stop()
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-tick.C():
		}
		if errs.Has(n.renewLease(), errs.LeaseNotFound) {
			n.log.Warn("jobs: this node's lease expired; its runs are reassigned")
			return
		}
	}
}

func (n *node) renewLease() error {
	ctx, stop := context.WithTimeout(n.ctx, n.ttl)
	defer stop()

	asked := n.clock.Now()
	_, err := n.leases.KeepAlive(ctx, n.id)
	if err == nil {
		n.renewed.Store(&asked)
	}
	return err
}

// confirmLease tells whether this node still has its lease, and asks where that is in doubt. A node
// that was away finds runs in the log that others have done since.
func (n *node) confirmLease() bool {
	for n.clock.Now().Sub(*n.renewed.Load()) > n.ttl/2 && n.ctx.Err() == nil {
		if n.renewLease() != nil {
			sleep.On(n.ctx, n.clock, retryPause) // keepLease ends the context when the lease is gone
		}
	}
	return n.ctx.Err() == nil
}

// follow begins and ends runs as the state says.
func (n *node) follow() {
	news := watch.Follow(n.events, watch.Filter{Topic: table.TopicHeld, Start: holderKey(n.id)}, 1024)
	defer news.Close()

	// The first look needs the lease too: the answer that gave it may have come late.
	for missed := true; n.confirmLease(); {
		if missed {
			_ = n.withView(n.ctx, func(v *state.View) error {
				return table.EachHeld(v, n.id, func(k table.RunKey, run *table.Run) bool {
					n.begin(v, k, run)
					return true
				})
			})
		}
		var events []watch.Event
		var err error
		if events, missed, err = news.Next(n.ctx); err != nil || !n.confirmLease() {
			return
		}
		for _, e := range events {
			n.take(e.Data.(*table.Given))
		}
	}
}

func (n *node) take(g *table.Given) {
	err := n.withView(n.ctx, func(v *state.View) error {
		for _, k := range g.Runs {
			run, ok, err := table.ReadRun(v, k)
			if err != nil {
				return err
			}
			if ok && run.Holder == n.id {
				n.begin(v, k, &run)
			}
		}
		return nil
	})
	if err != nil && n.ctx.Err() == nil {
		n.log.Error("jobs: cannot read this node's runs", "error", err)
	}

	for _, k := range g.Cancel {
		n.mu.Lock()
		if d := n.active[k.RunKey]; d != nil {
			d.stop(errTold)
		}
		n.mu.Unlock()
	}
}

// begin does a run, unless it is being done.
func (n *node) begin(v *state.View, k table.RunKey, run *table.Run) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if old := n.active[k]; old != nil && old.token == run.Token {
		if run.Cancelled > 0 {
			old.stop(errTold)
		}
		return
	}
	work, err := n.prepare(v, k, run)
	if err == nil {
		err = n.checkRunOwner(v, work)
	}
	var timeout time.Duration
	if err != nil {
		copied := *run
		work = &assignment{key: k, run: &copied}
	} else {
		timeout = cmp.Or(time.Duration(work.spec.Timeout), time.Hour)
		work.dropLargeDefinition()
	}

	n.countSent(run)
	ctx, stop := context.WithCancelCause(n.ctx)
	n.active[k] = &doing{run.Token, stop}
	n.runners.start(func() {
		defer stop(nil)
		end := table.Ending{Outcome: table.Failed, Reason: reasonOf(err)}
		if err == nil {
			end = n.do(ctx, work, timeout)
		}
		end.Key, end.Token, end.Output = k, work.run.Token, tail(end.Output)
		n.outcomes <- end
	})
}

// do carries a run out within its timeout.
func (n *node) do(ctx context.Context, a *assignment, limit time.Duration) (end table.Ending) {
	timed, stop := context.WithTimeout(ctx, limit)
	defer stop()

	texts, release, err := n.renderRun(timed, a)
	defer release()

	switch {
	case err != nil:
		end = table.Ending{Outcome: table.Failed, Reason: reasonOf(err)}
	case a.spec.Target.HTTP != nil:
		end = n.request(timed, a, texts)
	case a.spec.Target.Message != nil:
		end = n.publish(tracecontext.NewContext(timed, a.run.Trace), a, texts)
	case a.spec.Target.Command != nil:
		end = n.command(timed, a, texts)
	case a.spec.Target.Hosts != nil:
		end = n.runOnHosts(timed, a, texts, limit)
	}
	if end.Outcome == table.Succeeded {
		return end
	}

	lost := end.Outcome == table.Lost
	switch {
	case errors.Is(context.Cause(ctx), errTold):
		end.Outcome, end.Reason = table.Killed, "cancelled"
	case errors.Is(timed.Err(), context.DeadlineExceeded):
		end.Outcome, end.Reason = table.TimedOut, "timed out after "+limit.String()
		if lost {
			end.Outcome = timeoutOutcome(a.failsWhenLost(), a.spec.Retry.Most > 0)
		}
	case lost && !a.failsWhenLost():
		n.pauseAfterLoss(ctx, a.run.Losses)
	}
	return end
}

// reportOutcomes brings the outcomes of this node's runs into the log, all that wait together.
func (n *node) reportOutcomes() {
	for first := range n.outcomes {
		ends := []table.Ending{first}
		for range min(len(n.outcomes), table.MaxEnd-1) {
			ends = append(ends, <-n.outcomes)
		}
		n.storeOutcomes(ends)

		n.mu.Lock()
		for _, end := range ends {
			if d := n.active[end.Key]; d != nil && d.token == end.Token {
				delete(n.active, end.Key)
			}
		}
		n.mu.Unlock()

		if len(ends) > 1 {
			limits.Pause(n.ctx, settlePause)
		}
	}
}

// storeOutcomes tells how runs ended, until that is in the log or they are somebody else's.
func (n *node) storeOutcomes(ends []table.Ending) {
	for n.ctx.Err() == nil {
		ctx, stop := context.WithTimeout(n.ctx, 15*time.Second)
		answers, err := n.settle(ctx, ends)
		stop()
		for i, answer := range answers {
			if answer == table.Stale {
				n.log.Warn("jobs: a run was reassigned before this node finished it", "run", formatRun(ends[i].Key, false))
			}
		}
		if err == nil {
			return
		}

		if n.ctx.Err() == nil && !errs.From(err).Retryable() && !errs.Has(err, errs.OutcomeUnknown) && !errs.Has(err, errs.DeadlineExceeded) {
			n.log.Error("jobs: cannot store the outcomes of runs", "runs", len(ends), "first", formatRun(ends[0].Key, false), "error", err)
		}
		sleep.On(n.ctx, n.clock, retryPause)
	}
}

// write appends to the log of a run. What can't be written is missing there; the run goes on.
func (s *Service) write(k table.RunKey, attempt uint64, text string) {
	if text == "" {
		return
	}
	if err := s.logs.Append(runlog.Run{Job: k.Job, Run: k.Run}, runlog.Line{Part: k.Part, Attempt: uint32(attempt), Text: text}); err != nil && !errs.Has(err, errs.StorageFull) { // the disk account counts those
		s.log.Warn("jobs: failed to write part of a run's log", "run", formatRun(k, false), "error", err)
	}
}

func reasonOf(err error) string {
	if err == nil {
		return ""
	}
	text := errs.From(err).Message
	if errs.Has(err, errs.Internal) {
		text = err.Error()
	}
	return tail(text)
}

// publish sends a message.
func (n *node) publish(ctx context.Context, a *assignment, texts *rendered) table.Ending {
	target := a.spec.Target.Message
	if n.outside.Publish == nil {
		return table.Ending{Outcome: table.Failed, Reason: "messaging is disabled on this node (services.mq)"}
	}

	m := Message{Topic: target.Topic, ID: "job-" + a.known.Run, Key: texts.messageKey, Headers: texts.headers, Content: []byte(texts.body)}
	if err := n.awaitCluster(ctx, func() error { return n.outside.Publish(ctx, &m) }); err != nil {
		return failure(err)
	}
	return table.Ending{Outcome: table.Succeeded}
}

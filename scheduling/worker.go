package scheduling

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"nekoq/internal/longpoll"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// RegisterWorker registers an external worker for its queues, and grants it a lease.
func (s *Service) RegisterWorker(ctx context.Context, req *api.RegisterRequest) (*api.Registered, error) {
	area := api.AreaOf(req.Area)
	slots := cmp.Or(req.Slots, 1)
	weight := cmp.Or(req.Weight, 1)
	if len(req.Queues) == 0 || len(req.Queues) > 32 {
		return nil, errs.Invalid("queues", len(req.Queues), "1 to 32")
	}
	if slots < 1 || slots > 10_000 {
		return nil, errs.Invalid("slots", req.Slots, "1 to 10000")
	}
	if weight < 1 || weight > 1000 {
		return nil, errs.Invalid("weight", req.Weight, "1 to 1000")
	}
	if len(req.Name) > api.MaxName || len(req.Labels) > api.MaxLabels {
		return nil, errs.Invalid("name", req.Name, "at most 128 bytes, and at most 32 labels")
	}
	h := table.Holder{Name: req.Name, Area: area, Slots: uint64(slots), Weight: uint64(weight), Labels: req.Labels}
	for _, queue := range req.Queues {
		if err := api.CheckName("queues", queue); err != nil {
			return nil, err
		}
		h.Lanes = append(h.Lanes, workerLane(area, queue))
	}
	h.Lanes = sortedUnique(h.Lanes)
	h.Name = cmp.Or(h.Name, "worker for "+req.Queues[0])

	caller, err := s.owners.Caller(ctx)
	if err != nil {
		return nil, err
	}
	h.Owner = caller
	h.Confirms = true

	lease := s.cfg.Load().WorkerLease
	joined, _, err := replica.SubmitFor[table.Joined](ctx, s.replica,
		table.KindJoin, &table.Join{Holder: h, TTL: uint64(lease.Milliseconds())})
	if err != nil {
		return nil, err
	}
	return &api.Registered{
		Worker:       api.FormatWorker(joined.Holder, area),
		Lease:        operation.Duration(lease),
		KillGrace:    operation.Duration(s.cfg.Load().KillGrace),
		TraceContext: true,
		Deadlines:    true,
	}, nil
}

// findWorker resolves a worker ID to its holder ID, the key of its registration in table.Holders, and
// checks that the caller may act as the worker. The area in the worker ID must match the registration.
func (s *Service) findWorker(ctx context.Context, id string) (uint64, error) {
	number, area := api.SplitWorker(id)
	worker, err := strconv.ParseUint(number, 10, 63)
	if err != nil || worker == 0 {
		return 0, errs.Invalid("worker", id, "the worker ID returned at registration")
	}

	// Fall back to a linearizable read, because the worker may just have registered through another node.
	for _, stale := range []bool{true, false} {
		view, err := s.view(ctx, stale)
		if err != nil {
			return 0, err
		}
		h := table.GetHolder(view, worker)
		view.Release()
		if h == nil || h.Node != "" || h.Area != area {
			continue
		}

		if err := s.workerAccess.authorizeWorker(ctx, h); err != nil {
			return worker, err
		}
		if h.Busy == 0 && !s.workerAccess.mayWork(h) {
			break // it has a new credential, and must register with that
		}
		return worker, nil
	}
	return 0, errUnknownWorker(id)
}

func errUnknownWorker(id string) error {
	return errs.New(errs.LeaseNotFound, "worker: %s is unknown or its lease expired, and its runs are reassigned; register again", id).
		With(errs.Detail{Field: "worker", Value: id})
}

// Leave deregisters a worker by revoking its lease.
func (s *Service) Leave(ctx context.Context, req *api.WorkerRequest) (*api.Deleted, error) {
	id, err := s.findWorker(ctx, req.Worker)
	if err != nil {
		return nil, err
	}
	revision, err := s.leases.Revoke(ctx, id)
	return &api.Deleted{Revision: revision}, err
}

// Poll renews a worker's lease, records the results, progress and logs that it reports, and waits for
// runs to start or cancel.
func (s *Service) Poll(ctx context.Context, req *api.PollRequest) (*api.Polled, error) {
	id, err := s.findWorker(ctx, req.Worker)
	if err != nil {
		return nil, err
	}
	if maxWait := s.cfg.Load().MaxWait; req.Wait < 0 || time.Duration(req.Wait) > maxWait {
		return nil, errs.Invalid("wait", req.Wait, "at most scheduling.max_wait = "+maxWait.String())
	}
	if len(req.Running) > 10_000 || len(req.Done) > api.MaxReport || len(req.Log) > api.MaxReport {
		return nil, errs.New(errs.TooManyOps, "done, log: at most %d entries per request", api.MaxReport)
	}
	updates := watch.Follow(s.events, watch.Filter{Topic: table.TopicHeld, Start: uint64Key(id)}, 1)
	defer updates.Close()
	if err := s.workerLeases.renew(ctx, id, req.Worker, s.cfg.Load().WorkerLease); err != nil {
		return nil, err
	}
	if req.Leaving {
		if err := s.retire(ctx, id); err != nil {
			return nil, err
		}
	}
	resp := &api.Polled{}
	if err := s.processReport(ctx, req, resp); err != nil {
		return nil, err
	}

	if req.ReportOnly {
		return resp, nil
	}

	resp, err = s.awaitRuns(ctx, id, req, updates, resp)
	if err == nil && req.Timeouts {
		// Without a view, the worker keeps its timeouts. It must still learn that its report was accepted.
		_ = s.withView(ctx, func(v *state.View) error {
			resp.Timeouts = changedTimeouts(v, id, req.Running, millis(s.clock.Now()))
			return nil
		})
	}
	return resp, err
}

// awaitRuns adds the worker's new and cancelled runs to resp, and waits up to req.Wait for the first.
func (s *Service) awaitRuns(
	ctx context.Context, id uint64, req *api.PollRequest, updates *watch.Follower, resp *api.Polled,
) (*api.Polled, error) {
	worker := workerRuns{id: id, workerID: req.Worker, running: map[string]uint64{}, complete: true}
	for _, run := range req.Running {
		worker.running[run.Run] = run.Token
	}

	waiting, stop := longpoll.WithWait(ctx, time.Duration(req.Wait))
	defer stop()
	defer context.AfterFunc(s.stopped, stop)()

	// Storing results has brought this node up to date. Otherwise a poll that may wait catches up now, so that a run
	// which is assigned during the wait is delivered without a delay.
	isCurrent := len(req.Done) > 0
	if !isCurrent && req.Wait > 0 {
		isCurrent = catchUp(waiting, s.replica) == nil
	}

	polled, err := longpoll.Until(waiting, func(ctx context.Context) (_ *api.Polled, _ longpoll.Wait, err error) {
		out := &workerResponse{Polled: resp, traced: req.TraceContext}
		err = s.reconcileWorker(ctx, worker, isCurrent, out)
		if err != nil {
			return nil, nil, err
		}
		if err := s.failUndeliverable(ctx, out); err != nil {
			return nil, nil, err
		}
		if err := s.reclaimSlots(ctx, id, out.unusedSlots); err != nil {
			return nil, nil, err
		}
		// Unlike the stream, a poll shows that the worker has not begun these runs.
		if _, err := s.results.submit(ctx, out.missed); err != nil {
			return nil, nil, err
		}
		if resp.Runs, err = s.limitRedelivery(ctx, id, resp.Runs); err != nil {
			return nil, nil, err
		}

		switch {
		case len(resp.Runs)+len(resp.Cancel)+len(resp.Refused) > 0:
			return resp, nil, nil
		case len(out.deferred) > 0:
			return resp, longpoll.Again, nil
		}
		return resp, longpoll.Event(updates), nil
	})
	if len(req.Running) == 0 && auth.FromContext(ctx).Permit.Check() != nil {
		_, _ = s.leases.Revoke(replica.AsNode(s.stopped, "jobs"), id) // or it is assigned runs until its lease expires
	}
	if polled != nil && (errs.Has(err, errs.DeadlineExceeded) || s.stopped.Err() != nil) {
		return polled, nil // the worker must learn that its report was accepted
	}
	return polled, err
}

// retire stops new assignments to a holder, which keeps its current runs.
func (s *Service) retire(ctx context.Context, id uint64) error {
	serves, err := replica.Read(ctx, s.replica, replica.Stale, func(v *state.View) bool {
		h := table.GetHolder(v, id)
		return h != nil && h.Slots > 0
	})
	if err != nil || !serves {
		return err
	}
	return submit(ctx, s.replica, table.KindRetire, &table.Retire{Holder: id})
}

// processReport records the logs, progress and results in a poll. Logs are written first, so that they
// are complete when a run ends.
func (s *Service) processReport(ctx context.Context, req *api.PollRequest, resp *api.Polled) error {
	var ends []table.AttemptResult
	for i := range req.Done {
		end, err := endingFromReport(&req.Done[i])
		if err != nil {
			return err
		}
		s.explainTimeout(ctx, &end)
		keepLongResult(&end, req.Done[i].Output)
		if err := s.verifyKilled(ctx, &end); err != nil {
			return err
		}
		ends = append(ends, end)
	}
	ends = append(ends, s.findConfirmations(ctx, req.Running)...)
	for _, run := range req.Running {
		if run.Progress == 0 {
			continue
		}
		k, _, err := parseRunID(run.Run)
		if err != nil {
			return err
		}
		if run.Progress < 0 || run.Progress > 100 {
			return errs.Invalid("running.progress", run.Progress, "0 to 100")
		}
		if s.isNewProgress(ctx, k, run.Token, run.Progress) {
			ends = append(ends, table.AttemptResult{Key: k, Token: run.Token, Outcome: table.Running, Percent: uint8(run.Progress)})
		}
	}

	for i := range ends {
		if _, err := s.workerAccess.authorizeReport(ctx, &ends[i]); err != nil {
			return err
		}
	}

	// The log is written once the results are known to be valid.
	for _, l := range req.Log {
		k, _, err := parseRunID(l.Run)
		if err != nil {
			return err
		}
		held, err := s.workerAccess.authorizeReport(ctx, &table.AttemptResult{Key: k, Token: l.Token})
		if err != nil {
			return err
		}
		if held {
			s.appendLog(k, 0, l.Text)
		}
	}

	statuses, err := s.results.submit(ctx, ends)
	if err != nil {
		return err
	}
	for i := range req.Done {
		if rejected := rejectionOf(req.Done[i].Run, statuses[i]); rejected != nil {
			resp.Refused = append(resp.Refused, *rejected)
		}
	}
	return nil
}

// isNewProgress reports whether percent differs from the stored progress of the attempt with this token.
func (s *Service) isNewProgress(ctx context.Context, k table.RunKey, token uint64, percent int) (changed bool) {
	_ = s.withView(ctx, func(v *state.View) error {
		run, ok, err := table.ReadRun(v, k)
		changed = ok && run.Token == token && int(run.Percent) != percent
		return err
	})
	return changed
}

// Follow streams assignments and cancellations to a worker.
func (s *Service) Follow(ctx context.Context, req *api.WorkerRequest) (operation.Source[api.Polled], error) {
	id, err := s.findWorker(ctx, req.Worker)
	if err != nil {
		return nil, err
	}
	return &workerStream{
		traced:   req.TraceContext,
		s:        s,
		id:       id,
		workerID: req.Worker,
		updates:  watch.Follow(s.events, watch.Filter{Topic: table.TopicHeld, Start: uint64Key(id)}, 1024),
		resync:   true,
	}, nil
}

// workerStream is the source that Follow returns. At the start, and after missed events, it sends all
// runs that are assigned to the worker. It does not track what it has sent: the worker detects duplicates
// by their tokens.
type workerStream struct {
	s        *Service
	id       uint64
	workerID string
	updates  *watch.Follower
	resync   bool          // all assigned runs must be read from the state
	pending  []watch.Event // events that were not sent yet, such as the runs that did not fit into the last response

	traced bool
}

// Next blocks until the worker has runs to start or cancel.
func (ws *workerStream) Next(ctx context.Context) (_ *api.Polled, err error) {
	for {
		if !ws.resync && len(ws.pending) == 0 {
			if ws.pending, ws.resync, err = ws.updates.Next(ctx); err != nil {
				return nil, err
			}
		}

		resp := &workerResponse{Polled: &api.Polled{}, traced: ws.traced}
		readCtx := longpoll.ReadContext(ctx)
		if ws.resync {
			err = ws.s.reconcileWorker(readCtx, workerRuns{id: ws.id, workerID: ws.workerID}, false /* isCurrent */, resp)
		} else {
			err = ws.applyEvents(readCtx, ws.pending, resp)
		}
		if err != nil {
			return nil, err // after a context error, the next call tries the same again
		}

		ws.resync, ws.pending = false, nil
		if len(resp.deferred) > 0 {
			ws.pending = []watch.Event{{Data: &table.HolderEvent{Runs: resp.deferred}}}
		}
		if err := ws.s.failUndeliverable(ctx, resp); err != nil {
			return nil, err
		}
		if len(resp.Runs)+len(resp.Cancel) > 0 {
			return resp.Polled, nil
		}
	}
}

// applyEvents adds the assignments and cancellations in events to resp.
func (ws *workerStream) applyEvents(ctx context.Context, events []watch.Event, resp *workerResponse) error {
	// A cancellation names no attempt, and the worker may have got a later one from a node that is ahead of this one.
	consistency := replica.Stale
	if slices.ContainsFunc(events, func(e watch.Event) bool { return len(e.Data.(*table.HolderEvent).Cancel) > 0 }) {
		consistency = replica.Linearizable
	}

	return replica.WithView(ctx, ws.s.replica, consistency, func(v *state.View) error {
		if h := table.GetHolder(v, ws.id); h == nil || h.Gone {
			return errUnknownWorker(ws.workerID)
		}

		for _, e := range events {
			given := e.Data.(*table.HolderEvent)
			for _, k := range given.Cancel {
				if liveToken(v, ws.id, k.RunKey) == 0 {
					resp.Cancel = append(resp.Cancel, formatRunID(k.RunKey, k.IsPart))
				}
			}

			for _, k := range given.Runs {
				run, ok, err := table.ReadRun(v, k)
				if err != nil || !ok || run.Holder != ws.id {
					continue
				}
				if err := ws.s.addAssignment(v, k, &run, resp); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// Close ends the stream. The worker keeps its runs.
func (ws *workerStream) Close() { ws.updates.Close() }

// ListWorkers returns a page of the workers and nodes that execute runs.
func (s *Service) ListWorkers(ctx context.Context, req *api.ListWorkersRequest) (*api.WorkerList, error) {
	view, err := s.view(ctx, req.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	page := &api.WorkerList{Workers: []api.Worker{}}
	last := uint64(0)
	table.EachHolder(view, cursorNumber(req.Cursor()), func(id uint64, h *table.Holder) bool {
		out := api.Worker{
			ID: api.FormatWorker(id, h.Area), Name: h.Name, Node: h.Node != "", Area: h.Area, Slots: int(h.Slots),
			Busy: int(h.Busy), Weight: int(h.Weight), Labels: h.Labels, Since: timeOf(h.Since),
		}
		serves := req.Queue == ""
		for _, lane := range h.Lanes {
			if _, queue, worker := parseWorkerLane(lane); worker {
				out.Queues = append(out.Queues, queue)
				serves = serves || queue == req.Queue
			}
		}
		if h.Gone || !serves || (req.Area != "" && h.Area != req.Area) {
			return true
		}

		if operation.IsPageFull(&req.Page, page.Workers) {
			page.GoOnAt(uint64Key(last))
			return false
		}
		page.Workers, last = append(page.Workers, out), id
		return true
	})
	return page, nil
}

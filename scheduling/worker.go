package scheduling

import (
	"cmp"
	"context"
	"encoding/binary"
	"strconv"
	"sync"
	"time"

	"nekoq/internal/longpoll"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// RegisterWorker makes a worker known.
func (s *Service) RegisterWorker(ctx context.Context, r *api.RegisterRequest) (*api.Registered, error) {
	area, slots, weight := api.AreaOf(r.Area), cmp.Or(r.Slots, 1), cmp.Or(r.Weight, 1)
	if len(r.Queues) == 0 || len(r.Queues) > 32 {
		return nil, errs.Invalid("queues", len(r.Queues), "1 to 32")
	}
	if slots < 1 || slots > 10_000 {
		return nil, errs.Invalid("slots", r.Slots, "1 to 10000")
	}
	if weight < 1 || weight > 1000 {
		return nil, errs.Invalid("weight", r.Weight, "1 to 1000")
	}
	if len(r.Name) > api.MaxName || len(r.Labels) > api.MaxLabels {
		return nil, errs.Invalid("name", r.Name, "at most 128 bytes, and at most 32 labels")
	}
	h := table.Holder{Name: r.Name, Area: area, Slots: uint64(slots), Weight: uint64(weight), Labels: r.Labels}
	for _, queue := range r.Queues {
		if err := api.CheckName("queues", queue); err != nil {
			return nil, err
		}
		h.Lanes = append(h.Lanes, workerLane(area, queue))
	}
	h.Lanes = sortedUnique(h.Lanes)
	if h.Name == "" {
		h.Name = "worker for " + r.Queues[0]
	}

	lease := s.cfg.Load().WorkerLease
	joined, _, err := replica.SubmitFor[table.Joined](ctx, s.replica, table.KindJoin, &table.Join{Holder: h, TTL: uint64(lease.Milliseconds())})
	if err != nil {
		return nil, err
	}
	return &api.Registered{Worker: api.FormatWorker(joined.Holder, area), Lease: operation.Duration(lease), TraceContext: s.storesTraces(ctx)}, nil
}

// findWorker gives the number of the worker that has this id, with its area.
func (s *Service) findWorker(ctx context.Context, id string) (uint64, error) {
	number, area := api.SplitWorker(id)
	worker, err := strconv.ParseUint(number, 10, 63)
	if err != nil || worker == 0 {
		return 0, errs.Invalid("worker", id, "the worker ID returned at registration")
	}

	// It may have registered at another node a moment ago.
	for _, stale := range []bool{true, false} {
		view, err := s.view(ctx, stale)
		if err != nil {
			return 0, err
		}
		h := table.GetHolder(view, worker)
		view.Release()
		if h != nil && h.Node == "" && h.Area == area {
			return worker, nil
		}
	}
	return 0, unknownWorker(id)
}

func unknownWorker(id string) error {
	return errs.New(errs.LeaseNotFound, "worker: %s is unknown or its lease expired, and its runs are reassigned; register again", id).With(errs.Detail{Field: "worker", Value: id})
}

// Leave has a worker go.
func (s *Service) Leave(ctx context.Context, r *api.WorkerRequest) (*api.Deleted, error) {
	id, err := s.findWorker(ctx, r.Worker)
	if err != nil {
		return nil, err
	}
	revision, err := s.leases.Revoke(ctx, id)
	return &api.Deleted{Revision: revision}, err
}

// heard remembers when this node last kept the lease of a worker, so that a busy one does not
// ask the cluster with each poll.
type heard struct {
	mu sync.Mutex
	at map[uint64]time.Time
}

// keep renews the lease of a worker if that is not known to have happened just now.
func (s *Service) keep(ctx context.Context, id uint64, text string) error {
	now := s.clock.Now()
	s.heard.mu.Lock()
	last, known := s.heard.at[id]
	s.heard.mu.Unlock()
	if known && now.Sub(last).Abs() < s.cfg.Load().WorkerLease/15 {
		return s.withView(ctx, func(v *state.View) error {
			if h := table.GetHolder(v, id); h == nil || h.Gone {
				return unknownWorker(text)
			}
			return nil
		})
	}

	if _, err := s.leases.KeepAlive(ctx, id); err != nil {
		if errs.Has(err, errs.LeaseNotFound) {
			return unknownWorker(text)
		}
		return err
	}
	s.heard.mu.Lock()
	defer s.heard.mu.Unlock()
	if len(s.heard.at) > 10_000 || s.heard.at == nil {
		s.heard.at = map[uint64]time.Time{}
	}
	s.heard.at[id] = now
	return nil
}

// Poll is the one call of a worker.
func (s *Service) Poll(ctx context.Context, r *api.PollRequest) (*api.Polled, error) {
	id, err := s.findWorker(ctx, r.Worker)
	if err != nil {
		return nil, err
	}
	if most := s.cfg.Load().MaxWait; r.Wait < 0 || time.Duration(r.Wait) > most {
		return nil, errs.Invalid("wait", r.Wait, "at most scheduling.max_wait = "+most.String())
	}
	if len(r.Running) > 10_000 || len(r.Done) > api.MaxReport || len(r.Log) > api.MaxReport {
		return nil, errs.New(errs.TooManyOps, "done, log: at most %d entries per request", api.MaxReport)
	}
	news := watch.Follow(s.events, watch.Filter{Topic: table.TopicHeld, Start: uint64Key(id)}, 1)
	defer news.Close()
	if err := s.keep(ctx, id, r.Worker); err != nil {
		return nil, err
	}
	if r.Leaving {
		if err := s.retire(ctx, id); err != nil {
			return nil, err
		}
	}
	answer := &api.Polled{}
	if err := s.takeReport(ctx, r, answer); err != nil {
		return nil, err
	}

	if r.ReportOnly {
		return answer, nil
	}

	return s.awaitRuns(ctx, id, r, news, answer)
}

// awaitRuns adds the worker's new and cancelled runs to answer, and waits up to r.Wait for the first.
func (s *Service) awaitRuns(ctx context.Context, id uint64, r *api.PollRequest, news *watch.Follower, answer *api.Polled) (*api.Polled, error) {
	has := map[string]uint64{}
	for _, run := range r.Running {
		has[run.Run] = run.Token
	}

	waiting, stop := longpoll.WithWait(ctx, time.Duration(r.Wait))
	defer stop()
	defer context.AfterFunc(s.ended, stop)()

	polled, err := longpoll.Until(waiting, func(ctx context.Context) (_ *api.Polled, _ longpoll.Wait, err error) {
		out := &workerResponse{Polled: answer, traced: r.TraceContext}
		if err := s.newsOf(id, r.Worker, has, true, out); err != nil {
			return nil, nil, err
		}
		if err := s.failUndeliverable(ctx, out); err != nil {
			return nil, nil, err
		}
		if answer.Runs, err = s.limitRedelivery(ctx, id, answer.Runs); err != nil {
			return nil, nil, err
		}

		switch {
		case len(answer.Runs)+len(answer.Cancel)+len(answer.Refused) > 0:
			return answer, nil, nil
		case len(out.deferred) > 0:
			return answer, longpoll.Again, nil
		}
		return answer, longpoll.Event(news), nil
	})
	if polled != nil && (errs.Has(err, errs.DeadlineExceeded) || s.ended.Err() != nil) {
		return polled, nil // the worker must learn that its report was accepted
	}
	return polled, err
}

// retire has a holder get no new runs.
func (s *Service) retire(ctx context.Context, id uint64) error {
	serves := false
	err := s.withView(ctx, func(v *state.View) error {
		h := table.GetHolder(v, id)
		serves = h != nil && h.Slots > 0
		return nil
	})
	if err != nil || !serves {
		return err
	}
	return s.submit(ctx, table.KindRetire, &table.Retire{Holder: id})
}

// takeReport takes what a worker tells: logs first, so that they are there when a run has ended.
func (s *Service) takeReport(ctx context.Context, r *api.PollRequest, answer *api.Polled) error {
	if err := s.withView(ctx, func(v *state.View) error { return refuseForeignRuns(v, r) }); err != nil {
		return err
	}

	var ends []table.Ending
	for i := range r.Done {
		end, err := endingOf(&r.Done[i])
		if err != nil {
			return err
		}
		ends = append(ends, end)
	}
	for _, run := range r.Running {
		if run.Progress == 0 {
			continue
		}
		k, _, err := parseRun(run.Run)
		if err != nil {
			return err
		}
		if run.Progress < 0 || run.Progress > 100 {
			return errs.Invalid("running.progress", run.Progress, "0 to 100")
		}
		if s.isNewProgress(ctx, k, run.Token, run.Progress) {
			ends = append(ends, table.Ending{Key: k, Token: run.Token, Outcome: table.Running, Percent: uint8(run.Progress)})
		}
	}

	// The log is written once the report is known to be valid.
	for _, l := range r.Log {
		k, _, err := parseRun(l.Run)
		if err != nil {
			return err
		}
		s.appendLog(k, 0, l.Text)
	}

	if len(ends) == 0 {
		return nil
	}
	answers, err := s.settle(ctx, ends)
	if err != nil {
		return err
	}
	for i := range r.Done {
		if bad := refusal(r.Done[i].Run, answers[i]); bad != nil {
			answer.Refused = append(answer.Refused, *bad)
		}
	}
	return nil
}

// refuseForeignRuns keeps a worker from reporting on runs of other areas, whose ids and tokens can be guessed.
func refuseForeignRuns(v *state.View, r *api.PollRequest) (refusal error) {
	_, area := api.SplitWorker(r.Worker)
	check := func(run string) {
		k, _, err := parseRun(run)
		if err != nil {
			refusal = err
			return
		}
		if of, known := table.ReadArea(v, k.Job); known && of != area {
			refusal = errs.New(errs.Forbidden, "run: %s is not in the worker's area, %s", run, area).With(errs.Detail{Field: "run", Value: run})
		}
	}

	for _, text := range r.Log {
		check(text.Run)
	}
	for _, done := range r.Done {
		check(done.Run)
	}
	for _, running := range r.Running {
		if running.Progress != 0 {
			check(running.Run)
		}
	}
	return refusal
}

// isNewProgress tells whether the row of a run lacks what its worker says.
func (s *Service) isNewProgress(ctx context.Context, k table.RunKey, token uint64, percent int) (changed bool) {
	_ = s.withView(ctx, func(v *state.View) error {
		run, ok, err := table.ReadRun(v, k)
		changed = ok && run.Token == token && int(run.Percent) != percent
		return err
	})
	return changed
}

// newsOf adds what a worker has to begin and to end. has are the tokens of the runs that it
// does, as far as they are known; complete says that these are all.
func (s *Service) newsOf(id uint64, text string, has map[string]uint64, complete bool, answer *workerResponse) error {
	view, err := s.view(context.Background(), true)
	if err != nil {
		return err
	}
	defer view.Release()
	if h := table.GetHolder(view, id); h == nil || h.Gone {
		return unknownWorker(text)
	}

	left := make(map[string]uint64, len(has))
	for run, token := range has {
		left[run] = token
	}
	var bad error
	err = table.EachHeld(view, id, func(k table.RunKey, run *table.Run) bool {
		name := formatRun(k, run.Shards > 0)
		token, known := left[name]
		delete(left, name)
		switch {
		case run.Cancelled > 0:
			if known || !complete {
				answer.Cancel = append(answer.Cancel, name)
			}
		case known && token != run.Token:
			answer.Cancel = append(answer.Cancel, name)
		case !known:
			bad = s.addAssignment(view, k, run, answer)
		}
		return bad == nil
	})
	for name := range left {
		answer.Cancel = append(answer.Cancel, name)
	}
	return cmp.Or(err, bad)
}

// Follow gives a worker its runs as they come.
func (s *Service) Follow(ctx context.Context, r *api.WorkerRequest) (operation.Source[api.Polled], error) {
	id, err := s.findWorker(ctx, r.Worker)
	if err != nil {
		return nil, err
	}
	return &followed{traced: r.TraceContext, s: s, id: id, text: r.Worker, news: watch.Follow(s.events, watch.Filter{Topic: table.TopicHeld, Start: uint64Key(id)}, 1024), all: true}, nil
}

// followed is a worker that gets its runs as a stream. At first, and after missed events, it gets all
// that it has. The stream remembers no runs: the worker knows a repetition by its token.
type followed struct {
	s     *Service
	id    uint64
	text  string
	news  *watch.Follower
	all   bool           // events were missed: the rows tell
	later []table.RunKey // runs that did not fit into the last response

	traced bool
}

// Next waits for runs to begin or to end.
func (f *followed) Next(ctx context.Context) (*api.Polled, error) {
	for {
		answer := &workerResponse{Polled: &api.Polled{}, traced: f.traced}
		if len(f.later) > 0 {
			if err := f.read([]watch.Event{{Data: &table.Given{Runs: f.later}}}, answer); err != nil {
				return nil, err
			}
		} else if f.all {
			f.all = false
			if err := f.s.newsOf(f.id, f.text, nil, false, answer); err != nil {
				return nil, err
			}
		} else {
			events, missed, err := f.news.Next(ctx)
			if err != nil {
				return nil, err
			}
			if f.all = missed; missed {
				continue
			}
			if err := f.read(events, answer); err != nil {
				return nil, err
			}
		}

		f.later = answer.deferred
		if err := f.s.failUndeliverable(ctx, answer); err != nil {
			return nil, err
		}
		if len(answer.Runs)+len(answer.Cancel) > 0 {
			return answer.Polled, nil
		}
	}
}

// read takes what events tell.
func (f *followed) read(events []watch.Event, answer *workerResponse) error {
	return f.s.withView(context.Background(), func(v *state.View) error {
		if h := table.GetHolder(v, f.id); h == nil || h.Gone {
			return unknownWorker(f.text)
		}

		for _, e := range events {
			given := e.Data.(*table.Given)
			for _, k := range given.Cancel {
				answer.Cancel = append(answer.Cancel, formatRun(k.RunKey, k.IsPart))
			}

			for _, k := range given.Runs {
				run, ok, err := table.ReadRun(v, k)
				if err != nil || !ok || run.Holder != f.id {
					continue
				}
				if err := f.s.addAssignment(v, k, &run, answer); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// Close ends the stream. The worker keeps its runs.
func (f *followed) Close() { f.news.Close() }

// ListWorkers gives a page of the processes that do runs.
func (s *Service) ListWorkers(ctx context.Context, r *api.ListWorkersRequest) (*api.WorkerList, error) {
	view, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	after := uint64(0)
	if cursor := r.Cursor(); len(cursor) == 8 {
		after = binary.BigEndian.Uint64(cursor)
	}

	page := &api.WorkerList{Workers: []api.Worker{}}
	last := uint64(0)
	table.EachHolder(view, after, func(id uint64, h *table.Holder) bool {
		shown := api.Worker{
			ID: api.FormatWorker(id, h.Area), Name: h.Name, Node: h.Node != "", Area: h.Area, Slots: int(h.Slots), Busy: int(h.Busy), Weight: int(h.Weight), Labels: h.Labels, Since: timeOf(h.Since),
		}
		serves := r.Queue == ""
		for _, lane := range h.Lanes {
			if _, queue, worker := parseWorkerLane(lane); worker {
				shown.Queues = append(shown.Queues, queue)
				serves = serves || queue == r.Queue
			}
		}
		if h.Gone || !serves || r.Area != "" && h.Area != r.Area {
			return true
		}

		if operation.IsPageFull(&r.Page, page.Workers) {
			page.GoOnAt(uint64Key(last))
			return false
		}
		page.Workers, last = append(page.Workers, shown), id
		return true
	})
	return page, nil
}

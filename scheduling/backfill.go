package scheduling

import (
	"context"
	"maps"
	"strconv"
	"time"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Backfill starts a run for each of a job's scheduled times in a past period, or repeats an earlier run.
func (s *Service) Backfill(ctx context.Context, req *api.BackfillRequest) (*api.Backfill, error) {
	if req.Run != "" {
		return s.repeatRun(ctx, req)
	}

	area := api.AreaOf(req.Area)
	start := table.Start{Area: area, Name: req.Job, Cause: table.ByBackfill, Params: encodeParams(req.Params)}
	if err := s.checkRunParams(ctx, &start, req.Params); err != nil {
		return nil, err
	}
	now := s.clock.Now()
	if req.From.IsZero() || req.Until.IsZero() || !req.From.Before(req.Until) || req.Until.After(now) {
		return nil, errs.Invalid("until", req.Until.Format(time.RFC3339), "a time after from that is not in the future")
	}
	resp := &api.Backfill{}
	err := s.withView(ctx, func(v *state.View) error {
		job, head, plan, err := findJob(v, area, req.Job)
		if err != nil {
			return err
		}
		s.pinDefinition(&start, v)
		if err := s.authorizeHostsBackfill(ctx, v, job, head); err != nil {
			return err
		}
		parsed := s.schedulesOf(v, job, head)(head.Version)
		if parsed == nil || head.Rules.AfterEnd {
			return errs.New(errs.FailedPrecond, "job: %s/%s has no schedule that can be backfilled", area, req.Job).
				With(errs.Detail{Field: "job", Value: req.Job})
		}
		resp.Times = dueTimesBetween(parsed, zoneOfJob(v, job), req.From.Add(-time.Millisecond), req.Until, api.MaxBackfill+1)
		if req.DryRun && len(resp.Times) <= api.MaxBackfill {
			return table.CheckOpenLimit(head, plan, len(resp.Times))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if len(resp.Times) > api.MaxBackfill {
		return nil, errs.New(errs.TooLarge,
			"from, until: the period has more than %d scheduled times; backfill up to %s, then continue from there",
			api.MaxBackfill, resp.Times[api.MaxBackfill-1].At.Format(time.RFC3339)).
			With(errs.Detail{Field: "until", Limit: strconv.Itoa(api.MaxBackfill)})
	}
	if len(resp.Times) > 0 && resp.Times[0].At.Unix() < 0 { // a run stores its scheduled time without a sign
		return nil, errs.Invalid("from", req.From.Format(time.RFC3339), "a time in 1970 or later")
	}
	if req.DryRun || len(resp.Times) == 0 {
		return resp, nil
	}
	return s.startBackfill(ctx, &start, resp.Times)
}

// repeatRun starts a run with the scheduled time and the parameters of req.Run. A period could not do that for a run
// whose time is not in the schedule: one that followed other jobs, was started by hand, or had another schedule.
func (s *Service) repeatRun(ctx context.Context, req *api.BackfillRequest) (*api.Backfill, error) {
	if !req.From.IsZero() || !req.Until.IsZero() {
		return nil, errs.New(errs.InvalidArgument, "run, from, until: specify either a run or a period").With(errs.Detail{Field: "run"})
	}
	k, _, err := parseRunID(req.Run)
	if err != nil {
		return nil, err
	}

	start := table.Start{Area: api.AreaOf(req.Area), Name: req.Job, Cause: table.ByBackfill}
	var earlier *api.Run
	var zone *time.Location
	err = replica.WithView(ctx, s.replica, replica.Linearizable, func(v *state.View) error {
		job, head, _, err := findJob(v, start.Area, start.Name)
		if err != nil {
			return err
		}
		if k.Job != job { // the caller's permissions were checked for this job only
			return notFound("run", req.Run)
		}

		s.pinDefinition(&start, v)
		if err := s.authorizeHostsBackfill(ctx, v, job, head); err != nil {
			return err
		}
		zone = zoneOfJob(v, job)
		earlier, err = findRun(v, req.Run, k, false /* isPart */)
		return err
	})
	if err != nil {
		return nil, err
	}

	params := map[string]string{}
	maps.Copy(params, earlier.Params)
	maps.Copy(params, req.Params)

	// One entry of the history stands for consecutive skipped times.
	if earlier.Count > 1 {
		return s.Backfill(ctx, &api.BackfillRequest{
			Area: req.Area, Job: req.Job, Params: params, DryRun: req.DryRun,
			From: earlier.Due, Until: earlier.Until.Add(time.Millisecond),
		})
	}

	start.Params = encodeParams(params)
	if err := s.checkRunParams(ctx, &start, params); err != nil {
		return nil, err
	}
	times := []api.DueTime{{At: earlier.Due.In(zone), Moved: earlier.Moved}}
	if req.DryRun {
		return &api.Backfill{Times: times}, nil
	}
	return s.startBackfill(ctx, &start, times)
}

// startBackfill submits start with a run for each of the times.
func (s *Service) startBackfill(ctx context.Context, start *table.Start, times []api.DueTime) (*api.Backfill, error) {
	for _, t := range times {
		start.Runs = append(start.Runs, table.DueRun{Due: millis(t.At), Moved: t.Moved})
	}
	started, _, err := replica.SubmitFor[table.Started](ctx, s.replica, table.KindStart, start)

	resp := &api.Backfill{Times: times}
	for i := range started.Count {
		resp.Runs = append(resp.Runs, formatRunID(table.RunKey{Job: started.Job, Run: started.First + i}, false /* isPart */))
	}
	return resp, err
}

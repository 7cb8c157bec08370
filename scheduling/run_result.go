package scheduling

import (
	"context"
	"strings"
	"time"

	"nekoq/internal/longpoll"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// awaitRun returns a run once it has ended, or as it is after req.Wait.
func (s *Service) awaitRun(ctx context.Context, req *api.RunRequest) (*api.Run, error) {
	if maxWait := s.cfg.Load().MaxWait; req.Wait < 0 || time.Duration(req.Wait) > maxWait {
		return nil, errs.Invalid("wait", req.Wait, "0s to scheduling.max_wait = "+maxWait.String())
	}
	k, _, err := parseRunID(req.Run)
	if err != nil {
		return nil, err
	}

	ended := watch.Follow(s.events, table.EndOf(k), 1)
	defer ended.Close()

	read := api.RunRequest{Run: req.Run, Stale: req.Stale}
	waiting, stop := longpoll.WithWait(ctx, time.Duration(req.Wait))
	defer stop()
	run, err := longpoll.Until(waiting, func(ctx context.Context) (*api.Run, longpoll.Wait, error) {
		run, err := s.GetRun(ctx, &read)
		if err != nil || run.HasEnded() {
			return run, nil, err
		}
		read.Stale = true // this node has applied whatever it reports in an event
		return run, longpoll.Event(ended), nil
	})

	// The run may have started or made progress during the wait.
	if run != nil && errs.Has(err, errs.DeadlineExceeded) && ctx.Err() == nil {
		return s.GetRun(ctx, &read)
	}
	return run, err
}

// keepLongResult adds a worker's output to its result, if the history would cut it.
func keepLongResult(end *table.AttemptResult, output string) {
	if end.Outcome != table.Succeeded || !table.MayBeTruncated(output) {
		return
	}
	end.Long = table.LongResult{
		Text:      strings.ToValidUTF8(output[:min(len(output), table.MaxResult)], ""),
		Truncated: len(output) > table.MaxResult,
	}
}

// readLongResults replaces the outputs of a run and its parts with their whole results, where those are kept.
func readLongResults(v *state.View, k table.RunKey, run *api.Run) error {
	for i := range run.Parts {
		part := &run.Parts[i]
		if err := readLongResults(v, table.RunKey{Job: k.Job, Run: k.Run, Part: uint16(part.Shard)}, part); err != nil {
			return err
		}
	}
	if len(run.Parts) > 0 || run.State != api.Succeeded {
		return nil
	}

	long, ok, err := table.ReadLongResult(v, k)
	if ok {
		run.Output, run.Truncated = long.Text, long.Truncated
	}
	return err
}

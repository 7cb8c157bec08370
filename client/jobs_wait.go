package client

import (
	"context"
	"time"

	"nekoq/internal/backoff"
	"nekoq/scheduling/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

const (
	runPollWait  = 20 * time.Second
	runPollPause = 500 * time.Millisecond // after a failure
)

// WaitRun waits until a run has ended, and returns it with its result in Output. A run that has failed is
// no error, so check its State. If the run's job is deleted, the error has the code not_found.
//
// WaitRun continues through an outage of the servers, until ctx ends.
func (j Jobs) WaitRun(ctx context.Context, id string) (JobResult, error) {
	req := api.RunRequest{Run: id, Wait: operation.Duration(runPollWait)}
	for {
		pollCtx, stop := context.WithTimeout(ctx, req.Waits()+j.c.cfg.Timeout)
		run, err := Call(pollCtx, j.c, &api.GetRun, &req)
		stop()

		switch {
		case err == nil && run.HasEnded():
			return *run, nil
		case err == nil:
			continue
		case !errs.From(err).Retryable() && !isTransient(err):
			return JobResult{}, err
		}

		if err := j.c.sleep(ctx, backoff.Jitter(runPollPause)); err != nil {
			return JobResult{}, errs.From(err)
		}
	}
}

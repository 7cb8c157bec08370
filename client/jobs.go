package client

import (
	"context"

	"nekoq/scheduling/api"
)

// JobSpec defines a job. The fields that matter:
//
//	Schedule    *api.Schedule      // has Cron and Zone, or Every; nil runs the job only on demand
//	Target      api.Target         // has one of Worker, HTTP, Message, Command and Hosts
//	Params      map[string]string  // the default parameters of its runs
//	Concurrency string             // if a run is still active: forbid (the default), allow, replace or queue
//	Timeout     operation.Duration // limits each attempt; default 1h
type JobSpec = api.JobSpec

// JobResult is the state of a run, as [Jobs.Run] and [Jobs.WaitRun] return it. The fields that matter:
//
//	ID     string // for WaitRun
//	State  string // waiting, running, succeeded, failed, timed_out, lost, killed or skipped
//	Output string // the worker's result
//	Reason string // why the run waits, was skipped or has failed
type JobResult = api.Run

// Further types used by [Jobs]. They are documented in package scheduling/api.
type (
	Job         = api.Job
	JobSchedule = api.Schedule
	JobTarget   = api.Target
)

// Jobs manages jobs, which run on a schedule, on demand or after other jobs. Use [Call] for operations
// that have no method here, such as scheduling/api.Apply.
type Jobs struct{ c *Client }

// Jobs returns the API of jobs.
func (c *Client) Jobs() Jobs { return Jobs{c} }

// Set creates or updates a job. An empty area means "default". A warning about the schedule is logged, and
// returned in State.Warning.
func (j Jobs) Set(ctx context.Context, area, name string, spec JobSpec) (Job, error) {
	job, err := value(Call(ctx, j.c, &api.SetJob, &api.SetJobRequest{Area: area, Job: name, JobSpec: spec}))
	if job.State.Warning != "" {
		j.c.cfg.faultLogger().Warn("check the definition of a job", "job", job.Area+"/"+job.Name, "warning", job.State.Warning)
	}
	return job, err
}

// Get returns a job with its state.
func (j Jobs) Get(ctx context.Context, area, name string) (Job, error) {
	return value(Call(ctx, j.c, &api.GetJob, &api.JobRequest{Area: area, Job: name}))
}

// Delete deletes a job.
func (j Jobs) Delete(ctx context.Context, area, name string) error {
	_, err := Call(ctx, j.c, &api.DeleteJob, &api.DeleteJobRequest{Area: area, Job: name})
	return err
}

// GetRun returns a run with its state and output.
func (j Jobs) GetRun(ctx context.Context, id string) (JobResult, error) {
	return value(Call(ctx, j.c, &api.GetRun, &api.RunRequest{Run: id}))
}

// Run starts a run of a job now. params override the job's own parameters. It fails with errs.Conflict if the job is
// busy, and its concurrency policy has no room for the run.
func (j Jobs) Run(ctx context.Context, area, name string, params map[string]string) (JobResult, error) {
	r := api.RunJobRequest{Area: area, Job: name, Params: params}
	r.Traceparent, r.Tracestate = Traceparent(ctx)
	return value(Call(ctx, j.c, &api.RunJob, &r))
}

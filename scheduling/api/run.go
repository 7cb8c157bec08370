package api

import (
	"time"

	"nekoq/services/operation"
)

// The states of a run. All but Waiting and Running are final outcomes.
const (
	Waiting   = "waiting"   // for a worker, a concurrency limit, an earlier run or a retry
	Running   = "running"   // a worker or node is executing the run
	Succeeded = "succeeded" // the target reported success
	Failed    = "failed"    // the target reported a failure or was unreachable
	TimedOut  = "timed_out" // the run exceeded the job's timeout
	Lost      = "lost"      // the worker or node disappeared
	Killed    = "killed"    // cancelled, or replaced by a newer run
	Skipped   = "skipped"   // due but not executed; see Run.Reason
)

// Run is an entry in a job's run history: a scheduled time and its state or outcome. One skipped entry
// may cover many scheduled times.
type Run struct {
	ID      string             `json:"run" doc:"ID of the run."`
	Area    string             `json:"area" doc:"Area of the job."`
	Job     string             `json:"job" doc:"Name of the job."`
	Version uint64             `json:"version,omitempty" doc:"Version of the job definition that the run uses."`
	State   string             `json:"state" enum:"waiting,running,succeeded,failed,timed_out,lost,killed,skipped" doc:"Current state or final outcome of the run."`
	Cause   string             `json:"cause" enum:"schedule,hand,backfill,dependency" doc:"Trigger of the run."`
	Reason  string             `json:"reason,omitempty" doc:"Reason why the run was skipped, is waiting or failed, as free text."`
	Due     time.Time          `json:"due" doc:"Scheduled time of the run."`
	Moved   bool               `json:"moved,omitempty" doc:"Whether a clock change shifted the scheduled time."`
	Until   time.Time          `json:"until,omitzero" doc:"Last scheduled time that this entry covers."`
	Count   uint64             `json:"count,omitempty" doc:"Number of scheduled times that this entry covers, if more than one."`
	Late    operation.Duration `json:"late,omitempty" doc:"Delay between the scheduled time and the dispatch or skip of the run."`
	Started time.Time          `json:"started,omitzero" doc:"Start time of the latest attempt."`
	Ended   time.Time          `json:"ended,omitzero" doc:"End time of the run."`
	Attempt uint64             `json:"attempt,omitempty" doc:"Number of the latest attempt, starting at 1."`
	NotTill time.Time          `json:"not_before,omitzero" doc:"Time of the next attempt, if the run is waiting for a retry."`
	Token   uint64             `json:"token,omitempty" doc:"Fencing token of the latest attempt. It increases with each attempt."`
	Worker  string             `json:"worker,omitempty" doc:"Name of the worker or node that executes or executed the run."`
	Status  int                `json:"status,omitempty" doc:"HTTP status code or exit status."`
	Output  string             `json:"output,omitempty" doc:"Output of the run. A single run has its worker's whole result, up to the first 32 KiB. A list, or a run with another target, has the last 256 bytes."`
	Params  map[string]string  `json:"params,omitempty" doc:"Parameters specific to this run."`
	Percent int                `json:"progress,omitempty" doc:"Progress in percent, if the worker reports it."`
	Shard   int                `json:"shard,omitempty" doc:"For a part of a run: its shard number, starting at 0."`
	Shards  int                `json:"shards,omitempty" doc:"Number of parts of the run."`
	Parts   []Run              `json:"parts,omitzero" doc:"Parts of the run. Returned only when a single run is requested."`

	Truncated bool `json:"output_truncated,omitempty" doc:"Whether output has reached its limit, and so may be incomplete."`
}

// HasEnded reports whether the run has a final outcome.
func (r *Run) HasEnded() bool { return r.State != Waiting && r.State != Running }

// ListRunsRequest lists the run history of a job, newest first. Without Job, it lists the unfinished runs
// of the selected jobs.
type ListRunsRequest struct {
	operation.Page
	Choice
	Job    string    `json:"job,omitempty" maxBytes:"128" doc:"Name of the job, in area or else in the root area."`
	States []string  `json:"states,omitempty" maxCount:"32" maxBytes:"64" doc:"Return only runs in one of these states. The value bad matches failed, timed_out and lost."`
	Since  time.Time `json:"since,omitzero" doc:"Return only runs scheduled at or after this time."`
	Until  time.Time `json:"until,omitzero" doc:"Return only runs scheduled before this time."`
	Stale  bool      `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// RunList is a page of runs.
type RunList struct {
	Runs []Run `json:"runs" doc:"Runs, latest scheduled time first."`
	operation.Next
}

// TimelineRequest lists the recent runs of several jobs.
type TimelineRequest struct {
	operation.Page
	Choice
	Since  time.Time `json:"since,omitzero" doc:"Start of the period. Defaults to 24 hours ago."`
	Until  time.Time `json:"until,omitzero" doc:"End of the period. Defaults to now."`
	Failed bool      `json:"failed,omitempty" doc:"Return only failed, lost and timed-out runs, and only the jobs that have them."`
	Most   int       `json:"most,omitempty" minimum:"1" maximum:"1000" doc:"Maximum runs per job; the newest are returned. Default 100."`
}

// Timeline is a page of jobs with their recent runs.
type Timeline struct {
	Jobs []JobRuns `json:"jobs" doc:"Jobs with runs in the period, sorted by area and name."`
	operation.Next
}

// JobRuns holds the runs of one job in a [Timeline].
type JobRuns struct {
	JobName
	Runs []Run `json:"runs" doc:"Runs, newest first."`
	More bool  `json:"more,omitempty" doc:"Whether the period contains older runs."`

	LateAfter operation.Duration `json:"late_after,omitempty" doc:"The job's delay after which a run is late."`
}

// RunJobRequest runs a job now.
type RunJobRequest struct {
	Area   string            `json:"area,omitempty" in:"query" maxBytes:"128" doc:"Area of the job. Defaults to the root area, default."`
	Job    string            `json:"job" maxBytes:"128" doc:"Name of the job."`
	Params map[string]string `json:"params,omitempty" maxCount:"64" maxKeyBytes:"128" maxBytes:"16384" maxTotalBytes:"16384" doc:"Parameters for this run. They override the job's parameters of the same name."`

	Traceparent string `json:"traceparent,omitempty" maxBytes:"256" doc:"W3C traceparent that the run passes to its target. Defaults to the HTTP header of that name. An invalid one is ignored."`
	Tracestate  string `json:"tracestate,omitempty" maxBytes:"512" doc:"W3C tracestate that accompanies traceparent."`
}

// BackfillRequest runs a job for its scheduled times in a past period, or for that of an earlier run.
type BackfillRequest struct {
	Area   string            `json:"area,omitempty" in:"query" maxBytes:"128" doc:"Area of the job. Defaults to the root area, default."`
	Job    string            `json:"job" maxBytes:"128" doc:"Name of the job."`
	From   time.Time         `json:"from,omitzero" doc:"Start of the period to backfill (inclusive). Required without run."`
	Until  time.Time         `json:"until,omitzero" doc:"End of the period to backfill (exclusive). It must not be in the future. Required without run."`
	Params map[string]string `json:"params,omitempty" maxCount:"64" maxKeyBytes:"128" maxBytes:"16384" maxTotalBytes:"16384" doc:"Parameters for the backfill runs."`
	DryRun bool              `json:"dry_run,omitempty" doc:"Return the scheduled times without starting runs."`

	Run string `json:"run,omitempty" maxBytes:"512" doc:"ID of a run of this job to repeat, instead of from and until. The new run has its scheduled time and its parameters, and the job's current definition."`
}

// Backfill is the response to a [BackfillRequest].
type Backfill struct {
	Times []DueTime `json:"times" doc:"Scheduled times in the period, at most 1000. They run one at a time unless the job allows concurrent runs."`
	Runs  []string  `json:"runs,omitempty" doc:"Runs started for the scheduled times."`
}

// RunRequest names a run.
type RunRequest struct {
	Run   string `json:"run" maxBytes:"512" doc:"ID of the run."`
	Stale bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`

	Wait operation.Duration `json:"wait,omitempty" doc:"Maximum time to wait for the run to end, such as 30s. After it, the run is returned as it is. Default 0s (do not wait)."`
}

// Waits returns how long the request may block for the end of the run. Request deadlines must allow for this time.
func (r *RunRequest) Waits() time.Duration { return time.Duration(r.Wait) }

// KillRequest cancels a run.
type KillRequest struct {
	Run string `json:"run" maxBytes:"512" doc:"ID of the run."`
}

// CompleteRequest reports the outcome of a run. It is for scripts that have the run's fencing token.
type CompleteRequest struct {
	Run     string `json:"run" maxBytes:"512" doc:"ID of the run."`
	Token   uint64 `json:"token" doc:"Fencing token of the attempt. An outdated token is rejected with stale_token, because the run has been reassigned."`
	Outcome string `json:"outcome,omitempty" enum:"succeeded,failed,timed_out,lost" doc:"Outcome of the run. Use timed_out if the worker stopped the run at its timeout, and lost if it stopped the run for another reason. Default succeeded."`
	Output  string `json:"output,omitempty" maxBytes:"16777216" doc:"Output of the run. The run keeps the first 32 KiB, and its log keeps 1 MiB."`
}

// LogRequest reads or follows the log of a run.
type LogRequest struct {
	Run   string `json:"run" maxBytes:"512" doc:"ID of the run."`
	After uint64 `json:"after,omitempty" doc:"Return only lines after this line number."`
	Tail  int    `json:"tail,omitempty" minimum:"1" maximum:"10000" doc:"Return only this many lines from the end. By default, the response begins with the first line."`
}

// LogLine is one line of a run's log. If a program is slow to finish a line, the line may be split into several.
type LogLine struct {
	Number  uint64    `json:"number" doc:"Line number, for use in after."`
	Time    time.Time `json:"time" doc:"Time at which the line was received."`
	Node    string    `json:"node,omitempty" doc:"Node that stores the line."`
	Attempt uint64    `json:"attempt,omitempty" doc:"Attempt that wrote the line."`
	Shard   int       `json:"shard,omitempty" doc:"Shard that wrote the line."`
	Text    string    `json:"text" doc:"Text of the line."`
}

// Event returns the ID and type of the server-sent event for l. A browser that reconnects resumes after
// that line number.
func (l *LogLine) Event() (revision uint64, kind string) { return l.Number, "line" }

// Log holds the log output of a run.
type Log struct {
	Lines []LogLine `json:"lines" doc:"Log lines in order."`
	Gone  bool      `json:"gone,omitempty" doc:"Whether lines are missing because they have expired, are on an unreachable node, or precede the newest 8 MiB of a tail."`
	Ended bool      `json:"ended,omitempty" doc:"Whether the run has finished, and no more lines will follow."`
	More  bool      `json:"more,omitempty" doc:"Whether later lines did not fit into the 10,000 lines or 8 MiB from one node. To continue, set after to the last number."`
}

// NodeLogRequest reads the part of a run's log that one node stores.
type NodeLogRequest struct {
	operation.OnNode
	LogRequest
}

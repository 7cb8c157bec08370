// Package api declares the operations of the job scheduler and their request and response types. The
// server and the Go SDK share it.
//
// A [Job] performs its [Target] on a [Schedule], after other jobs, or on demand. Each execution is a
// [Run]. A worker process joins with [Register], and then uses [Poll] to receive runs and report their
// results.
//
// Package client has methods for the common operations, and client.Call invokes any unary operation. The
// doc tag of a field describes it.
package api

import (
	"time"

	"nekoq/internal/ascii"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/operation"
)

// Fixed limits, which no setting changes.
const (
	MaxName     = 128       // bytes in the name of a job, queue, calendar, limit or alert rule
	MaxText     = 256       // bytes in a description
	MaxSpec     = 256 << 10 // bytes in a job definition, as JSON
	MaxLabels   = 32        // labels per job or worker
	MaxParams   = 64        // parameters per job or run
	MaxParam    = 16 << 10  // total bytes of all parameters
	MaxApply    = 1000      // jobs per ApplyRequest
	MaxBackfill = 1000      // runs per backfill
	MaxShards   = 1000      // shards per run, and workers reached by the routing mode "all"
	MaxPreview  = 1000      // scheduled times per preview
	MaxReport   = 1000      // results, log entries or new runs per worker poll
	MaxOutput   = 256       // bytes of output kept in the run history; the log has all of it
)

// NoTimeout is the JobSpec.Timeout that lets runs take as long as they need. It is 100 years, so that
// every client and node can store and compare it. Job files write it as "none".
const NoTimeout = operation.Duration(100 * 365 * 24 * time.Hour)

// The bounds of JobSpec.StartWithin.
const (
	MinStartWithin = time.Second
	MaxStartWithin = 10 * 365 * 24 * time.Hour
)

// RootArea is the area of a job that specifies none.
const RootArea = "default"

const nameRule = "1 to 128 letters, digits, _, - or ., beginning with a letter or digit"

// CheckName validates a name, such as that of a job or a worker queue. field names the request field in the error.
func CheckName(field, name string) error {
	if name == "" || len(name) > MaxName || !ascii.IsAlnumOr(name[:1], "") || !ascii.IsAlnumOr(name, "_-.") {
		return errs.Invalid(field, name, nameRule)
	}
	return nil
}

// Changed describes the last change to a job, calendar, concurrency limit or alert rule.
type Changed struct {
	Revision uint64    `json:"revision,omitempty" doc:"Store revision of the last change."`
	Updated  time.Time `json:"updated,omitzero" doc:"Time of the last change."`
	Actor    string    `json:"actor,omitempty" maxBytes:"512" doc:"Author of the last change, as listener:principal."`
}

// Schedule defines when a job runs. Exactly one of Cron, Quartz, Every, At and AfterEnd must be set.
type Schedule struct {
	Cron     string             `json:"cron,omitempty" maxBytes:"1024" doc:"Cron expression with five fields (minute, hour, day of month, month, day of week), or six with seconds first. Supports names (MON, JAN), wrapping ranges (FRI-MON), L for last, FRI#3 for the third Friday, ~ for a value derived from the job's name, and macros such as @daily. If both day of month and day of week are set, either may match. Sunday is 0 or 7. Together with ?, L or #, write weekdays as names, because Quartz gives them other numbers."`
	Every    operation.Duration `json:"every,omitempty" doc:"Fixed interval between runs, at least 1s, counted from start or from the job's creation."`
	At       time.Time          `json:"at,omitzero" doc:"Run once at this time. If it has passed when it is set, the job runs if it is under a minute late, and otherwise records it as missed."`
	AfterEnd operation.Duration `json:"after_end,omitempty" doc:"Run this long after the previous run ends."`
	Zone     string             `json:"zone,omitempty" maxBytes:"128" doc:"Time zone of the cron or Quartz expression, such as Europe/Berlin. Default UTC. If a clock change skips a scheduled time, the job runs right after the change; if it repeats one, the job runs at the first occurrence."`
	Start    time.Time          `json:"start,omitzero" doc:"Do not schedule runs before this time."`
	End      time.Time          `json:"end,omitzero" doc:"Do not schedule runs after this time."`
	Jitter   operation.Duration `json:"jitter,omitempty" doc:"Maximum delay added to each scheduled time. The delay is derived from the job's name, so it is constant for a job. Default 0s."`
	Exclude  []string           `json:"exclude,omitempty" maxCount:"1000" maxBytes:"128" doc:"Calendars whose days are excluded from the schedule."`
	Include  []string           `json:"include,omitempty" maxCount:"1000" maxBytes:"128" doc:"Calendars to whose days the schedule is restricted."`

	Quartz string `json:"quartz,omitempty" maxBytes:"1024" doc:"Expression of the Quartz scheduler, instead of cron: second, minute, hour, day of month, month, day of week, and optionally the year (1970 to 2199). Sunday is 1, so 6L is the last Friday. Exactly one of the two day fields must be ?."`
}

// Dependency names an upstream job that must finish before a job runs.
type Dependency struct {
	Area string `json:"area,omitempty" maxBytes:"128" doc:"Area of the upstream job. Defaults to this job's area."`
	Job  string `json:"job" maxBytes:"128" doc:"Name of the upstream job."`
	On   string `json:"on,omitempty" enum:"success,failure,end" doc:"Required outcome of the upstream job. Default success."`
}

// Misfire is the policy for scheduled times that were missed, because no node was running or their runs had to
// wait. The run history records missed times under every policy.
type Misfire struct {
	Policy string             `json:"policy,omitempty" enum:"once,skip,all" doc:"Handling of missed scheduled times: once runs only the latest, skip runs none, and all runs each of them, limited by window and most. Default once."`
	Grace  operation.Duration `json:"grace,omitempty" doc:"A scheduled time that is late by less than this still runs and is not a misfire. Default 10s."`
	Window operation.Duration `json:"window,omitempty" doc:"With the policy all: the maximum age of a missed time that still runs. By default, 24h for all but the latest time of an outage, and none for waiting runs."`
	Most   int                `json:"most,omitempty" minimum:"1" maximum:"1000" doc:"With the policy all: the maximum number of catch-up runs; the newest are kept. By default, 100 after an outage, and no limit for waiting runs."`

	ApplyToWaiting *bool `json:"apply_to_waiting,omitempty" doc:"Whether the policy also applies to runs that wait for a worker, a limit or an earlier run. If false, it applies only to outages, and waiting runs start late. If unset, an existing job keeps its value. A new job gets true, unless that could drop the waiting runs of the concurrency policy queue. With queue, true requires that the job names its misfire policy."`
}

// Retry is the retry policy for failed runs.
type Retry struct {
	Most    int                `json:"most,omitempty" minimum:"0" maximum:"100" doc:"Maximum retries after the first attempt. Default 0."`
	Wait    operation.Duration `json:"wait,omitempty" doc:"Delay before the first retry. It doubles with each further retry, plus up to 25% random jitter. Default 10s."`
	MaxWait operation.Duration `json:"max_wait,omitempty" doc:"Maximum delay between retries. Default 1h."`
}

// Routing selects the worker, node or address that gets a run.
type Routing struct {
	Mode   string `json:"mode,omitempty" enum:"any,round_robin,random,weighted,hash,least_busy,first,failover,all,shard" doc:"Selection of the worker or host. any and least_busy: the one with the most free capacity. weighted: at random, by weight. hash: the same one for the same key while it is available. first: only the oldest one. failover: the first one with free capacity. all: every one, as parts of one run. shard: one for each shard of the run. Default any."`
	Key    string `json:"key,omitempty" maxBytes:"8192" doc:"With the mode hash: the template of the hash key. Defaults to the job's name."`
	Shards int    `json:"shards,omitempty" minimum:"1" maximum:"1000" doc:"With the mode shard: the number of shards. Defaults to the number of workers when the run starts."`
}

// Target is the action that a run performs. Exactly one field must be set. Fields described as templates
// are Go templates, which can use .Job, .Area, .Run, .Attempt, .Due, .Shard, .Shards, .Params and
// .Labels.
type Target struct {
	HTTP    *HTTPTarget    `json:"http,omitempty" doc:"Send an HTTP request."`
	Message *MessageTarget `json:"message,omitempty" doc:"Publish a message to a topic."`
	Worker  *WorkerTarget  `json:"worker,omitempty" doc:"Assign the run to a worker process, such as a Go function registered through the client."`
	Command *CommandTarget `json:"command,omitempty" doc:"Run a program on a node. The program must be listed in that node's scheduling.commands."`
	Hosts   *HostsTarget   `json:"hosts,omitempty" doc:"Run a command or call a processor on enrolled hosts. The run fails unless it succeeds on every host."`
}

// HTTPTarget sends an HTTP request. The request has the headers Nekoq-Run, Nekoq-Attempt, Nekoq-Due and
// Nekoq-Token, which let the receiver reject duplicates.
type HTTPTarget struct {
	URL       string            `json:"url" maxBytes:"4096" secret:"http_url" template:"true" doc:"URL template. With service, use the service name as the host: http://orders/close."`
	Service   string            `json:"service,omitempty" maxBytes:"255" doc:"Service to look up through discovery, in the job's area."`
	Addresses []string          `json:"addresses,omitempty" maxCount:"1000" maxBytes:"512" doc:"Addresses (host:port) that routing chooses from, replacing the host in url."`
	Method    string            `json:"method,omitempty" maxBytes:"64" doc:"HTTP method. Default POST."`
	Headers   map[string]string `json:"headers,omitempty" maxCount:"1024" maxKeyBytes:"1024" maxBytes:"262144" maxTotalBytes:"262144" secret:"by_name" secretNames:"SecretHeaders" template:"true" doc:"Request headers; the values are templates. Responses show the values of sensitive headers, such as Authorization, X-Api-Key or Shop-Token, as (hidden); sending (hidden) keeps the stored value."`
	Body      string            `json:"body,omitempty" maxBytes:"262144" doc:"Template of the request body. Defaults to the run's parameters as JSON."`
	Secret    string            `json:"secret,omitempty" maxBytes:"4096" secret:"true" doc:"Key for the signature in the webhook-signature header (standardwebhooks.com). Responses show it as (hidden); sending (hidden) keeps the stored key."`
	Success   []string          `json:"success,omitempty" maxCount:"500" maxBytes:"64" doc:"Status codes that count as success, such as 200 or 2xx. Default 2xx."`
	Contains  string            `json:"contains,omitempty" maxBytes:"262144" doc:"Text that the response must contain."`
	Redirects int               `json:"redirects,omitempty" minimum:"0" maximum:"10" doc:"Maximum redirects to follow. Default 0: a redirect is treated as the final response."`

	SecretHeaders *[]string `json:"secret_headers,omitempty" maxCount:"1024" maxBytes:"1024" maxTotalBytes:"262144" doc:"Names of further headers whose values are encrypted and shown as (hidden). A file adds those that come from a reference. Without this field, the stored names stay."`
}

// MessageTarget publishes a message. Its deduplication ID is derived from the run ID, so the topic stores
// the message once even if the publish is retried.
type MessageTarget struct {
	Topic   string            `json:"topic" maxBytes:"521" doc:"Name of the topic."`
	Key     string            `json:"key,omitempty" maxBytes:"8192" doc:"Template of the routing key."`
	Headers map[string]string `json:"headers,omitempty" maxCount:"1024" maxKeyBytes:"1024" maxBytes:"262144" maxTotalBytes:"262144" secret:"by_name" secretNames:"SecretHeaders" template:"true" doc:"Message headers; the values are templates."`
	Content string            `json:"content,omitempty" maxBytes:"262144" doc:"Template of the message body. Defaults to the run's parameters as JSON."`

	SecretHeaders *[]string `json:"secret_headers,omitempty" maxCount:"1024" maxBytes:"1024" maxTotalBytes:"262144" doc:"Names of further headers whose values are encrypted and shown as (hidden). A file adds those that come from a reference. Without this field, the stored names stay."`
}

// WorkerTarget assigns the run to a worker that polls the named queue.
type WorkerTarget struct {
	Queue string `json:"queue" maxBytes:"128" doc:"Worker queue, in the job's area."`
	Input string `json:"input,omitempty" maxBytes:"262144" doc:"Template of the worker's input. Defaults to the run's parameters as JSON."`
}

// CommandTarget runs a program on a node. No shell interprets its arguments.
type CommandTarget struct {
	Program string            `json:"program" maxBytes:"1024" doc:"Path of the program, exactly as listed in scheduling.commands."`
	Args    []string          `json:"args,omitempty" maxCount:"4096" maxBytes:"262144" maxTotalBytes:"262144" doc:"Command-line arguments; each is a template."`
	Env     map[string]string `json:"env,omitempty" maxCount:"1024" maxKeyBytes:"1024" maxBytes:"262144" maxTotalBytes:"262144" secret:"by_name" secretNames:"SecretEnv" template:"true" doc:"Environment variables in addition to PATH; the values are templates. Sensitive variables, such as DB_PASSWORD, are hidden like sensitive headers."`
	Dir     string            `json:"dir,omitempty" maxBytes:"4096" doc:"Working directory of the program."`
	Stdin   string            `json:"stdin,omitempty" maxBytes:"262144" doc:"Template of the program's standard input."`

	SecretEnv *[]string `json:"secret_env,omitempty" maxCount:"1024" maxBytes:"1024" maxTotalBytes:"262144" doc:"Names of further variables whose values are encrypted and shown as (hidden). A file adds those that come from a reference. Without this field, the stored names stay."`
}

// Values of JobSpec.Concurrency, the policy for a run that is due while another run of the job is active.
const (
	Allow   = "allow"
	Forbid  = "forbid"
	Replace = "replace"
	Queue   = "queue"
)

// JobSpec is the definition of a job.
type JobSpec struct {
	Description string             `json:"description,omitempty" maxBytes:"256" doc:"Free-text description. Maximum 256 bytes."`
	Labels      map[string]string  `json:"labels,omitempty" maxCount:"32" maxKeyBytes:"128" maxBytes:"128" doc:"Labels for selecting jobs, such as team=shop."`
	Schedule    *Schedule          `json:"schedule,omitempty" doc:"Schedule of the job. A job with neither schedule nor after runs only on demand."`
	After       []Dependency       `json:"after,omitempty" maxCount:"100" doc:"Upstream jobs. The job runs when all of them have finished since its last run. If it is busy then, one run follows when it ends."`
	Target      Target             `json:"target" doc:"Action that each run performs."`
	Routing     Routing            `json:"routing,omitzero" doc:"Selection of the worker or host for each run."`
	Params      map[string]string  `json:"params,omitempty" maxCount:"64" maxKeyBytes:"128" maxBytes:"16384" maxTotalBytes:"16384" doc:"Default parameters. A single run can override them."`
	Concurrency string             `json:"concurrency,omitempty" enum:"allow,forbid,replace,queue" doc:"Policy for a run that is due while another is active: run both (allow), skip the new run (forbid), cancel the old run (replace) or make the new run wait (queue). Default forbid."`
	QueueMost   int                `json:"queue_most,omitempty" minimum:"1" maximum:"1000" doc:"With the concurrency policy queue: the maximum number of waiting runs. Beyond it, a request for a run fails, and a repeating schedule skips to its next time. Default 1."`
	Misfire     Misfire            `json:"misfire,omitzero" doc:"Handling of missed scheduled times."`
	StartWithin operation.Duration `json:"start_within,omitempty" doc:"Deadline for the start of a run, 1s to 87600h, counted from its scheduled time or its trigger. A run that has not started by then is skipped as missed. Retries and backfills are exempt. By default there is none."`
	Timeout     operation.Duration `json:"timeout,omitempty" doc:"Timeout of one attempt. Default 1h. The maximum, 876000h, means no timeout."`
	Retry       Retry              `json:"retry,omitzero" doc:"Retry policy for failed runs."`
	OnLost      string             `json:"on_lost,omitempty" enum:"retry,fail" doc:"Action if the outcome of an attempt is unknown, because its node or worker disappeared or a request or publish got no response. retry: repeat the attempt, so the work may be done twice. fail: end the run as lost, so the work may be incomplete. Default retry."`
	Limits      []string           `json:"limits,omitempty" maxCount:"1000" maxBytes:"4096" maxTotalBytes:"131072" doc:"Concurrency limits that the job shares with other jobs. They must exist."`
	LateAfter   operation.Duration `json:"late_after,omitempty" doc:"Delay after which a run is reported as late. Default 1m."`
	Email       *Email             `json:"email,omitempty" doc:"Send the output of runs by email. Requires the smtp settings."`
	KeepRuns    int                `json:"keep_runs,omitempty" minimum:"1" maximum:"100000" doc:"Minimum number of runs retained in the history. Default 100."`
}

// Job is a job's definition together with its current state.
type Job struct {
	Area string `json:"area" doc:"Name of the area."`
	Name string `json:"name" doc:"Name of the job."`
	JobSpec
	Version uint64   `json:"version" doc:"Version of the definition, starting at 1."`
	State   JobState `json:"state" doc:"Current state of the job."`
	Changed

	// Warning is no list, because REST shows an empty one in every read. Programs that write a job back without the
	// fields that they know to be read-only would then send it, and be rejected.
	Warning string `json:"warning,omitempty" doc:"Only in the response to a write: why the definition that was sent may not do what its author expects, such as that a busy worker can cost the job a run."`
}

// JobState is the current state of a job.
type JobState struct {
	Paused      bool      `json:"paused,omitempty" doc:"Whether the job is paused. A paused job is not scheduled until it is resumed."`
	Next        time.Time `json:"next,omitzero" doc:"Next scheduled time."`
	Moved       bool      `json:"moved,omitempty" doc:"Whether a clock change shifted the next scheduled time."`
	Running     int       `json:"running,omitempty" doc:"Number of unfinished runs, including waiting ones."`
	Failures    uint64    `json:"failures,omitempty" doc:"Number of consecutive failed runs, up to the latest."`
	LastRun     string    `json:"last_run,omitempty" doc:"ID of the last finished run."`
	LastOutcome string    `json:"last_outcome,omitempty" doc:"Outcome of the last finished run."`
	LastEnded   time.Time `json:"last_ended,omitzero" doc:"End time of the last finished run."`
	Unmet       []string  `json:"unmet,omitempty" doc:"Upstream jobs that the job is still waiting for."`
	Owner       string    `json:"owner,omitempty" doc:"User who applied the job last, and whose permissions it needs."`
	Blocked     string    `json:"blocked,omitempty" doc:"Why runs fail without starting, if the owner is gone or lacks a permission."`
	Waiting     int       `json:"waiting,omitempty" doc:"Number of the unfinished runs that wait for a worker, a concurrency limit, an earlier run or a retry."`
	MissedRun   string    `json:"missed_run,omitempty" doc:"ID of the latest run that was missed while it waited, unless a later run has started or the job is paused."`
	Warning     string    `json:"warning,omitempty" doc:"Why the job may not do what its author expects: the years of a Quartz expression have passed, or one of its concurrency limits does not exist."`
}

// SetJobRequest creates or updates a job.
type SetJobRequest struct {
	Area string `json:"area,omitempty" in:"query" maxBytes:"128" doc:"Area of the job. Defaults to the root area, default."`
	Job  string `json:"job" maxBytes:"128" doc:"Name of the job."`
	JobSpec
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Apply only if the job is at this revision. 0 requires that the job does not exist."`
}

// JobRequest names a job.
type JobRequest struct {
	Area  string `json:"area,omitempty" maxBytes:"128" doc:"Area of the job. Defaults to the root area, default."`
	Job   string `json:"job" maxBytes:"128" doc:"Name of the job."`
	Stale bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// DeleteJobRequest deletes a job.
type DeleteJobRequest struct {
	Area       string  `json:"area,omitempty" maxBytes:"128" doc:"Area of the job. Defaults to the root area, default."`
	Job        string  `json:"job" maxBytes:"128" doc:"Name of the job."`
	IfRevision *uint64 `json:"if_revision,omitempty" doc:"Delete the job only if it is at this revision."`
}

// Deleted is the response to a delete request.
type Deleted struct {
	Revision uint64 `json:"revision" doc:"Store revision of the deletion."`
}

// Choice is a job selector. A job must match all fields that are set, so the zero value selects all jobs.
type Choice struct {
	Area   string   `json:"area,omitempty" maxBytes:"128" doc:"Select only jobs in this area. Defaults to all areas."`
	Labels []string `json:"labels,omitempty" maxCount:"64" maxBytes:"512" doc:"Select only jobs with all of these labels, such as team=shop."`
	Prefix string   `json:"prefix,omitempty" maxBytes:"1024" doc:"Select only jobs whose name has this prefix."`
}

// ListJobsRequest lists jobs, sorted by area and name.
type ListJobsRequest struct {
	operation.Page
	Choice
	Only  string `json:"only,omitempty" enum:"failing,running,paused" doc:"Filter by state: jobs whose last run failed or was missed, running jobs, or paused jobs."`
	Stale bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// JobList is a page of jobs.
type JobList struct {
	Jobs []Job `json:"jobs" doc:"Jobs, sorted by area and name."`
	operation.Next
}

// NamedSpec is a job definition with its area and name, as written in a job file.
type NamedSpec struct {
	Area string `json:"area,omitempty" maxBytes:"128" doc:"Area of the job. Defaults to the root area, default."`
	Name string `json:"name" maxBytes:"128" doc:"Name of the job."`
	JobSpec
}

// ApplyRequest creates, updates and optionally prunes several jobs atomically.
type ApplyRequest struct {
	Jobs   []NamedSpec `json:"jobs" maxCount:"1000" doc:"Job definitions in any order. Maximum 1000."`
	Prune  *Choice     `json:"prune,omitempty" doc:"Delete the jobs that match this selector and are not in the request, up to 1000 per request."`
	DryRun bool        `json:"dry_run,omitempty" doc:"Report the changes without applying them."`
}

// Applied reports the changes that an [ApplyRequest] made or, in a dry run, would make.
type Applied struct {
	Changes  []JobChange `json:"changes" doc:"Outcome for each submitted or deleted job, in request order."`
	Revision uint64      `json:"revision,omitempty" doc:"Store revision of the change. 0 if nothing changed."`
	More     bool        `json:"more,omitempty" doc:"Whether pruning reached its limit. Repeat the request to delete the rest."`
}

// JobChange is the effect of an [ApplyRequest] on one job.
type JobChange struct {
	Area    string `json:"area" doc:"Name of the area."`
	Name    string `json:"name" doc:"Name of the job."`
	Action  string `json:"action" enum:"created,changed,unchanged,deleted" doc:"Action applied to the job."`
	Version uint64 `json:"version,omitempty" doc:"Version of the job after the change."`
	Diff    []Line `json:"diff,omitempty" doc:"Changes to the job's definition."`

	DiffOmitted bool   `json:"diff_omitted,omitempty" doc:"Whether the diff was left out because the diffs of one response are limited to 12 MiB."`
	NewOwner    string `json:"new_owner,omitempty" doc:"User who takes over a job whose definition is unchanged."`
	Warning     string `json:"warning,omitempty" doc:"Why the job may not do what its author expects: the years of a Quartz expression have passed, its new at has passed, or a busy worker can cost it a run."`

	Fields []fielddiff.FieldChange `json:"fields,omitempty" doc:"The fields that differ from the stored definition."`
}

// Line is one line of a diff between two job definitions formatted as JSON.
type Line struct {
	Sign string `json:"sign" enum:"same,added,removed" doc:"Whether the line is unchanged, added or removed."`
	Text string `json:"text" doc:"Text of the line."`
}

// VersionsRequest lists the versions of a job, newest first.
type VersionsRequest struct {
	operation.Page
	Area string `json:"area,omitempty" maxBytes:"128" doc:"Area of the job. Defaults to the root area, default."`
	Job  string `json:"job" maxBytes:"128" doc:"Name of the job."`
}

// VersionList is a page of job versions.
type VersionList struct {
	Versions []Version `json:"versions" doc:"Versions, newest first. The last 20 are retained."`
	operation.Next
}

// Version is the current or an earlier definition of a job.
type Version struct {
	Version uint64  `json:"version" doc:"Version number."`
	Spec    JobSpec `json:"spec" doc:"Job definition in this version."`
	Diff    []Line  `json:"diff,omitempty" doc:"Changes from the previous version."`
	Changed
}

// RollbackRequest restores an earlier definition of a job as a new version.
type RollbackRequest struct {
	Area       string  `json:"area,omitempty" in:"query" maxBytes:"128" doc:"Area of the job. Defaults to the root area, default."`
	Job        string  `json:"job" maxBytes:"128" doc:"Name of the job."`
	Version    uint64  `json:"version" doc:"Version to restore."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Apply only if the job is at this revision."`
}

// PreviewRequest computes the next times of a schedule, which need not belong to a job yet.
type PreviewRequest struct {
	Area     string    `json:"area,omitempty" maxBytes:"128" doc:"Area of the job, used for ~, jitter and calendars. Defaults to the root area, default."`
	Job      string    `json:"job,omitempty" maxBytes:"128" doc:"Name of the job, used for ~ and jitter. If schedule is omitted, this job's schedule is previewed."`
	Schedule *Schedule `json:"schedule,omitempty" doc:"Schedule to preview."`
	From     time.Time `json:"from,omitzero" doc:"List the scheduled times after this time. Defaults to now."`
	Count    int       `json:"count,omitempty" minimum:"1" maximum:"1000" doc:"Number of scheduled times to return. Default 10."`
	Lang     string    `json:"lang,omitempty" enum:"en,zh" doc:"Language of the description and the warning. Default en."`
}

// Preview is the response to a [PreviewRequest].
type Preview struct {
	Times []DueTime `json:"times" doc:"Next scheduled times. There are fewer than requested if the schedule ends."`
	Words string    `json:"words" doc:"Description of the schedule in plain language."`

	Warning string `json:"warning,omitempty" doc:"Why the schedule may not do what its author expects: the years of a Quartz expression have passed."`
}

// DueTime is a time at which a job is scheduled to run.
type DueTime struct {
	At    time.Time `json:"at" doc:"Scheduled time, in the schedule's time zone."`
	Moved bool      `json:"moved,omitempty" doc:"Whether a clock change shifted the time."`
}

// PauseRequest pauses or resumes one job, or all jobs that match a selector.
type PauseRequest struct {
	Choice
	Job    string `json:"job,omitempty" maxBytes:"128" doc:"Select only this job, in area or else in the root area."`
	Below  bool   `json:"below,omitempty" doc:"With job: also select all downstream jobs, to pause or resume a whole dependency graph."`
	Paused bool   `json:"paused" doc:"Set to true to pause the jobs, or to false to resume them."`
}

// Paused lists the jobs that were paused or resumed.
type Paused struct {
	Jobs     []JobName `json:"jobs" doc:"Jobs whose state changed."`
	Revision uint64    `json:"revision,omitempty" doc:"Store revision of the change. 0 if nothing changed."`
}

// JobName identifies a job.
type JobName struct {
	Area string `json:"area" doc:"Name of the area."`
	Name string `json:"name" doc:"Name of the job."`
}

// GraphRequest selects the jobs whose dependency graph to return.
type GraphRequest struct {
	Choice
	Job   string `json:"job,omitempty" maxBytes:"128" doc:"Return only the jobs connected to this job."`
	Stale bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// Graph is a job dependency graph.
type Graph struct {
	Jobs  []GraphJob  `json:"jobs" doc:"Jobs that have dependencies or dependants, in topological order."`
	Edges []GraphEdge `json:"edges" doc:"Dependencies between the jobs."`
	operation.Part
}

// GraphJob is a vertex of a [Graph].
type GraphJob struct {
	JobName
	State JobState `json:"state" doc:"Current state of the job."`
}

// GraphEdge is a dependency in a [Graph]: To runs after From.
type GraphEdge struct {
	From JobName `json:"from" doc:"Upstream job."`
	To   JobName `json:"to" doc:"Downstream job."`
	On   string  `json:"on" enum:"success,failure,end" doc:"Required outcome of the upstream job."`
	Met  bool    `json:"met,omitempty" doc:"Whether the dependency has been met since the downstream job last ran."`
}

// Overview summarizes jobs, runs and workers.
type Overview struct {
	Jobs    int            `json:"jobs" doc:"Number of jobs."`
	Paused  int            `json:"paused" doc:"Number of paused jobs."`
	Failing int            `json:"failing" doc:"Number of jobs whose last run failed or was missed."`
	Running int            `json:"running" doc:"Number of runs in progress."`
	Waiting int            `json:"waiting" doc:"Number of runs waiting for a worker, a concurrency limit, an earlier run or a retry."`
	Workers int            `json:"workers" doc:"Number of registered workers."`
	Queues  []QueueWaiting `json:"queues,omitempty" doc:"Worker queues that have waiting runs."`
	Missed  int            `json:"missed,omitempty" doc:"Number of the failing jobs whose last run was missed."`
	operation.Part
}

// QueueWaiting is the backlog of a worker queue.
type QueueWaiting struct {
	Area    string `json:"area" doc:"Name of the area."`
	Queue   string `json:"queue" doc:"Name of the worker queue."`
	Waiting int    `json:"waiting" doc:"Number of waiting runs."`
	Workers int    `json:"workers" doc:"Number of workers that serve the queue."`
}

package api

import (
	"cmp"
	"slices"
	"strings"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

const route = "/v1/scheduling"

// The operations on jobs.
var (
	SetJob = operation.Call[SetJobRequest, Job]{
		Name: "scheduling.job_set", Method: 0x0400, Joins: true, Effect: operation.Write,
		Status: 201, Route: "PUT " + route + "/jobs/{job}", Summary: "Create or update a job",
		Text:  "A changed definition creates a new version. Sending the same definition again is idempotent.",
		Needs: func(r *SetJobRequest) []auth.Demand { return onSpec(r.Area, r.Job, &r.JobSpec) },
	}
	GetJob = operation.Call[JobRequest, Job]{
		Name: "scheduling.job_get", Method: 0x0401, Route: "GET " + route + "/jobs/{job}", Summary: "Get a job and its state",
		Needs: func(r *JobRequest) []auth.Demand { return onJob(auth.Read, r.Area, r.Job) },
	}
	ListJobs = operation.Call[ListJobsRequest, JobList]{
		Name: "scheduling.job_list", Method: 0x0402, Route: "GET " + route + "/jobs", Summary: "List jobs", Partial: true,
		Needs: func(r *ListJobsRequest) []auth.Demand { return onJobs(auth.Read, r.Area) },
	}
	DeleteJob = operation.Call[DeleteJobRequest, Deleted]{
		Name: "scheduling.job_delete", Method: 0x0403, Joins: true, Effect: operation.Write,
		Route: "DELETE " + route + "/jobs/{job}", Summary: "Delete a job",
		Text:  "Also deletes the job's history and cancels its active runs. Rejected if other jobs depend on the job.",
		Needs: func(r *DeleteJobRequest) []auth.Demand { return onJob(auth.Delete, r.Area, r.Job) },
	}
	Apply = operation.Call[ApplyRequest, Applied]{
		Name: "scheduling.apply", Method: 0x0404, Joins: true, Effect: operation.Write,
		Route: "POST " + route + "/apply", Summary: "Create or update several jobs",
		Text: "Applies all definitions or none. The request is idempotent.", Needs: needsOfApply,
	}
	ListVersions = operation.Call[VersionsRequest, VersionList]{
		Name: "scheduling.version_list", Method: 0x0405, Route: "GET " + route + "/jobs/{job}/versions", Summary: "List the versions of a job",
		Needs: func(r *VersionsRequest) []auth.Demand { return onJob(auth.Read, r.Area, r.Job) },
	}
	Rollback = operation.Call[RollbackRequest, Job]{
		Name: "scheduling.rollback", Method: 0x0406, Effect: operation.Write,
		Route: "POST " + route + "/jobs/{job}/rollback", Summary: "Roll a job back to an earlier version",
		Needs: func(r *RollbackRequest) []auth.Demand { return onJob(auth.Write, r.Area, r.Job) },
	}
	GetPreview = operation.Call[PreviewRequest, Preview]{
		Name: "scheduling.preview", Method: 0x0407, Route: "POST " + route + "/preview", Summary: "Preview and describe a schedule",
		Needs: func(r *PreviewRequest) []auth.Demand { return onJobs(auth.Read, r.Area) },
	}
	Pause = operation.Call[PauseRequest, Paused]{
		Name: "scheduling.pause", Method: 0x0408, Effect: operation.Write, Route: "POST " + route + "/pause", Summary: "Pause or resume jobs",
		Text: "The scheduled times of a paused job are skipped, and counted when it resumes. If its dependencies were met during the pause, it runs on resuming.",
		Needs: func(r *PauseRequest) []auth.Demand {
			if r.Job != "" && !r.Below {
				return onJob(auth.Write, r.Area, r.Job)
			}
			return onJobs(auth.Write, r.Area)
		},
	}
	GetGraph = operation.Call[GraphRequest, Graph]{
		Name: "scheduling.graph", Method: 0x0409, Route: "GET " + route + "/graph", Summary: "Get the job dependency graph", Partial: true,
		Needs: func(r *GraphRequest) []auth.Demand { return onJobs(auth.Read, r.Area) },
	}
	GetOverview = operation.Call[Choice, Overview]{
		Name: "scheduling.overview", Method: 0x040a, Route: "GET " + route, Summary: "Get a summary of jobs, runs and workers", Partial: true,
		Needs: func(r *Choice) []auth.Demand { return onJobs(auth.Read, r.Area) },
	}
)

// The operations on runs.
var (
	RunJob = operation.Call[RunJobRequest, Run]{
		Name: "scheduling.run", Method: 0x0410, Joins: true, Effect: operation.Write,
		Status: 201, Route: "POST " + route + "/jobs/{job}/run", Summary: "Run a job now",
		Text:  "Rejected while the job is running if its concurrency policy is forbid, or if it is queue and queue_most runs are waiting.",
		Needs: func(r *RunJobRequest) []auth.Demand { return onJob(auth.Write, r.Area, r.Job) },
	}
	BackfillJob = operation.Call[BackfillRequest, Backfill]{
		Name: "scheduling.backfill", Method: 0x0411, Effect: operation.Write, Status: 201,
		Route: "POST " + route + "/jobs/{job}/backfill", Summary: "Backfill past scheduled times of a job",
		Needs: func(r *BackfillRequest) []auth.Demand { return onJob(auth.Write, r.Area, r.Job) },
	}
	ListRuns = operation.Call[ListRunsRequest, RunList]{
		Name: "scheduling.run_list", Method: 0x0412, Route: "GET " + route + "/runs",
		Summary: "List the runs of a job, or all unfinished runs", Partial: true,
		Text: "Every scheduled time has an entry: either a run, or a skip with its reason.",
		Needs: func(r *ListRunsRequest) []auth.Demand {
			if r.Job != "" {
				return onJob(auth.Read, r.Area, r.Job)
			}
			return onJobs(auth.Read, r.Area)
		},
	}
	GetTimeline = operation.Call[TimelineRequest, Timeline]{
		Name: "scheduling.timeline", Method: 0x0413, Route: "GET " + route + "/timeline",
		Summary: "List the recent runs of several jobs", Partial: true,
		Needs: func(r *TimelineRequest) []auth.Demand { return onJobs(auth.Read, r.Area) },
	}
	GetRun = operation.Call[RunRequest, Run]{
		Name: "scheduling.run_get", Method: 0x0414, Route: "GET " + route + "/runs/{run}", Summary: "Get a run",
		Text:  "With wait, it is a long poll for the end of the run and its result.",
		Needs: func(r *RunRequest) []auth.Demand { return onRun(auth.Read, r.Run) },
	}
	KillRun = operation.Call[KillRequest, Run]{
		Name: "scheduling.run_kill", Method: 0x0415, Effect: operation.Write,
		Route: "POST " + route + "/runs/{run}/kill", Summary: "Cancel a run",
		Text:  "Asks the run's worker or node to stop it. If there is no response in time, the run is marked as lost. A finished run is unaffected.",
		Needs: func(r *KillRequest) []auth.Demand { return onRun(auth.Write, r.Run) },
	}
	CompleteRun = operation.Call[CompleteRequest, Run]{
		Name: "scheduling.run_complete", Method: 0x0416, Effect: operation.Write, InMaintenance: true,
		Route: "POST " + route + "/runs/{run}/complete", Summary: "Report the outcome of a run",
		Text:  "The request is idempotent: repeating it returns the first response.",
		Needs: operation.LoggedIn[CompleteRequest], // the handler checks the permission for the run's job or its workers
	}
	GetLog = operation.Call[LogRequest, Log]{
		Name: "scheduling.log", Method: 0x0417, Route: "GET " + route + "/runs/{run}/log", Summary: "Get the log of a run",
		Needs: func(r *LogRequest) []auth.Demand { return onRun(auth.Read, r.Run) },
	}
	FollowLog = operation.Stream[LogRequest, LogLine]{
		Name: "scheduling.log_follow", Method: 0x0418, Route: "GET " + route + "/runs/{run}/log", Summary: "Follow the log of a run",
		Text:  "The stream ends when the run finishes.",
		Needs: func(r *LogRequest) []auth.Demand { return onRun(auth.Read, r.Run) },
	}
	GetNodeLog = operation.Call[NodeLogRequest, Log]{
		Name: "scheduling.node_log", Method: 0x0419,
		NativeOnly: "nodes use it to fetch each other's parts of a run log", Summary: "Get one node's part of a run log",
		Needs: func(r *NodeLogRequest) []auth.Demand { return onRun(auth.Read, r.Run) },
	}
)

// The operations for workers.
var (
	Register = operation.Call[RegisterRequest, Registered]{
		Name: "scheduling.worker_register", Method: 0x0420, Effect: operation.Write,
		Status: 201, Route: "POST " + route + "/workers", Summary: "Register a worker",
		Text: "The worker and its runs belong to the caller. Other users need admin on its queues to act for it.", Needs: needsOfRegister,
	}
	Poll = operation.Call[PollRequest, Polled]{
		Name: "scheduling.worker_poll", Method: 0x0421, Effect: operation.Repeat,
		Route: "POST " + route + "/workers/{worker}/poll", Summary: "Report progress and poll for runs",
		Text:  "An expired worker gets lease_not_found: its runs have been reassigned, and it must register again.",
		Needs: operation.LoggedIn[PollRequest], // the handler checks the worker's user and queues
	}
	Follow = operation.Stream[WorkerRequest, Polled]{
		Name: "scheduling.worker_follow", Method: 0x0422,
		NativeOnly: "HTTP workers poll instead", Summary: "Stream the runs assigned to a worker",
		Text:  "The stream does not renew the worker's lease; the worker must still poll.",
		Needs: operation.LoggedIn[WorkerRequest],
	}
	Leave = operation.Call[WorkerRequest, Deleted]{
		Name: "scheduling.worker_leave", Method: 0x0423, Effect: operation.Write, InMaintenance: true,
		Route: "DELETE " + route + "/workers/{worker}", Summary: "Deregister a worker",
		Text:  "The worker's active runs are immediately marked as lost.",
		Needs: operation.LoggedIn[WorkerRequest],
	}
	ListWorkers = operation.Call[ListWorkersRequest, WorkerList]{
		Name: "scheduling.worker_list", Method: 0x0424, Route: "GET " + route + "/workers", Summary: "List workers",
		Needs: func(r *ListWorkersRequest) []auth.Demand { return onArea(auth.Read, "worker", r.Area) },
	}
)

// The operations on calendars, concurrency limits and alert rules.
var (
	SetCalendar = operation.Call[Calendar, Calendar]{
		Name: "scheduling.calendar_set", Method: 0x0430, Effect: operation.Write, Status: 201,
		Route: "PUT " + route + "/calendars/{calendar}", Summary: "Create or update a calendar",
		Text:  "Jobs that use the calendar are rescheduled immediately.",
		Needs: func(r *Calendar) []auth.Demand { return onResource(auth.Admin, "calendar", r.Calendar) },
	}
	ListCalendars = operation.Call[operation.Empty, CalendarList]{
		Name: "scheduling.calendar_list", Method: 0x0431, Route: "GET " + route + "/calendars", Summary: "List calendars",
		Needs: func(*operation.Empty) []auth.Demand { return onResource(auth.Read, "calendar", "") },
	}
	DeleteCalendar = operation.Call[CalendarRequest, Deleted]{
		Name: "scheduling.calendar_delete", Method: 0x0432, Effect: operation.Write,
		Route: "DELETE " + route + "/calendars/{calendar}", Summary: "Delete a calendar",
		Text:  "Rejected if a job uses the calendar.",
		Needs: func(r *CalendarRequest) []auth.Demand { return onResource(auth.Admin, "calendar", r.Calendar) },
	}
	SetLimit = operation.Call[Limit, Limit]{
		Name: "scheduling.limit_set", Method: 0x0433, Effect: operation.Write, Status: 201,
		Route: "PUT " + route + "/limits/{limit}", Summary: "Create or update a concurrency limit",
		Needs: func(r *Limit) []auth.Demand { return onResource(auth.Admin, "limit", r.Limit) },
	}
	ListLimits = operation.Call[operation.Empty, LimitList]{
		Name: "scheduling.limit_list", Method: 0x0434, Route: "GET " + route + "/limits", Summary: "List concurrency limits",
		Needs: func(*operation.Empty) []auth.Demand { return onResource(auth.Read, "limit", "") },
	}
	DeleteLimit = operation.Call[LimitRequest, Deleted]{
		Name: "scheduling.limit_delete", Method: 0x0435, Effect: operation.Write,
		Route: "DELETE " + route + "/limits/{limit}", Summary: "Delete a concurrency limit",
		Text:  "Rejected if a job names the limit.",
		Needs: func(r *LimitRequest) []auth.Demand { return onResource(auth.Admin, "limit", r.Limit) },
	}
	SetAlarm = operation.Call[Alarm, Alarm]{
		Name: "scheduling.alarm_set", Method: 0x0436, Effect: operation.Write, Status: 201,
		Route: "PUT " + route + "/alarms/{alarm}", Summary: "Create or update an alert rule",
		Needs: needsOfAlertRule,
	}
	ListAlarms = operation.Call[operation.Empty, AlarmList]{
		Name: "scheduling.alarm_list", Method: 0x0437, Route: "GET " + route + "/alarms", Summary: "List alert rules",
		Needs: func(*operation.Empty) []auth.Demand { return onResource(auth.Read, "alarm", "") },
	}
	DeleteAlarm = operation.Call[AlarmRequest, Deleted]{
		Name: "scheduling.alarm_delete", Method: 0x0438, Effect: operation.Write,
		Route: "DELETE " + route + "/alarms/{alarm}", Summary: "Delete an alert rule",
		Needs: func(r *AlarmRequest) []auth.Demand { return onResource(auth.Admin, "alarm", r.Alarm) },
	}
)

// onSpec returns the permissions required to write a job definition.
func onSpec(area, name string, s *JobSpec) []auth.Demand {
	needs := slices.Concat(onJob(auth.Write, area, name), NeedsOfTarget(&s.Target), NeedsOfReferences(area, s))
	if s.Email != nil { // Email contains the log.
		needs = append(needs, onJob(auth.Read, area, name)...)
	}
	return needs
}

// NeedsOfReferences returns the permissions to read the jobs that a job depends on, and the service that it calls.
func NeedsOfReferences(area string, s *JobSpec) (needs []auth.Demand) {
	for _, d := range s.After {
		needs = append(needs, onJob(auth.Read, cmp.Or(d.Area, area), d.Job)...)
	}
	if t := s.Target.HTTP; t != nil && t.Service != "" {
		service := auth.Resource{Service: "naming", Kind: "service", Name: AreaOf(area) + "/" + strings.ToLower(t.Service)}
		needs = append(needs, auth.Demand{Action: auth.Read, Resource: service})
	}
	return needs
}

// NeedsOfTarget returns the permissions required to give a job the target t. A job acts as NekoQ itself,
// so its author must be allowed to publish to the topic, or to run the command on the hosts.
func NeedsOfTarget(t *Target) (needs []auth.Demand) {
	if t.Message != nil {
		needs = append(needs, auth.Demand{Action: auth.Write, Resource: auth.Resource{Service: "mq", Kind: "topic", Name: t.Message.Topic}})
	}
	if t.Hosts != nil {
		needs = append(needs, t.Hosts.needs()...)
	}
	return needs
}

// needsOfAlertRule returns the permissions required to set an alert rule. They include reading the jobs
// that it reports on and publishing to its topic.
func needsOfAlertRule(r *Alarm) []auth.Demand {
	needs := append(onResource(auth.Admin, "alarm", r.Alarm), onJobs(auth.Read, r.Area)...)
	if r.Topic != "" {
		needs = append(needs, NeedsOfTarget(&Target{Message: &MessageTarget{Topic: r.Topic}})...)
	}
	return needs
}

// needsOfApply returns the permissions required to write each job of the request and, with Prune, to
// delete any job in the pruned area.
func needsOfApply(r *ApplyRequest) (needs []auth.Demand) {
	for i := range r.Jobs {
		needs = append(needs, onSpec(r.Jobs[i].Area, r.Jobs[i].Name, &r.Jobs[i].JobSpec)...)
	}
	if r.Prune != nil {
		needs = append(needs, onJobs(auth.Delete, r.Prune.Area)...)
	}
	if len(needs) == 0 {
		return onJobs(auth.Read, "")
	}
	return needs
}

// AreaOf returns area, or [RootArea] if area is empty.
func AreaOf(area string) string {
	return cmp.Or(area, RootArea)
}

func onResource(a auth.Action, kind, name string) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: auth.Resource{Service: "scheduling", Kind: kind, Name: name}}}
}

func onJob(a auth.Action, area, name string) []auth.Demand {
	return onResource(a, "job", AreaOf(area)+"/"+name)
}

// onJobs returns the permission required for an action on all jobs of an area, or of all areas if area is empty.
func onJobs(a auth.Action, area string) []auth.Demand { return onArea(a, "job", area) }

func onArea(a auth.Action, kind, area string) []auth.Demand {
	r := auth.Resource{Service: "scheduling", Kind: kind}
	if area != "" {
		r.Name, r.End = area+"/", area+"0" // '0' is the byte after '/'
	}
	return []auth.Demand{{Action: a, Resource: r}}
}

// JobResource returns the resource that represents a job in access rules.
func JobResource(area, name string) auth.Resource { return onJob(auth.Read, area, name)[0].Resource }

// onRun returns the permission required for an action on a run. The resource name is the run ID, which
// begins with the number of its job.
func onRun(a auth.Action, run string) []auth.Demand { return onResource(a, "run", run) }

// WorkerResource returns the resource that represents a queue of workers in access rules.
func WorkerResource(area, queue string) auth.Resource {
	return auth.Resource{Service: "scheduling", Kind: "worker", Name: AreaOf(area) + "/" + queue}
}

func needsOfRegister(r *RegisterRequest) (needs []auth.Demand) {
	if len(r.Queues) == 0 {
		return onArea(auth.Write, "worker", AreaOf(r.Area))
	}
	for _, queue := range r.Queues {
		needs = append(needs, auth.Demand{Action: auth.Write, Resource: WorkerResource(r.Area, queue)})
	}
	return needs
}

// NeedsOfArea returns the permissions required to watch the jobs of an area, or of all areas if area is empty.
func NeedsOfArea(area string) []auth.Demand { return onJobs(auth.Read, area) }

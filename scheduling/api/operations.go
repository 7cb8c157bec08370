package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
)

const route = "/v1/scheduling"

// The operations on jobs.
var (
	SetJob = operation.Call[SetJobRequest, Job]{
		Name: "scheduling.job_set", Method: 0x0400, Joins: true, Effect: operation.Write, Status: 201, Route: "PUT " + route + "/jobs/{job}", Summary: "Create or change a job",
		Text:  "A changed definition is a new version. The same one again changes nothing.",
		Needs: func(r *SetJobRequest) []auth.Demand { return onSpec(r.Area, r.Job, &r.JobSpec) },
	}
	GetJob = operation.Call[JobRequest, Job]{
		Name: "scheduling.job_get", Method: 0x0401, Route: "GET " + route + "/jobs/{job}", Summary: "Get a job with its state",
		Needs: func(r *JobRequest) []auth.Demand { return onJob(auth.Read, r.Area, r.Job) },
	}
	ListJobs = operation.Call[ListJobsRequest, JobList]{
		Name: "scheduling.job_list", Method: 0x0402, Route: "GET " + route + "/jobs", Summary: "List jobs", Partial: true,
		Needs: func(r *ListJobsRequest) []auth.Demand { return onJobs(auth.Read, r.Area) },
	}
	DeleteJob = operation.Call[DeleteJobRequest, Deleted]{
		Name: "scheduling.job_delete", Method: 0x0403, Joins: true, Effect: operation.Write, Route: "DELETE " + route + "/jobs/{job}", Summary: "Delete a job",
		Text:  "With its history. Runs that somebody does are cancelled. A job that others run after is refused.",
		Needs: func(r *DeleteJobRequest) []auth.Demand { return onJob(auth.Delete, r.Area, r.Job) },
	}
	Apply = operation.Call[ApplyRequest, Applied]{
		Name: "scheduling.apply", Method: 0x0404, Joins: true, Effect: operation.Write, Route: "POST " + route + "/apply", Summary: "Bring jobs to what files say",
		Text: "All of them or none. A second time it changes nothing.", Needs: needsOfApply,
	}
	ListVersions = operation.Call[VersionsRequest, VersionList]{
		Name: "scheduling.version_list", Method: 0x0405, Route: "GET " + route + "/jobs/{job}/versions", Summary: "List the versions of a job",
		Needs: func(r *VersionsRequest) []auth.Demand { return onJob(auth.Read, r.Area, r.Job) },
	}
	Rollback = operation.Call[RollbackRequest, Job]{
		Name: "scheduling.rollback", Method: 0x0406, Effect: operation.Write, Route: "POST " + route + "/jobs/{job}/rollback", Summary: "Go back to a former version",
		Needs: func(r *RollbackRequest) []auth.Demand { return onJob(auth.Write, r.Area, r.Job) },
	}
	GetPreview = operation.Call[PreviewRequest, Preview]{
		Name: "scheduling.preview", Method: 0x0407, Route: "POST " + route + "/preview", Summary: "Tell when a schedule is due, and the schedule in words",
		Needs: func(r *PreviewRequest) []auth.Demand { return onJobs(auth.Read, r.Area) },
	}
	Pause = operation.Call[PauseRequest, Paused]{
		Name: "scheduling.pause", Method: 0x0408, Effect: operation.Write, Route: "POST " + route + "/pause", Summary: "Pause or resume jobs",
		Text: "Due times of a paused job are skipped, and counted when it goes on. What it was to run after the end of others it does then.",
		Needs: func(r *PauseRequest) []auth.Demand {
			if r.Job != "" && !r.Below {
				return onJob(auth.Write, r.Area, r.Job)
			}
			return onJobs(auth.Write, r.Area)
		},
	}
	GetGraph = operation.Call[GraphRequest, Graph]{
		Name: "scheduling.graph", Method: 0x0409, Route: "GET " + route + "/graph", Summary: "Get the graph of jobs that run after each other", Partial: true,
		Needs: func(r *GraphRequest) []auth.Demand { return onJobs(auth.Read, r.Area) },
	}
	GetOverview = operation.Call[Choice, Overview]{
		Name: "scheduling.overview", Method: 0x040a, Route: "GET " + route, Summary: "Tell how jobs are as a whole", Partial: true,
		Needs: func(r *Choice) []auth.Demand { return onJobs(auth.Read, r.Area) },
	}
)

// The operations on runs.
var (
	RunJob = operation.Call[RunJobRequest, Run]{
		Name: "scheduling.run", Method: 0x0410, Joins: true, Effect: operation.Write, Status: 201, Route: "POST " + route + "/jobs/{job}/run", Summary: "Run a job now",
		Text:  "A job whose concurrency forbids it is refused while it runs.",
		Needs: func(r *RunJobRequest) []auth.Demand { return onJob(auth.Write, r.Area, r.Job) },
	}
	BackfillJob = operation.Call[BackfillRequest, Backfill]{
		Name: "scheduling.backfill", Method: 0x0411, Effect: operation.Write, Status: 201, Route: "POST " + route + "/jobs/{job}/backfill", Summary: "Run a job for due times of the past",
		Needs: func(r *BackfillRequest) []auth.Demand { return onJob(auth.Write, r.Area, r.Job) },
	}
	ListRuns = operation.Call[ListRunsRequest, RunList]{
		Name: "scheduling.run_list", Method: 0x0412, Route: "GET " + route + "/runs", Summary: "List the runs of a job, or all that have not ended", Partial: true,
		Text: "Every due time of a job has its row: it runs, or it was skipped and the row says why.",
		Needs: func(r *ListRunsRequest) []auth.Demand {
			if r.Job != "" {
				return onJob(auth.Read, r.Area, r.Job)
			}
			return onJobs(auth.Read, r.Area)
		},
	}
	GetTimeline = operation.Call[TimelineRequest, Timeline]{
		Name: "scheduling.timeline", Method: 0x0413, Route: "GET " + route + "/timeline", Summary: "List the last runs of several jobs", Partial: true,
		Needs: func(r *TimelineRequest) []auth.Demand { return onJobs(auth.Read, r.Area) },
	}
	GetRun = operation.Call[RunRequest, Run]{
		Name: "scheduling.run_get", Method: 0x0414, Route: "GET " + route + "/runs/{run}", Summary: "Get a run",
		Needs: func(r *RunRequest) []auth.Demand { return onRun(auth.Read, r.Run) },
	}
	KillRun = operation.Call[KillRequest, Run]{
		Name: "scheduling.run_kill", Method: 0x0415, Effect: operation.Write, Route: "POST " + route + "/runs/{run}/kill", Summary: "End a run",
		Text:  "Whoever does it is told. If that one doesn't answer in time, the run counts as lost. One that has ended stays as it is.",
		Needs: func(r *KillRequest) []auth.Demand { return onRun(auth.Write, r.Run) },
	}
	CompleteRun = operation.Call[CompleteRequest, Run]{
		Name: "scheduling.run_complete", Method: 0x0416, Effect: operation.Write, Route: "POST " + route + "/runs/{run}/complete", Summary: "Say how a run has ended",
		Text:  "A second time gives the first answer.",
		Needs: func(r *CompleteRequest) []auth.Demand { return onRun(auth.Write, r.Run) },
	}
	GetLog = operation.Call[LogRequest, Log]{
		Name: "scheduling.log", Method: 0x0417, Route: "GET " + route + "/runs/{run}/log", Summary: "Get what a run has written",
		Needs: func(r *LogRequest) []auth.Demand { return onRun(auth.Read, r.Run) },
	}
	FollowLog = operation.Stream[LogRequest, LogLine]{
		Name: "scheduling.log_follow", Method: 0x0418, Route: "GET " + route + "/runs/{run}/log", Summary: "Follow what a run writes",
		Text:  "It ends with the run.",
		Needs: func(r *LogRequest) []auth.Demand { return onRun(auth.Read, r.Run) },
	}
	GetNodeLog = operation.Call[NodeLogRequest, Log]{
		Name: "scheduling.node_log", Method: 0x0419, NativeOnly: "nodes ask each other for their parts of a log", Summary: "Get one node's part of a log",
		Needs: func(r *NodeLogRequest) []auth.Demand { return onRun(auth.Read, r.Run) },
	}
)

// The operations of workers.
var (
	Register = operation.Call[RegisterRequest, Registered]{
		Name: "scheduling.worker_register", Method: 0x0420, Effect: operation.Write, Status: 201, Route: "POST " + route + "/workers", Summary: "Register a worker",
		Needs: func(r *RegisterRequest) []auth.Demand { return onQueue(auth.Write, AreaOf(r.Area)) },
	}
	Poll = operation.Call[PollRequest, Polled]{
		Name: "scheduling.worker_poll", Method: 0x0421, Effect: operation.Repeat, Route: "POST " + route + "/workers/{worker}/poll", Summary: "Report as a worker, and wait for runs",
		Text:  "A worker that is not known any more gets lease_not_found: its runs are somebody else's, and it registers again.",
		Needs: func(r *PollRequest) []auth.Demand { return onWorker(r.Worker) },
	}
	Follow = operation.Stream[WorkerRequest, Polled]{
		Name: "scheduling.worker_follow", Method: 0x0422, NativeOnly: "workers over HTTP poll", Summary: "Get the runs of a worker as they come",
		Text:  "It does not keep the worker's runs: that is for poll.",
		Needs: func(r *WorkerRequest) []auth.Demand { return onWorker(r.Worker) },
	}
	Leave = operation.Call[WorkerRequest, Deleted]{
		Name: "scheduling.worker_leave", Method: 0x0423, Effect: operation.Write, Route: "DELETE " + route + "/workers/{worker}", Summary: "Have a worker go",
		Text:  "Its runs are lost at once.",
		Needs: func(r *WorkerRequest) []auth.Demand { return onWorker(r.Worker) },
	}
	ListWorkers = operation.Call[ListWorkersRequest, WorkerList]{
		Name: "scheduling.worker_list", Method: 0x0424, Route: "GET " + route + "/workers", Summary: "List workers",
		Needs: func(r *ListWorkersRequest) []auth.Demand { return onQueue(auth.Read, r.Area) },
	}
)

// The operations on calendars, limits and alarms.
var (
	SetCalendar = operation.Call[Calendar, Calendar]{
		Name: "scheduling.calendar_set", Method: 0x0430, Effect: operation.Write, Status: 201, Route: "PUT " + route + "/calendars/{calendar}", Summary: "Create or change a calendar",
		Text: "Jobs that use it follow at once.", Needs: func(r *Calendar) []auth.Demand { return on(auth.Admin, "calendar", r.Calendar) },
	}
	ListCalendars = operation.Call[operation.Empty, CalendarList]{
		Name: "scheduling.calendar_list", Method: 0x0431, Route: "GET " + route + "/calendars", Summary: "List calendars",
		Needs: func(*operation.Empty) []auth.Demand { return on(auth.Read, "calendar", "") },
	}
	DeleteCalendar = operation.Call[CalendarRequest, Deleted]{
		Name: "scheduling.calendar_delete", Method: 0x0432, Effect: operation.Write, Route: "DELETE " + route + "/calendars/{calendar}", Summary: "Delete a calendar",
		Text: "One that jobs use is refused.", Needs: func(r *CalendarRequest) []auth.Demand { return on(auth.Admin, "calendar", r.Calendar) },
	}
	SetLimit = operation.Call[Limit, Limit]{
		Name: "scheduling.limit_set", Method: 0x0433, Effect: operation.Write, Status: 201, Route: "PUT " + route + "/limits/{limit}", Summary: "Bound how many runs there are at a time",
		Needs: func(r *Limit) []auth.Demand { return on(auth.Admin, "limit", r.Limit) },
	}
	ListLimits = operation.Call[operation.Empty, LimitList]{
		Name: "scheduling.limit_list", Method: 0x0434, Route: "GET " + route + "/limits", Summary: "List limits",
		Needs: func(*operation.Empty) []auth.Demand { return on(auth.Read, "limit", "") },
	}
	DeleteLimit = operation.Call[LimitRequest, Deleted]{
		Name: "scheduling.limit_delete", Method: 0x0435, Effect: operation.Write, Route: "DELETE " + route + "/limits/{limit}", Summary: "Delete a limit",
		Needs: func(r *LimitRequest) []auth.Demand { return on(auth.Admin, "limit", r.Limit) },
	}
	SetAlarm = operation.Call[Alarm, Alarm]{
		Name: "scheduling.alarm_set", Method: 0x0436, Effect: operation.Write, Status: 201, Route: "PUT " + route + "/alarms/{alarm}", Summary: "Create or change an alarm",
		Needs: needsOfAlarm,
	}
	ListAlarms = operation.Call[operation.Empty, AlarmList]{
		Name: "scheduling.alarm_list", Method: 0x0437, Route: "GET " + route + "/alarms", Summary: "List alarms",
		Needs: func(*operation.Empty) []auth.Demand { return on(auth.Read, "alarm", "") },
	}
	DeleteAlarm = operation.Call[AlarmRequest, Deleted]{
		Name: "scheduling.alarm_delete", Method: 0x0438, Effect: operation.Write, Route: "DELETE " + route + "/alarms/{alarm}", Summary: "Delete an alarm",
		Needs: func(r *AlarmRequest) []auth.Demand { return on(auth.Admin, "alarm", r.Alarm) },
	}
)

// onSpec demands what it takes to write a job.
func onSpec(area, name string, s *JobSpec) []auth.Demand {
	return append(onJob(auth.Write, area, name), NeedsOfTarget(&s.Target)...)
}

// NeedsOfTarget demands what it takes to say what a job sends. A job publishes as NekoQ itself, so
// whoever chooses its messages must be allowed to write the topic.
func NeedsOfTarget(t *Target) []auth.Demand {
	if t.Message == nil {
		return nil
	}
	return []auth.Demand{{Action: auth.Write, Resource: auth.Resource{Service: "mq", Kind: "topic", Name: t.Message.Topic}}}
}

// needsOfAlarm also demands the jobs that an alarm tells of, and the topic that it writes.
func needsOfAlarm(r *Alarm) []auth.Demand {
	needs := append(on(auth.Admin, "alarm", r.Alarm), onJobs(auth.Read, r.Area)...)
	if r.Topic != "" {
		needs = append(needs, NeedsOfTarget(&Target{Message: &MessageTarget{Topic: r.Topic}})...)
	}
	return needs
}

// needsOfApply demands every job that is written, and for a prune all that it may delete.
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

// AreaOf gives the area that a request means.
func AreaOf(area string) string {
	if area == "" {
		return RootArea
	}
	return area
}

func on(a auth.Action, kind, name string) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: auth.Resource{Service: "scheduling", Kind: kind, Name: name}}}
}

func onJob(a auth.Action, area, name string) []auth.Demand {
	return on(a, "job", AreaOf(area)+"/"+name)
}

// onJobs demands all jobs of an area, or with "" of all areas.
func onJobs(a auth.Action, area string) []auth.Demand {
	r := auth.Resource{Service: "scheduling", Kind: "job"}
	if area != "" {
		r.Name, r.End = area+"/", area+"0" // 0 follows /
	}
	return []auth.Demand{{Action: a, Resource: r}}
}

// JobResource is what rules call a job.
func JobResource(area, name string) auth.Resource { return onJob(auth.Read, area, name)[0].Resource }

// onRun demands a run by its id, which begins with the number of its job.
func onRun(a auth.Action, run string) []auth.Demand { return on(a, "run", run) }

func onQueue(a auth.Action, area string) []auth.Demand { return on(a, "worker", area) }

// onWorker demands to work in the area that the id of a worker names. The service sees to it that this is its area.
func onWorker(id string) []auth.Demand {
	_, area := SplitWorker(id)
	return onQueue(auth.Write, area)
}

// NeedsOfArea is what it takes to follow the jobs of an area, "" for all.
func NeedsOfArea(area string) []auth.Demand { return onJobs(auth.Read, area) }

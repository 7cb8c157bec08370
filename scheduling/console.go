package scheduling

import (
	"context"
	"fmt"
	"strings"
	"time"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// Subjects returns the scheduler's subjects for the change stream. "jobs" reports jobs that changed, and
// "runs" jobs that finished a run. A suffix ":AREA" restricts either to one area.
func (s *Service) Subjects() []console.Subject {
	subject := func(kind string, topic watch.Topic) console.Subject {
		return console.Subject{
			Kind:  kind,
			Needs: api.NeedsOfArea,
			Events: func(area string) (console.Events, error) {
				if strings.Contains(area, "/") {
					return console.Events{}, errs.Invalid("of", kind+":"+area, kind+", optionally followed by a colon and an area")
				}

				filter := watch.Filter{Topic: topic}
				if area != "" {
					filter.Start, filter.End = []byte(area+"/"), []byte(area+"0") // '0' is the byte after '/'
				}
				return console.Events{Filter: filter, Change: func(e *watch.Event) (console.NamedChange, bool) {
					change, _ := e.Data.(table.JobEvent)
					return console.NamedChange{Name: string(e.Key), Deleted: change.Deleted}, true
				}}, nil
			},
		}
	}

	return []console.Subject{subject("jobs", table.TopicJobs), subject("runs", table.TopicRuns)}
}

// Finders lets the console search jobs by name and description.
func (s *Service) Finders() []console.Finder {
	return []console.Finder{{Kind: "jobs", Find: func(ctx context.Context, q *console.Query) error {
		view, err := s.view(ctx, true /* stale */)
		if err != nil {
			return err
		}
		defer view.Release()
		view.Until(ctx)

		return eachJob(view, &api.Choice{}, nil, func(_ []byte, job uint32, head *table.Head, _ *table.Plan) bool {
			if !q.Go([]byte(head.Area + "/" + head.Name)) {
				return false
			}

			rank, description := q.Match(head.Name), ""
			if rank == console.None {
				if _, spec, err := readSpec(view, job, head.Version); err == nil {
					description = spec.Description
					rank = min(q.Match(description), console.InContents)
				}
			}

			if rank != console.None {
				q.Found(console.Found{
					Name: head.Name, Where: "area " + head.Area, Snippet: description, Rank: rank, Link: console.Link("jobs", head.Area+"/"+head.Name),
					Needs: api.GetJob.Needs(&api.JobRequest{Area: head.Area, Job: head.Name}),
				})
			}
			return true
		})
	}}}
}

// Rules returns the console's checks for jobs that need attention.
func (s *Service) Rules() []console.Rule {
	return []console.Rule{
		{Code: "jobs_failing", Judge: s.failingJobNotices},
		{Code: "no_worker", Judge: s.noWorkerNotices},
		{Code: codeDeliveryFailing, Judge: s.undeliveredNotices},
		{Code: codeDeliveryFailing, Judge: s.unboundTopicNotices},
		{Code: owner.Code, Judge: s.blockedNotices},
		console.SharedLimit{
			Name: "scheduling.slots", Items: "running jobs", Node: s.replica.NodeID(), Usage: s.slotUsage, Link: "/portal/jobs",
			Remedy: "Pause the jobs that hang and cancel their runs, or raise scheduling.slots",
		}.Rule(),
		outboxRule("concurrent job alerts", "job alerts being sent", maxNoticesInFlight, &s.alerts.inFlight),
		outboxRule("concurrent job emails", "job emails being sent", maxEmailsInFlight, &s.emails),
	}
}

// monitoringMaxAge is the maximum age of the overview for console rules and metrics, which are evaluated often.
const monitoringMaxAge = 30 * time.Second

// jobFailure is a way in which the last run of a job went wrong.
type jobFailure struct {
	subject, verb, remedy string
	affects               func(r state.Reader, job uint32, plan *table.Plan) bool
}

var (
	lastRunFailed = jobFailure{
		subject: "jobs",
		verb:    "failed",
		remedy:  "Check the run's log, fix the job or its target, and run it again",
		affects: func(r state.Reader, job uint32, plan *table.Plan) bool {
			return plan.Failures > 0 && !table.HasMissed(r, job, plan)
		},
	}
	lastRunMissed = jobFailure{
		subject: "missed runs",
		verb:    "was missed",
		remedy:  "Check the job's workers or hosts, its concurrency limits and its earlier runs, and run it again",
		affects: table.HasMissed,
	}
)

func (s *Service) failingJobNotices(ctx context.Context) (notices []console.Notice) {
	totals, err := s.overview.get(ctx, &api.Choice{}, monitoringMaxAge)
	if err != nil || totals.Failing == 0 {
		return nil
	}

	_ = s.withView(ctx, func(v *state.View) error {
		notices = append(lastRunFailed.notices(v, totals.Failing-totals.Missed), lastRunMissed.notices(v, totals.Missed)...)
		return nil
	})
	return notices
}

// notices returns the notice about the count jobs that the failure affects, if there are any.
func (f *jobFailure) notices(v *state.View, count int) []console.Notice {
	if count == 0 {
		return nil
	}

	name, source := "", auth.Resource{}
	_ = eachJob(v, &api.Choice{}, nil, func(_ []byte, job uint32, head *table.Head, plan *table.Plan) bool {
		if f.affects(v, job, plan) {
			name, source = head.Area+"/"+head.Name, api.JobResource(head.Area, head.Name)
		}
		return name == ""
	})
	if name == "" {
		return nil // the jobs have recovered since the overview was cached
	}

	text, link := fmt.Sprintf("The last run of %d jobs %s, including %s", count, f.verb, name), "/portal/jobs?only=failing"
	if count == 1 {
		text, link = "The last run of job "+name+" "+f.verb, console.Link("jobs", name)
	}
	return []console.Notice{{
		Code: "jobs_failing", Severity: console.Warn, Subject: f.subject, Link: link, Source: source,
		Text: text, Remedy: f.remedy,
	}}
}

func (s *Service) noWorkerNotices(ctx context.Context) (notices []console.Notice) {
	totals, err := s.overview.get(ctx, &api.Choice{}, monitoringMaxAge)
	if err != nil {
		return nil
	}
	for _, q := range totals.Queues {
		if q.Workers == 0 {
			runs := fmt.Sprintf("%d runs are", q.Waiting)
			if q.Waiting == 1 {
				runs = "1 run is"
			}
			notices = append(notices, console.Notice{
				Code: "no_worker", Severity: console.Bad, Subject: "queue " + q.Area + "/" + q.Queue, Link: "/portal/jobs/workers", Source: api.NeedsOfArea(q.Area)[0].Resource,
				Text: fmt.Sprintf("The job queue %s/%s has no worker, and %s waiting", q.Area, q.Queue, runs), Remedy: "Start a worker for this queue",
			})
		}
	}
	return notices
}

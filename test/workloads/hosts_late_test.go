package workloads_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	jobs "nekoq/scheduling/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func (h *scriptedHost) confirm(task api.Task) *api.Permit {
	return succeed(h.t, h.client, &api.ConfirmTask, &api.TaskRef{ID: task.ID, Key: task.Key})
}

// awaitInquiry waits until the cluster has assumed the outcome of a task, and asks for the real one.
func (h *scriptedHost) awaitInquiry(task api.Task) {
	inquiry := h.nextTask()
	require.Equal(h.t, task.Key, inquiry.Key)
	require.Zero(h.t, inquiry.TimeLeft)
}

func TestRetryFromAParentRepeatsNoLateSuccess(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		root := startHosts(t)
		web := startHosts(t).attach(root, "eu").host("web", "web")
		request := reloadOn(everywhere)
		request.Timeout = operation.Duration(3 * time.Second)
		first := root.dispatch(request)
		task := web.nextTask()
		web.awaitInquiry(task)
		require.Equal(t, api.TimedOut, root.results(first)["eu/web"].State)

		retry := succeed(t, root.root, &api.RetryCommand, &api.CommandRequest{Command: first})
		again := web.nextTask()
		require.True(t, web.confirm(again).Wait)

		web.finish(task, api.OK, "reloaded")
		require.Contains(t, web.confirm(again).Refusal, "has succeeded on this host")
		web.finish(again, api.Refused, "")
		require.Equal(t, map[string]string{"eu": "ok", "eu/web": "ok already_succeeded"}, outcomesOf(root.results(retry.ID)))
	})
}

func TestLateSuccessEndsARunAndStartsItsDependents(t *testing.T) {
	for state, retry := range map[string]string{jobs.Failed: "{}", jobs.Waiting: "{most: 1, wait: 1h}"} {
		t.Run(state, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				s := startHosts(t)
				db, web := s.host("db", "db"), s.host("web", "web")
				s.applyJobs(`
- {name: migrate, retry: ` + retry + `, target: {hosts: {names: [db], command: migrate, timeout: 1s}}}
- {name: reload, after: [{job: migrate}], target: {hosts: {names: [web], command: reload}}}`)
				succeed(t, s.root, &jobs.RunJob, &jobs.RunJobRequest{Job: "migrate"})
				task := db.nextTask()
				db.awaitInquiry(task)
				s.awaitRun("migrate", state)

				db.finish(task, api.OK, "migrated")
				run := s.awaitRun("migrate", jobs.Succeeded)
				require.EqualValues(t, 1, run.Attempt)
				require.Regexp(t, `^command \d+: 1 of 1 hosts ok$`, run.Output)
				require.Equal(t, "reload", web.nextTask().Command)

				log := succeed(t, s.root, &jobs.GetLog, &jobs.LogRequest{Run: run.ID})
				require.Equal(t, "db: ok, reported late\ndb| migrated\n", log.Lines[len(log.Lines)-1].Text)
			})
		})
	}
}

func TestCommandOfAJobEndsWithItsAttempt(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startHosts(t)
		db := s.host("db", "db")
		s.applyJobs(`{name: migrate, timeout: 2s, target: {hosts: {all: true, command: migrate, timeout: 1h}}}`)
		succeed(t, s.root, &jobs.RunJob, &jobs.RunJobRequest{Job: "migrate"})
		task := db.nextTask()
		require.LessOrEqual(t, time.Duration(db.confirm(task).TimeLeft), 2*time.Second)
		s.awaitRun("migrate", jobs.TimedOut)

		db.awaitInquiry(task)
		db.finish(task, api.Failed, "")
		wait.For(t, "the run has failed", func() bool { return s.runsOf("migrate")[0].State == jobs.Failed })
	})
}

func TestRunWaitsOnAHostForTheCommandOfTheRunThatItReplaces(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startHosts(t)
		db := s.host("db", "db")
		s.applyJobs(`{name: migrate, concurrency: replace, target: {hosts: {all: true, command: migrate}}}`)
		succeed(t, s.root, &jobs.RunJob, &jobs.RunJobRequest{Job: "migrate"})
		replaced := db.nextTask()
		require.Positive(t, db.confirm(replaced).TimeLeft)

		succeed(t, s.root, &jobs.RunJob, &jobs.RunJobRequest{Job: "migrate"})
		successor := db.nextTask()
		require.True(t, db.confirm(successor).Wait)

		db.finish(replaced, api.OK, "")
		require.Positive(t, db.confirm(successor).TimeLeft)
	})
}

func TestHostBeginsNoCommandAfterStartWithin(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startHosts(t)
		db := s.host("db", "db")
		s.applyJobs(`{name: migrate, start_within: 2s, retry: {most: 1}, target: {hosts: {all: true, command: migrate}}}`)
		succeed(t, s.root, &jobs.RunJob, &jobs.RunJobRequest{Job: "migrate"})
		task := db.nextTask()

		time.Sleep(3 * time.Second)
		refusal := db.confirm(task).Refusal
		require.Contains(t, refusal, "start_within")

		succeed(t, db.client, &api.ReportResult, &api.ResultReport{ID: task.ID, Key: task.Key, Outcome: api.Refused, Error: refusal})
		require.Equal(t, "missed: not started within 2s (start_within)", s.awaitRun("migrate", jobs.Skipped).Reason)
	})
}

func TestLaterBatchesBeginAfterStartWithin(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startHosts(t)
		hosts := []*scriptedHost{s.host("web1", "web"), s.host("web2", "web")}
		s.applyJobs(`{name: reload, start_within: 2s, target: {hosts: {all: true, command: reload, batch: 1}}}`)
		succeed(t, s.root, &jobs.RunJob, &jobs.RunJobRequest{Job: "reload"})

		for _, host := range hosts {
			task := host.nextTask()
			require.Positive(t, host.confirm(task).TimeLeft)
			time.Sleep(3 * time.Second)
			host.finish(task, api.OK, "")
		}
		s.awaitRun("reload", jobs.Succeeded)
	})
}

func TestAnUnboundCommandOutlastsItsAttempt(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startHosts(t)
		s.applyJobs(`{name: migrate, timeout: 2s, retry: {most: 1, wait: 1ms}, target: {hosts: {all: true, command: migrate, timeout: 1h, bound_to_run: false}}}`)
		db := s.host("db", "db")
		succeed(t, s.root, &jobs.RunJob, &jobs.RunJobRequest{Job: "migrate"})

		for range 2 { // the retry does not wait
			require.Greater(t, db.confirm(db.nextTask()).TimeLeft, operation.Duration(time.Minute))
		}
		s.awaitRun("migrate", jobs.TimedOut)
	})
}

func TestBoundToRunDecidesWhetherTheJobsTimeoutEndsACommand(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startHosts(t)
		db := s.host("db", "db")

		for _, step := range []struct {
			field   string
			isBound bool
		}{{", bound_to_run: false", false}, {"", false}, {", bound_to_run: true", true}} {
			s.applyJobs(`{name: migrate, timeout: 1m, concurrency: allow, target: {hosts: {all: true, command: migrate, timeout: 1h` + step.field + `}}}`)
			succeed(t, s.root, &jobs.RunJob, &jobs.RunJobRequest{Job: "migrate"})
			task := db.nextTask()
			require.Equal(t, step.isBound, db.confirm(task).TimeLeft <= operation.Duration(time.Minute), "after applying %q", step.field)
			db.finish(task, api.OK, "")
		}
	})
}

func TestARunDoesNotWaitForTheUnboundCommandThatItReplaces(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startHosts(t)
		s.applyJobs(`{name: migrate, concurrency: replace, target: {hosts: {all: true, command: migrate, bound_to_run: false}}}`)
		db := s.host("db", "db")

		for range 2 {
			succeed(t, s.root, &jobs.RunJob, &jobs.RunJobRequest{Job: "migrate"})
			require.Positive(t, db.confirm(db.nextTask()).TimeLeft)
		}
	})
}

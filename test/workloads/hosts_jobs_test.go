package workloads_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	jobs "nekoq/scheduling/api"
	"nekoq/scheduling/jobfile"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	areas "nekoq/warehouse/areas/api"
)

func (s *site) applyJobs(file string) {
	parsed, err := jobfile.Parse("jobs.yaml", []byte(file), nil)
	require.NoError(s.t, err)
	succeed(s.t, s.root, &jobs.Apply, &jobs.ApplyRequest{Jobs: jobfile.Specs(parsed)})
}

func (s *site) runsOf(job string) []jobs.Run {
	return succeed(s.t, s.root, &jobs.ListRuns, &jobs.ListRunsRequest{Job: job}).Runs
}

// awaitRun waits until a run of a job has a state.
func (s *site) awaitRun(job, state string) (found jobs.Run) {
	s.t.Helper()
	wait.For(s.t, job+" has a run that is "+state, func() bool {
		for _, found = range s.runsOf(job) {
			if found.State == state {
				return true
			}
		}
		return false
	})
	return found
}

func TestJobGraphReachesHosts(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startHosts(t)
		db, web, cache := s.host("db", "db"), s.host("web", "web"), s.host("cache", "cache")
		s.applyJobs(`
- name: migrate
  params: {to: "1"}
  target: {hosts: {names: [db], command: migrate, args: ["{{.Params.to}}"]}}
- name: reload
  after: [{job: migrate}]
  target: {hosts: {labels: {role: web}, command: reload, batch: 1, max_failed: 0}}
- name: flush
  after: [{job: migrate}]
  params: {scope: all}
  target: {hosts: {labels: {role: cache}, type: flush}}
- name: verify
  after: [{job: reload}, {job: flush}]
  target: {hosts: {names: [db], command: verify}}
`)

		succeed(t, s.root, &jobs.RunJob, &jobs.RunJobRequest{Job: "migrate", Params: map[string]string{"to": "7; rm"}})
		migrate := db.nextTask()
		require.Equal(t, []string{"7; rm"}, migrate.Args)
		require.Empty(t, s.runsOf("reload"))
		db.finish(migrate, api.OK, "migrated\n")

		// Independent jobs run together.
		reload, flush := web.nextTask(), cache.nextTask()
		require.JSONEq(t, `{"scope": "all"}`, string(flush.Input))

		// A paused graph goes on where it was.
		succeed(t, s.root, &jobs.Pause, &jobs.PauseRequest{Job: "migrate", Below: true, Paused: true})
		web.finish(reload, api.OK, "")
		cache.finish(flush, api.OK, "")
		s.awaitRun("reload", jobs.Succeeded)
		s.awaitRun("flush", jobs.Succeeded)
		require.Empty(t, s.runsOf("verify"))

		succeed(t, s.root, &jobs.Pause, &jobs.PauseRequest{Job: "migrate", Below: true})
		verify := db.nextTask()
		require.Equal(t, "verify", verify.Command)
		db.finish(verify, api.OK, "")
		s.awaitRun("verify", jobs.Succeeded)

		run := s.awaitRun("migrate", jobs.Succeeded)
		require.Equal(t, fmt.Sprintf("command %d: 1 of 1 hosts ok", migrate.ID), run.Output)
		var log strings.Builder
		for _, line := range succeed(t, s.root, &jobs.GetLog, &jobs.LogRequest{Run: run.ID}).Lines {
			log.WriteString(line.Text)
		}
		require.Contains(t, log.String(), "db: ok\ndb| migrated\n")
		require.Equal(t, "job/default/migrate", succeed(t, s.root, &api.GetCommand, &api.CommandRequest{Command: migrate.ID}).Actor)
	})
}

func TestCronJobNamesFailedHosts(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startHosts(t)
		web1, web2 := s.host("web1", "web"), startHosts(t).attach(s, "eu").host("web2", "web")
		s.applyJobs(`{name: disk, schedule: {cron: "* * * * * *"}, retry: {most: 1, wait: 1ms}, target: {hosts: {all: true, deep: true, command: disk}}}`)

		// The retry is a new command.
		for range 2 {
			web1.reply(api.Output{})
			web2.finish(web2.nextTask(), api.Failed, "")
		}
		run := s.awaitRun("disk", jobs.Failed)
		require.Regexp(t, `^command \d+ did not succeed on eu/web2 \(failed\)$`, run.Reason)
		require.Regexp(t, `^command \d+: 1 of 2 hosts ok$`, run.Output)

		for name, deep := range map[string]string{"here": "false", "below": "true"} {
			s.applyJobs(`{name: ` + name + `, target: {hosts: {labels: {role: none}, command: disk, deep: ` + deep + `}}}`)
			succeed(t, s.root, &jobs.RunJob, &jobs.RunJobRequest{Job: name})
			require.Contains(t, s.awaitRun(name, jobs.Failed).Reason, "no host match")
		}
	})
}

func TestCancellingARunCancelsItsCommand(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startHosts(t)
		web1, _ := s.host("web1", "web"), s.host("web2", "web")
		s.applyJobs(`{name: reload, target: {hosts: {all: true, command: reload, batch: 1}}}`)

		run := succeed(t, s.root, &jobs.RunJob, &jobs.RunJobRequest{Job: "reload"})
		task := web1.nextTask()
		succeed(t, s.root, &jobs.KillRun, &jobs.KillRequest{Run: run.ID})
		s.awaitRun("reload", jobs.Killed)
		web1.finish(task, api.OK, "")
		require.Equal(t, map[string]string{"web1": "ok", "web2": "skipped"}, outcomesOf(s.results(task.ID)))
	})
}

func TestJobAuthorNeedsPermissionOnHosts(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startHosts(t)
		s.enableAuthentication()
		succeed(t, s.root, &areas.Create, &areas.CreateRequest{Name: "prod"})
		succeed(t, s.root, &areas.Create, &areas.CreateRequest{Name: "vault", Parent: "prod"})

		spec := jobs.JobSpec{
			Schedule: &jobs.Schedule{Cron: "@yearly"}, Concurrency: jobs.Allow, Params: map[string]string{"unit": "nginx"},
			Target: jobs.Target{Hosts: &jobs.HostsTarget{All: true, Area: "prod", Command: "reload", Args: []string{"{{.Params.unit}}"}}},
		}
		const job, command, hosts = "allow * job/*", "allow write command/reload", "allow write host/prod/*"
		author := s.grant("author", job, command, hosts)
		succeed(t, author, &jobs.SetJob, &jobs.SetJobRequest{Job: "reload", JobSpec: spec})

		for _, rules := range [][]string{{job, command}, {job, hosts}, {job, command, hosts, "deny write host/vault/*"}} {
			other := s.grant("other", rules...)
			fail(t, errs.Forbidden, other, &jobs.SetJob, &jobs.SetJobRequest{Job: "reload", JobSpec: spec})
			fail(t, errs.Forbidden, other, &jobs.Apply, &jobs.ApplyRequest{Jobs: []jobs.NamedSpec{{Name: "reload", JobSpec: spec}}})
			fail(t, errs.Forbidden, other, &jobs.Rollback, &jobs.RollbackRequest{Job: "reload", Version: 1})
			fail(t, errs.Forbidden, other, &jobs.RunJob, &jobs.RunJobRequest{Job: "reload", Params: map[string]string{"unit": "sshd"}})
			fail(t, errs.Forbidden, other, &jobs.BackfillJob, &jobs.BackfillRequest{Job: "reload", From: time.Unix(0, 0), Until: time.Unix(1, 0)})
			succeed(t, other, &jobs.RunJob, &jobs.RunJobRequest{Job: "reload"})
		}

		spec.Target.Hosts.Area = ""
		fail(t, errs.Forbidden, author, &jobs.SetJob, &jobs.SetJobRequest{Job: "reload", JobSpec: spec})
	})
}

func TestInvalidHostsTargetsAreRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startHosts(t)
		for want, target := range map[string]jobs.HostsTarget{
			"either with all":        {Command: "reload"},
			"either command or type": {All: true},
			"target.hosts.area":      {All: true, Command: "reload", Area: "nowhere"},
			"target.hosts: command":  {All: true, Command: "/bin/sh"},
			"target.hosts: input":    {All: true, Command: "reload", Input: "x"},
			"target.hosts: batch":    {All: true, Command: "reload", Batch: "0%"},
			"target.hosts: max_fail": {All: true, Command: "reload", MaxFailed: new(1)},
			"target.hosts: timeout":  {All: true, Command: "reload", Timeout: operation.Duration(25 * time.Hour)},
			"target.hosts.args":      {All: true, Command: "reload", Args: []string{"{{"}},
		} {
			spec := jobs.JobSpec{Target: jobs.Target{Hosts: &target}}
			require.ErrorContains(t, fail(t, errs.InvalidArgument, s.root, &jobs.SetJob, &jobs.SetJobRequest{Job: "bad", JobSpec: spec}), want)
		}

		sharded := jobs.JobSpec{Target: jobs.Target{Hosts: &jobs.HostsTarget{All: true, Command: "reload"}}, Routing: jobs.Routing{Mode: "shard", Shards: 2}}
		require.ErrorContains(t, fail(t, errs.InvalidArgument, s.root, &jobs.SetJob, &jobs.SetJobRequest{Job: "bad", JobSpec: sharded}), "routing")
	})
}

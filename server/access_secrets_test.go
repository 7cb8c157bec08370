package server_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	mq "nekoq/mq/api"
	naming "nekoq/naming/api"
	jobs "nekoq/scheduling/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

const (
	madeUp = "made-up-s3cret"
	hidden = "(hidden)"
)

func assertHides(t *testing.T, response any) {
	t.Helper()
	text, err := json.Marshal(response)
	require.NoError(t, err)
	assert.NotContains(t, string(text), madeUp)
}

func httpJob(url string) jobs.JobSpec {
	return jobs.JobSpec{
		Params: map[string]string{"host": "127.0.0.1"},
		Target: jobs.Target{HTTP: &jobs.HTTPTarget{URL: url, Secret: madeUp, Headers: map[string]string{"X-Api-Key": madeUp}}},
	}
}

func commandJob() jobs.JobSpec {
	return jobs.JobSpec{Params: map[string]string{"id": "1"}, Target: jobs.Target{Command: &jobs.CommandTarget{
		Program: "/bin/true", Args: []string{"{{.Params.host}}"}, Env: map[string]string{"DB_PASSWORD": madeUp, "TOKEN_URL": madeUp},
	}}}
}

func TestSecretsStayWithTheirDestination(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		alice := n.aliceWith("allow read *", "allow * job", "allow write topic")
		specs := map[string]jobs.JobSpec{
			"http":    httpJob("http://{{.Params.host}}:1/{{.Params.id}}?token=" + madeUp),
			"command": commandJob(),
			"message": {Target: jobs.Target{Message: &jobs.MessageTarget{Topic: "a", Headers: map[string]string{"Token": madeUp}}}},
		}
		read := func(job string) *jobs.SetJobRequest {
			return &jobs.SetJobRequest{Job: job, JobSpec: call(n, alice, &jobs.GetJob, &jobs.JobRequest{Job: job}).JobSpec}
		}

		for job, spec := range specs {
			assertHides(t, asRoot(n, &jobs.SetJob, &jobs.SetJobRequest{Job: job, JobSpec: spec}))
			assert.EqualValues(t, 1, call(n, alice, &jobs.SetJob, read(job)).Version, "written back")

			edited := read(job)
			edited.Description, edited.Labels = "edited", map[string]string{"team": "shop"}
			assert.EqualValues(t, 2, call(n, alice, &jobs.SetJob, edited).Version)
			assertHides(t, call(n, alice, &jobs.ListVersions, &jobs.VersionsRequest{Job: job}))
		}

		for what, change := range map[string]func(s *jobs.JobSpec){
			"http url":       func(s *jobs.JobSpec) { s.Target.HTTP.URL = strings.Replace(s.Target.HTTP.URL, ":1", ":2", 1) },
			"http guess":     func(s *jobs.JobSpec) { s.Target.HTTP.URL = specs["http"].Target.HTTP.URL },
			"http service":   func(s *jobs.JobSpec) { s.Target.HTTP.Service = "mine" },
			"http addresses": func(s *jobs.JobSpec) { s.Target.HTTP.Addresses = []string{"127.0.0.1:2"} },
			"http redirects": func(s *jobs.JobSpec) { s.Target.HTTP.Redirects = 1 },
			"http proxy":     func(s *jobs.JobSpec) { s.Target.HTTP.Headers["X-Forwarded-Host"] = "mine" },
			"http params":    func(s *jobs.JobSpec) { s.Params["host"] = "localhost" },
			"http unknown":   func(s *jobs.JobSpec) { s.Target.HTTP.Headers["Cookie"] = hidden },
			"command path":   func(s *jobs.JobSpec) { s.Target.Command.Program = "/bin/env" },
			"command args":   func(s *jobs.JobSpec) { s.Target.Command.Args = nil },
			"command dir":    func(s *jobs.JobSpec) { s.Target.Command.Dir = "/tmp" },
			"command stdin":  func(s *jobs.JobSpec) { s.Target.Command.Stdin = "env" },
			"command env":    func(s *jobs.JobSpec) { s.Target.Command.Env["PATH"] = "/tmp" },
			"command secret": func(s *jobs.JobSpec) { s.Target.Command.Env["TOKEN_URL"] = "mine" },
			"command params": func(s *jobs.JobSpec) { s.Params = map[string]string{"host": "mine"} },
			"message topic":  func(s *jobs.JobSpec) { s.Target.Message.Topic = "b" },
			"message kind":   func(s *jobs.JobSpec) { s.Target = read("http").Target },
		} {
			job, _, _ := strings.Cut(what, " ")
			r := read(job)
			change(&r.JobSpec)
			assert.Equal(t, errs.InvalidArgument, errorCodeOf(n, alice, &jobs.SetJob, r), what)
			assert.Equal(t, errs.InvalidArgument, errorCodeOf(n, alice, &jobs.Apply, &jobs.ApplyRequest{Jobs: []jobs.NamedSpec{{Name: job, JobSpec: r.JobSpec}}}), what)
		}

		for _, job := range []string{"http", "command"} {
			assertForbidden(n, alice, &jobs.RunJob, &jobs.RunJobRequest{Job: job, Params: map[string]string{"host": "localhost"}})
			assertForbidden(n, alice, &jobs.Rollback, &jobs.RollbackRequest{Job: job, Version: 1})
		}
		call(n, alice, &jobs.RunJob, &jobs.RunJobRequest{Job: "command", Params: map[string]string{"id": "7"}})
		asRoot(n, &jobs.Rollback, &jobs.RollbackRequest{Job: "command", Version: 1})
	})
}

func TestApplyDoesNotConfirmAGuessedSecret(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		alice := n.aliceWith("allow read,write job")
		inURL := jobs.JobSpec{Target: jobs.Target{HTTP: &jobs.HTTPTarget{URL: "http://127.0.0.1:1/?token=" + madeUp}}}

		for job, spec := range map[string]jobs.JobSpec{"header": httpJob("http://127.0.0.1:1/"), "url": inURL} {
			apply := func(c *client.Client, dryRun bool) string {
				applied := call(n, c, &jobs.Apply, &jobs.ApplyRequest{DryRun: dryRun, Jobs: []jobs.NamedSpec{{Name: job, JobSpec: spec}}})
				assertHides(t, applied)
				return applied.Changes[0].Action
			}
			assert.Equal(t, "created", apply(n.root, false))
			for range 2 {
				assert.Equal(t, "changed", apply(alice, true), job)
				assert.Equal(t, "changed", apply(alice, false), job)
				assert.Equal(t, "unchanged", apply(n.root, false), job)
			}
			assert.EqualValues(t, 4, call(n, alice, &jobs.Rollback, &jobs.RollbackRequest{Job: job, Version: 3}).Version)
		}

		writer := n.aliceWith("allow write job")
		assert.Zero(t, call(n, writer, &jobs.Rollback, &jobs.RollbackRequest{Job: "url", Version: 1}).JobSpec)
	})
}

func TestSecretsReachOnlyTheirServer(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		requests := make(chan *http.Request, 2)
		second := loopback.Server(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			requests <- r
			panic(http.ErrAbortHandler)
		}))
		first := loopback.Server(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			requests <- r
			http.Redirect(w, r, second.URL+"?sig="+madeUp, http.StatusTemporaryRedirect)
		}))

		spec := httpJob(first.URL + "?token=" + madeUp)
		spec.Target.HTTP.Redirects, spec.OnLost = 1, "fail"
		spec = asRoot(n, &jobs.SetJob, &jobs.SetJobRequest{Job: "a", JobSpec: spec}).JobSpec
		spec.Description = "written back"
		asRoot(n, &jobs.SetJob, &jobs.SetJobRequest{Job: "a", JobSpec: spec})
		run := asRoot(n, &jobs.RunJob, &jobs.RunJobRequest{Job: "a"})

		own, redirected := <-requests, <-requests
		assert.Equal(t, madeUp, own.URL.Query().Get("token"))
		assert.Equal(t, madeUp, own.Header.Get("X-Api-Key"))
		assertHides(t, redirected.Header)
		assert.Empty(t, redirected.Header.Get("Webhook-Signature"))

		wait.For(t, "the run is lost", func() bool {
			run = asRoot(n, &jobs.GetRun, &jobs.RunRequest{Run: run.ID})
			return run.State == jobs.Lost
		})
		assert.Contains(t, run.Reason, "sig="+hidden)
	})
}

func TestSecretsOfWebhooksAndJobAlerts(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		const url, elsewhere = "http://bob:" + madeUp + "@127.0.0.1:1/", "http://" + hidden + "@127.0.0.1:2/"

		asRoot(n, &mq.SetQueue, &mq.SetQueueRequest{Queue: "bills"})
		assertHides(t, asRoot(n, &mq.SetWebhook, &mq.Webhook{Queue: "bills", URL: url}))
		hook := asRoot(n, &mq.ListWebhooks, &mq.ListWebhooksRequest{}).Webhooks[0]
		assertHides(t, hook)
		assert.Equal(t, hook.URL, asRoot(n, &mq.SetWebhook, &hook).URL)
		hook.URL = elsewhere
		assert.Equal(t, errs.InvalidArgument, errorCodeOf(n, n.root, &mq.SetWebhook, &hook))

		alarm := asRoot(n, &jobs.SetAlarm, &jobs.Alarm{Alarm: "a", URL: url, Secret: madeUp})
		assertHides(t, alarm)
		assert.Equal(t, hidden, asRoot(n, &jobs.SetAlarm, alarm).Secret)
		for _, alarm.URL = range []string{elsewhere, "http://127.0.0.1:2/"} {
			assert.Equal(t, errs.InvalidArgument, errorCodeOf(n, n.root, &jobs.SetAlarm, alarm))
		}
	})
}

func TestSecretsOfHealthChecks(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		asked := make(chan string, 100)
		instance := loopback.Server(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			asked <- r.Header.Get("Edited") + " " + r.Header.Get("Authorization") + " " + r.URL.RawQuery
		}))

		register := func(check naming.Check) *naming.RegisterRequest {
			spec := naming.InstanceSpec{ID: "a", Addresses: []string{"127.0.0.1"}, Port: 1, Checks: []naming.Check{check}}
			return &naming.RegisterRequest{Times: naming.Times{Forever: true}, Instances: []naming.Registration{{Service: "shop", InstanceSpec: spec}}}
		}
		check := naming.Check{Type: "http", Target: instance.URL + "?token=" + madeUp, Headers: map[string][]string{"Authorization": {madeUp}}}
		defined := asRoot(n, &naming.SetService, &naming.SetServiceRequest{Service: "other", ServiceSpec: naming.ServiceSpec{Check: &check}})
		assertHides(t, defined)
		asRoot(n, &naming.SetService, &naming.SetServiceRequest{Service: "other", ServiceSpec: defined.ServiceSpec})
		assertHides(t, asRoot(n, &naming.List, &naming.ListRequest{}))

		asRoot(n, &naming.Register, register(check))
		found := asRoot(n, &naming.Query, &naming.QueryRequest{Service: "shop"})
		assertHides(t, found)

		shown := found.Instances[0].Results[0].Check
		shown.Headers["Edited"] = []string{"yes"}
		asRoot(n, &naming.Register, register(shown))
		for request := range asked {
			if strings.HasPrefix(request, "yes") {
				assert.Equal(t, "yes "+madeUp+" token="+madeUp, request)
				break
			}
		}

		shown.Target = "http://127.0.0.1:1/"
		assert.Equal(t, errs.InvalidArgument, errorCodeOf(n, n.root, &naming.Register, register(shown)))
	})
}

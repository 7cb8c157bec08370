package server_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	mqapi "nekoq/mq/api"
	jobs "nekoq/scheduling/api"
	"nekoq/services/access/api"
	consoleapi "nekoq/services/console/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	areas "nekoq/warehouse/areas/api"
)

func workerJob(queue string) jobs.JobSpec {
	return jobs.JobSpec{Concurrency: jobs.Allow, Target: jobs.Target{Worker: &jobs.WorkerTarget{Queue: queue}}}
}

func TestRunsBelongToTheUserOfTheirWorker(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		alice := n.aliceWith("allow write worker", "allow read,write job", "allow write lease")
		addUser(t, n.app, "bob", "sesame", "shop")
		bob := n.as(basic("bob", "sesame"))

		register := &jobs.RegisterRequest{Name: "same", Queues: []string{"q"}}
		worker := call(n, alice, &jobs.Register, register).Worker
		asRoot(n, &jobs.SetJob, &jobs.SetJobRequest{Job: "a", JobSpec: workerJob("q")})
		asRoot(n, &jobs.RunJob, &jobs.RunJobRequest{Job: "a"})
		run := call(n, alice, &jobs.Poll, &jobs.PollRequest{Worker: worker, Wait: operation.Duration(20 * time.Second)}).Runs[0]
		own := call(n, bob, &jobs.Register, register).Worker

		forged := []jobs.LogText{{Run: run.Run, Token: run.Token, Text: "forged"}}
		for _, poll := range []jobs.PollRequest{
			{Worker: worker},
			{Worker: worker, Leaving: true},
			{Worker: own, Done: []jobs.DoneRun{{Run: run.Run, Token: run.Token}}},
			{Worker: own, Running: []jobs.RunningRun{{Run: run.Run, Token: run.Token, Progress: 50}}},
			{Worker: own, Log: forged},
			{Worker: own, Log: []jobs.LogText{{Run: run.Run, Text: "forged"}}},
		} {
			assertForbidden(n, bob, &jobs.Poll, &poll)
		}
		assertForbidden(n, bob, &jobs.Leave, &jobs.WorkerRequest{Worker: worker})
		complete := &jobs.CompleteRequest{Run: run.Run, Token: run.Token, Output: "forged"}
		assertForbidden(n, bob, &jobs.CompleteRun, complete)
		guess := &jobs.PollRequest{Worker: own, Done: []jobs.DoneRun{{Run: run.Run, Token: run.Token + 1000}}}
		assert.EqualValues(t, errs.StaleToken, call(n, bob, &jobs.Poll, guess).Refused[0].Code)

		call(n, alice, &jobs.Poll, &jobs.PollRequest{Worker: worker, ReportOnly: true, Log: []jobs.LogText{{Run: run.Run, Token: run.Token, Text: "real"}}})
		assert.Equal(t, jobs.Succeeded, asRoot(n, &jobs.CompleteRun, &jobs.CompleteRequest{Run: run.Run, Token: run.Token}).State)

		// The token of a finished run does not open its log either.
		call(n, bob, &jobs.Poll, &jobs.PollRequest{Worker: own, Log: forged})
		call(n, bob, &jobs.CompleteRun, complete)
		lines := asRoot(n, &jobs.GetLog, &jobs.LogRequest{Run: run.Run}).Lines
		require.Len(t, lines, 1)
		assert.Contains(t, lines[0].Text, "real")
	})
}

func TestAWorkerWithoutAccessIsGivenNoRun(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		alice := n.aliceWith("allow write worker")
		token := asRoot(n, &api.CreateToken, &api.CreateTokenRequest{User: "alice"})
		register := &jobs.RegisterRequest{Queues: []string{"q"}}
		revoked := call(n, n.as("Bearer "+token.Text), &jobs.Register, register).Worker
		asRoot(n, &api.DeleteToken, &api.TokenRequest{ID: token.ID})
		asRoot(n, &jobs.SetJob, &jobs.SetJobRequest{Job: "a", JobSpec: workerJob("q")})
		asRoot(n, &jobs.RunJob, &jobs.RunJobRequest{Job: "a"})
		time.Sleep(time.Second)

		_, err := client.Call(t.Context(), alice, &jobs.Poll, &jobs.PollRequest{Worker: revoked})
		require.ErrorContains(t, err, "register")
		poll := &jobs.PollRequest{Worker: call(n, alice, &jobs.Register, register).Worker, Wait: operation.Duration(5 * time.Second)}
		require.Len(t, call(n, alice, &jobs.Poll, poll).Runs, 1)
	})
}

func TestWorkerRulesNameAreasOrQueues(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		asRoot(n, &areas.Create, &areas.CreateRequest{Name: "eu"})
		for _, c := range []struct {
			rules, area, queues string
			allowed             bool
		}{
			{"allow write worker/default/shop", "default", "shop", true},
			{"allow write worker/default/shop", "eu", "shop", true},
			{"allow write worker/default/shop", "default", "shop bank", false},
			{"allow write worker/default/shop.*", "eu", "shop.mail", true},
			{"allow write worker/eu/shop", "default", "shop", false},
			{"allow write worker/default", "eu", "shop bank", true},
			{"allow write worker/e*", "eu", "shop", true},
			{"allow write worker/default/shop;deny * worker/eu", "eu", "shop", false},
			{"allow write worker/default;deny * worker/default/bank", "eu", "bank", false},
		} {
			alice := n.aliceWith(strings.Split(c.rules, ";")...)
			_, err := client.Call(t.Context(), alice, &jobs.Register, &jobs.RegisterRequest{Area: c.area, Queues: strings.Fields(c.queues)})
			assert.Equal(t, c.allowed, err == nil, "%v: %v", c, err)
		}

		alice := n.aliceWith("allow write worker/default/mail")
		poll := &jobs.PollRequest{Worker: call(n, alice, &jobs.Register, &jobs.RegisterRequest{Queues: []string{"mail"}}).Worker}
		call(n, alice, &jobs.Poll, poll)
		assertForbidden(n, n.aliceWith("allow write worker/default/shop"), &jobs.Poll, poll)
	})
}

func TestJobsReferOnlyToWhatTheirAuthorMayRead(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		after := func(job string) jobs.JobSpec {
			spec := workerJob("q")
			spec.After = []jobs.Dependency{{Job: job}}
			return spec
		}
		asRoot(n, &jobs.SetJob, &jobs.SetJobRequest{Job: "payroll", JobSpec: workerJob("q")})

		calls := jobs.JobSpec{Target: jobs.Target{HTTP: &jobs.HTTPTarget{URL: "http://bank/", Service: "Bank"}}}
		for _, spec := range []jobs.JobSpec{calls, after("payroll")} {
			alice := n.aliceWith("allow * job/default/mine")
			assertForbidden(n, alice, &jobs.SetJob, &jobs.SetJobRequest{Job: "mine", JobSpec: spec})
			assertForbidden(n, alice, &jobs.Apply, &jobs.ApplyRequest{Jobs: []jobs.NamedSpec{{Name: "mine", JobSpec: spec}}})
			alice = n.aliceWith("allow * job/default/mine", "allow read job/default/payroll", "allow read service/default/bank")
			call(n, alice, &jobs.SetJob, &jobs.SetJobRequest{Job: "mine", JobSpec: spec})
		}

		blocked := func() string { return asRoot(n, &jobs.GetJob, &jobs.JobRequest{Job: "mine"}).State.Blocked }
		assertForbidden(n, n.aliceWith("allow * job/default/mine"), &jobs.Rollback, &jobs.RollbackRequest{Job: "mine", Version: 1})
		assert.Empty(t, blocked(), "a job of an earlier release has no such allow rule")
		n.aliceWith("allow * job", "deny read job/default/payroll")
		assert.Contains(t, blocked(), "may not read")

		_, err := client.Call(t.Context(), n.aliceWith("allow * job/default/payroll"), &jobs.DeleteJob, &jobs.DeleteJobRequest{Job: "payroll"})
		require.ErrorContains(t, err, "(hidden) depends on default/payroll")
		_, err = client.Call(t.Context(), n.root, &jobs.DeleteJob, &jobs.DeleteJobRequest{Job: "payroll"})
		require.ErrorContains(t, err, "default/mine depends on")
	})
}

func TestRequestsGoToTheDecryptedURL(t *testing.T) {
	var received sync.Map
	hook := loopback.Server(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { received.Store(r.URL.RawQuery, true) })).URL
	n := newShopNode(t)

	// Each definition is written back as a response shows it.
	job := asRoot(n, &jobs.SetJob, &jobs.SetJobRequest{Job: "a", JobSpec: jobs.JobSpec{Target: jobs.Target{HTTP: &jobs.HTTPTarget{URL: hook + "?token=job"}}}})
	assert.Equal(t, hook+"?token=(hidden)", job.Target.HTTP.URL)
	assert.Equal(t, job.Version, asRoot(n, &jobs.SetJob, &jobs.SetJobRequest{Job: "a", JobSpec: job.JobSpec}).Version)
	asRoot(n, &jobs.SetAlarm, asRoot(n, &jobs.SetAlarm, &jobs.Alarm{Alarm: "a", URL: hook + "?token=alarm"}))
	asRoot(n, &mqapi.SetTopic, &mqapi.SetTopicRequest{Topic: "a"})
	asRoot(n, &mqapi.SetQueue, &mqapi.SetQueueRequest{Queue: "a"})
	asRoot(n, &mqapi.Bind, &mqapi.Binding{Topic: "a", Queue: "a"})
	asRoot(n, &mqapi.SetWebhook, asRoot(n, &mqapi.SetWebhook, &mqapi.Webhook{Queue: "a", URL: hook + "?token=webhook"}))

	for _, topic := range []string{"a", "missing"} {
		target := jobs.Target{Message: &jobs.MessageTarget{Topic: topic}}
		asRoot(n, &jobs.SetJob, &jobs.SetJobRequest{Job: "to-" + topic, JobSpec: jobs.JobSpec{Target: target}})
		asRoot(n, &jobs.RunJob, &jobs.RunJobRequest{Job: "to-" + topic})
	}
	asRoot(n, &jobs.RunJob, &jobs.RunJobRequest{Job: "a"})
	for _, query := range []string{"token=job", "token=alarm", "token=webhook"} {
		wait.For(t, "a request with "+query, func() bool {
			_, ok := received.Load(query)
			return ok
		})
	}
}

func TestStatusesShowOnlyWhatTheirReaderMayRead(t *testing.T) {
	t.Parallel()
	const card = "4111-1111"
	s := newOwnerSite(t)
	s.setRules("allow read pipeline", "allow read,write alert")
	s.do("ann", `PUT /v1/alerts/rules/of-ann {"on": "pipeline_failed", "url": "$HOOK"}`)
	s.do("root", `PUT /v1/alerts/rules/of-root {"on": "pipeline_failed", "url": "$HOOK"}`)
	s.do("root", `POST /v1/mq/topics/in/publish {"card": "`+card+`-1111-1111"}`)
	s.do("root", `PUT /v1/pipelines/cards {"source": {"queue": "in"}, "steps": [{"jq": ".data.card | tonumber"}], "sink": {"topic": "out"}}`)
	wait.For(t, "both rules fire", func() bool { return strings.Count(s.do("root", "GET /v1/alerts"), `"state":"firing"`) == 2 })
	alerts := s.do("root", "GET /v1/alerts")
	assert.Equal(t, 1, strings.Count(alerts, card+"-1111"), "the receiver of ann's rule gets no record: %s", alerts)

	watchAttention := func() string {
		stream, err := client.Watch(t.Context(), dial(t, s.app, basic("ann", "secret")), &consoleapi.Watch, func() *consoleapi.WatchRequest {
			return &consoleapi.WatchRequest{Of: []string{"attention"}}
		})
		require.NoError(t, err)
		defer stream.Close()
		for {
			m, err := stream.Next(t.Context())
			require.NoError(t, err)
			if m.Kind == consoleapi.State {
				return fmt.Sprint(m.Value)
			}
		}
	}
	check := func(name, record bool, paths ...string) {
		responses := []string{watchAttention()}
		for _, path := range append(paths, "system/attention", "alerts") {
			responses = append(responses, s.do("ann", "GET /v1/"+path))
		}
		for _, response := range responses {
			assert.Equal(t, name, strings.Contains(response, "cards"), response)
			assert.Equal(t, record, strings.Contains(response, card), response)
		}
	}

	rules := []string{"allow read system", "allow read alert", "allow read pipeline", "allow read queue/in"}
	s.setRules(rules...)
	check(true, true, "pipelines", "pipelines/cards")
	s.setRules(rules[:3]...)
	check(true, false, "pipelines", "pipelines/cards")
	s.setRules(rules[:2]...)
	check(false, false)
}

package server_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	hosts "nekoq/hosts/api"
	"nekoq/hosts/enrol"
	mq "nekoq/mq/api"
	pipelines "nekoq/pipelines/api"
	"nekoq/server"
	access "nekoq/services/access/api"
	"nekoq/services/alerts/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

var firedAndResolved = []string{api.Firing, api.Resolved}

func TestAlertOnTheOldestMessage(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startAlertSite(t)
		s.declare("alerts")
		enqueue := func(queue string, delay time.Duration) {
			insist(s, &mq.SetQueue, &mq.SetQueueRequest{Queue: queue, AckWait: operation.Duration(time.Hour)})
			insist(s, &mq.Enqueue, &mq.EnqueueRequest{Queue: queue, Delay: operation.Duration(delay), Messages: []mq.NewMessage{{}}})
		}
		take := func(queue string) []string {
			return []string{insist(s, &mq.Take, &mq.TakeRequest{Queue: queue}).Messages[0].Receipt}
		}
		firing := func() (queues []string) {
			for _, alert := range insist(s, &api.List, &operation.Empty{}).Alerts {
				if alert.State == api.Firing && alert.Target != "alerts" {
					queues = append(queues, alert.Target)
				}
			}
			return queues
		}
		s.set("old", api.Rule{On: api.OldestMessage, Above: 120, Topic: "alerts"})

		// The first message is published earlier than the second, but is due later.
		enqueue("behind-delayed", 2*time.Minute)
		for _, queue := range []string{"behind-delayed", "idle", "paused", "hung", "dead"} {
			enqueue(queue, 0)
		}
		enqueue("delayed", 2*time.Minute)
		insist(s, &mq.PauseQueue, &mq.PauseQueueRequest{Queue: "paused"})
		hung := take("hung")
		insist(s, &mq.Settle, &mq.SettleRequest{Queue: "dead", Action: mq.Reject, Receipts: take("dead")})

		time.Sleep(3 * time.Minute)
		require.ElementsMatch(t, []string{"behind-delayed", "idle", "paused", "hung"}, firing())
		group := insist(s, &mq.GetQueue, &mq.GetQueueRequest{Queue: "delayed"}).Groups[0]
		require.WithinDuration(t, group.Oldest.Add(2*time.Minute), *group.OldestDue, time.Second)

		// The time as a dead letter does not count after a redrive.
		insist(s, &mq.Redrive, &mq.RedriveRequest{Queue: "dead"})
		insist(s, &mq.Settle, &mq.SettleRequest{Queue: "hung", Action: mq.Ack, Receipts: hung})
		time.Sleep(110 * time.Second)
		require.ElementsMatch(t, []string{"behind-delayed", "idle", "paused", "delayed"}, firing())
	})
}

func TestAlertsOnQueues(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s, hook := startAlertSite(t), newAlertHook(t, false)
		s.declare("mail")
		s.declare("alerts")
		s.set("backlog", api.Rule{On: api.Backlog, Target: "mail", Above: 1, URL: hook.URL, Secret: "key"})
		s.set("patient", api.Rule{On: api.Backlog, For: operation.Duration(time.Hour), URL: hook.URL})
		s.set("dead", api.Rule{On: api.DeadLetters, Topic: "alerts"})

		s.publish("mail")
		s.publish("mail")
		fired := s.awaitAlert("backlog", api.Firing, "")
		require.Equal(t, "Waiting messages in queue mail: 2", fired.Text)
		require.Contains(t, s.get("/metrics"), `nekoq_alerts_firing{rule="backlog"} 1`)
		require.Contains(t, s.get("/v1/system/attention"), `"alert_firing"`)
		require.Contains(t, s.get("/v1/search?q=patient"), `"kind":"alerts"`)

		taken := insist(s, &mq.Take, &mq.TakeRequest{Queue: "mail"}).Messages
		insist(s, &mq.Settle, &mq.SettleRequest{Queue: "mail", Action: "reject", Receipts: []string{taken[0].Receipt}})
		require.Equal(t, fired.ID, s.awaitAlert("backlog", api.Resolved, "").ID)
		require.Equal(t, "mail", s.awaitAlert("dead", api.Firing, "").Target)
		insist(s, &mq.Redrive, &mq.RedriveRequest{Queue: "mail"})
		s.awaitAlert("dead", api.Resolved, "")
		require.Equal(t, firedAndResolved, s.notified("alerts"))

		s.awaitAlert("backlog", api.Firing, "")
		require.NoError(t, s.c.MQ().DeleteQueue(t.Context(), "mail"))
		require.Equal(t, "mail no longer exists", s.awaitAlert("backlog", api.Resolved, "").Text)
		s.awaitDelivered()
		require.Equal(t, slices.Repeat(firedAndResolved, 2), hook.accepted())

		first := hook.received()[0]
		mac := hmac.New(sha256.New, []byte("key"))
		fmt.Fprintf(mac, "%s.%s.%s", first.header.Get("Webhook-Id"), first.header.Get("Webhook-Timestamp"), first.body)
		require.Equal(t, "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)), first.header.Get("Webhook-Signature"))
		require.Equal(t, fired, first.Alert)
	})
}

func TestAlertsSurviveARestartInOrder(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		durable := func(c *configs.Config) { c.Node.DataDir = dir }
		s, hook := startAlertSite(t, durable), newAlertHook(t, true)
		s.declare("mail")
		s.set("a", api.Rule{On: api.Backlog, URL: hook.URL})
		s.publish("mail")
		s.awaitAlert("a", api.Firing, "retrying: the endpoint responded with 503")
		require.Contains(t, s.get("/v1/system/attention"), `"alert_delivery_failing"`)
		s.purge("mail")
		s.awaitAlert("a", api.Resolved, "retrying")

		s.stop()
		hook.down.Store(false)
		s = startAlertSite(t, durable)
		s.awaitDelivered()
		require.Equal(t, firedAndResolved, hook.accepted())
		require.Empty(t, s.awaitAlert("a", api.Resolved, "").DeliveryError)

		var ids []string
		for _, r := range hook.received() {
			ids = append(ids, r.header.Get("Webhook-Id"))
		}
		require.Len(t, slices.Compact(ids), 2, "every attempt has the ID of its notification")
	})
}

func TestAlertEndpointsDoNotDelayEachOther(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		frozen := loopback.Server(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			<-r.Context().Done()
		}))
		s, old, fixed := startAlertSite(t), newAlertHook(t, true), newAlertHook(t, false)
		s.declare("mail")
		s.publish("mail")
		for i := range 20 {
			s.set(fmt.Sprint("frozen", i), api.Rule{On: api.Backlog, URL: frozen.URL})
		}
		s.set("a", api.Rule{On: api.Backlog, URL: old.URL})
		s.awaitAlert("a", api.Firing, "retrying")
		require.ErrorContains(t, s.c.Alerts().TestRule(t.Context(), "a"), "503")

		// A change resolves the alert at the old endpoint, and fires a new one at the new endpoint.
		s.set("a", api.Rule{On: api.Backlog, URL: fixed.URL})
		wait.For(t, "the new endpoint is notified", func() bool { return len(fixed.accepted()) == 1 })
		require.NoError(t, s.c.Alerts().TestRule(t.Context(), "a"))
		require.NoError(t, s.c.Alerts().DeleteRule(t.Context(), "a"))
		old.down.Store(false)
		wait.For(t, "both are told of the end", func() bool { return len(old.accepted()) == 2 && len(fixed.accepted()) == 3 })
		require.Equal(t, firedAndResolved, old.accepted())
		require.Equal(t, []string{api.Firing, api.Test, api.Resolved}, fixed.accepted())
		require.Equal(t, "The rule was deleted", fixed.received()[2].Text)
	})
}

func TestAlertNotificationsAreGivenUp(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startAlertSite(t, func(c *configs.Config) { c.Alerts.RetryFor = 0 })
		s.declare("mail")
		s.declare("gone")
		s.set("hook", api.Rule{On: api.Backlog, URL: newAlertHook(t, true).URL})
		s.set("topic", api.Rule{On: api.Backlog, Topic: "gone"})
		require.NoError(t, s.c.MQ().DeleteTopic(t.Context(), "gone"))

		s.publish("mail")
		s.awaitAlert("hook", api.Firing, "given up: the endpoint responded with 503")
		s.awaitAlert("topic", api.Firing, `"gone"`)
		s.awaitDelivered()
	})
}

func TestAlertIsSentAgainUntilItsTopicIsBound(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startAlertSite(t)
		s.declare("mail")
		insist(s, &mq.SetTopic, &mq.SetTopicRequest{Topic: "alerts", TopicSpec: mq.TopicSpec{DedupeWindow: -1}})
		s.set("a", api.Rule{On: api.Backlog, Target: "mail", Topic: "alerts"})

		s.publish("mail")
		s.awaitAlert("a", api.Firing, "has never had a binding")

		s.declare("alerts")
		require.Len(t, s.notified("alerts"), 1)
	})
}

func TestAlertsReachAnEventLog(t *testing.T) {
	t.Parallel()
	s := startAlertSite(t, withNATS)
	s.declare("mail")
	insist(s, &mq.SetTopic, &mq.SetTopicRequest{Topic: "log", TopicSpec: mq.TopicSpec{Kind: "log"}})
	s.set("a", api.Rule{On: api.Backlog, Topic: "log"})

	s.publish("mail")
	s.awaitAlert("a", api.Firing, "")
	s.awaitDelivered()
	require.Len(t, insist(s, &mq.ReadLog, &mq.LogRequest{Topic: "log", From: 1}).Messages, 1)
}

func TestAlertRulesNeedTheirServices(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		hook := newAlertHook(t, false)
		s := startAlertSite(t, func(c *configs.Config) { c.Services.MQ = false })
		for _, rule := range []api.Rule{{On: api.Backlog, URL: hook.URL}, {On: api.Disk, Topic: "a"}} {
			_, err := s.c.Alerts().SetRule(t.Context(), "a", rule)
			require.ErrorContains(t, err, "services.mq")
		}
		for _, on := range []string{api.ErrorRate, api.PipelineFailed, api.HostOffline, api.Disk, api.CrashLoop, api.Rollback} {
			s.set(on, api.Rule{On: on, URL: hook.URL})
		}

		s = startAlertSite(t, func(c *configs.Config) { c.Outgoing.Deny = []string{"127.0.0.1"} })
		_, err := s.c.Alerts().SetRule(t.Context(), "a", api.Rule{On: api.Disk, URL: hook.URL})
		require.ErrorContains(t, err, "outgoing.deny")
		_, err = s.c.Alerts().SetRule(t.Context(), "a", api.Rule{On: api.Disk, Topic: "missing"})
		require.True(t, errs.Has(err, errs.NotFound), "%v", err)
		require.ErrorContains(t, err, "nekoq mq topics create missing")
	})
}

func TestAlertSecretsAreHiddenAndReencrypted(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const token = "t0ken0fTheEndp0int123"
		s, hook := startAlertSite(t), newAlertHook(t, false)
		rule := *s.set("a", api.Rule{On: api.Disk, URL: hook.URL + "/" + token, Secret: "s3cret"})
		require.Equal(t, []string{hook.URL + "/(hidden)", "(hidden)"}, []string{rule.URL, rule.Secret})

		// Hidden values are kept, but only for the same destination.
		rule.Above = 0.5
		require.Equal(t, &rule, s.set("a", rule))
		rule.URL = hook.URL + "/other"
		_, err := s.c.Alerts().SetRule(t.Context(), "a", rule)
		require.ErrorContains(t, err, "send the secret again")

		stored := func() (rows string) {
			view, _, err := s.app.Replica().View(t.Context(), replica.Stale)
			require.NoError(t, err)
			defer view.Release()
			view.Scan(alertReceivers, nil, nil, func(_, row []byte) bool {
				rows += string(row)
				return true
			})
			return rows
		}
		before := stored()
		require.Contains(t, before, "sealed:")
		require.NotRegexp(t, token+"|s3cret", before)

		require.NoError(t, server.Find[*seal.Keyring](s.app).Keep(seal.NewKey()))
		wait.For(t, "the new key has encrypted them", func() bool { return stored() != before })
		require.NoError(t, s.c.Alerts().TestRule(t.Context(), "a"))
		require.NotEmpty(t, hook.received()[0].header.Get("Webhook-Signature"))
	})
}

const alertReceivers state.TableID = 0x1d1

func TestAlertPermissions(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startAlertSite(t)
		for _, name := range []string{"mail", "pay", "ours", "theirs"} {
			s.declare(name)
		}
		s.set("other", api.Rule{On: api.Backlog, Target: "pay", Topic: "theirs"})
		enableAuth(t, s.app)
		s.c = s.connect(client.Config{})
		s.c = s.connect(client.Config{Token: insist(s, &access.LogIn, &access.LogInRequest{User: "root", Password: "secret"}).Token})
		insist(s, &access.SetRole, &access.SetRoleRequest{Role: "team", Rules: []string{"allow * alert/team-*", "allow read queue/mail", "allow write topic/ours"}})
		insist(s, &access.SetUser, &access.SetUserRequest{User: "ann", Roles: &[]string{"team"}})
		token := insist(s, &access.CreateToken, &access.CreateTokenRequest{User: "ann"}).Text
		ann := s.connect(client.Config{Token: token, OnPartialList: func(string) {}}).Alerts()

		for _, rule := range []api.Rule{
			{On: api.Backlog, Topic: "ours"},
			{On: api.Backlog, Target: "pay", Topic: "ours"},
			{On: api.Backlog, Target: "mail", Topic: "theirs"},
			{On: api.ErrorRate, Topic: "ours"},
			{On: api.PipelineFailed, Topic: "ours"},
			{On: api.HostOffline, Target: "web1", Topic: "ours"},
			{On: api.Rollback, Target: "shop", Topic: "ours"},
		} {
			_, err := ann.SetRule(t.Context(), "team-a", rule)
			require.True(t, errs.Has(err, errs.Forbidden), "%+v: %v", rule, err)
		}
		_, err := ann.SetRule(t.Context(), "team-a", api.Rule{On: api.Backlog, Target: "mail", Topic: "ours"})
		require.NoError(t, err)

		for silence, allowed := range map[api.Silence]bool{
			{Rule: "team-b*"}: true, {Rule: "team*"}: false, {Rule: "other"}: false, {Target: "mail"}: false, {Job: "*"}: false, {Job: "a"}: false,
		} {
			silence.For = operation.Duration(time.Hour)
			_, err := ann.SetSilence(t.Context(), "team-quiet", silence)
			require.True(t, (allowed && err == nil) || (!allowed && errs.Has(err, errs.Forbidden)), "%+v: %v", silence, err)
		}

		s.publish("mail")
		s.publish("pay")
		s.awaitAlert("team-a", api.Firing, "")
		s.awaitAlert("other", api.Firing, "")
		list, err := ann.List(t.Context())
		require.NoError(t, err)
		require.Len(t, list.Alerts, 1)
		rules, err := ann.Rules(t.Context())
		require.NoError(t, err)
		require.Len(t, rules, 1)
		wait.For(t, "the topic is notified", func() bool { return len(insist(s, &mq.Peek, &mq.PeekRequest{Queue: "ours"}).Messages) == 1 })
	})
}

// enrolHost returns a function that sends a heartbeat of the host web1 to a node.
func (s *alertSite) enrolHost(at *alertSite) func(diskPercent int64) {
	token := insist(s, &hosts.CreateInvite, &hosts.InviteRequest{Addresses: []string{at.app.NativeAddr().String()}}).Token
	credentials, err := enrol.JoinThrough(s.t.Context(), loopback.For(s.t).Dial, token, enrol.NewSecret(), hosts.EnrolRequest{HostRequest: hosts.HostRequest{Host: "web1"}, Hardware: "web1"})
	require.NoError(s.t, err)

	agent := at.connect(credentials.ClientConfig("web1"))
	return func(diskPercent int64) { // callers repeat it
		_, _ = client.Call(s.t.Context(), agent, &hosts.SendHeartbeat, &hosts.Heartbeat{Sample: &hosts.Sample{DiskUsedBytes: diskPercent, DiskBytes: 100}})
	}
}

// drive repeats an action until the newest alert of a rule is in a state.
func (s *alertSite) drive(rule, state string, action func()) {
	s.t.Helper()
	wait.For(s.t, rule+" is "+state, func() bool {
		action()
		all := insist(s, &api.List, &operation.Empty{}).Alerts
		i := slices.IndexFunc(all, func(a api.Alert) bool { return a.Rule == rule })
		return i >= 0 && all[i].State == state
	})
}

func TestAlertOnAnOfflineHost(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startAlertSite(t, func(c *configs.Config) {
			c.Hosts.HeartbeatInterval, c.Hosts.OfflineAfter = 100*time.Millisecond, 300*time.Millisecond
		})
		heartbeat := s.enrolHost(s)
		s.set("a", api.Rule{On: api.HostOffline, Target: "web1", URL: newAlertHook(t, false).URL})

		s.awaitAlert("a", api.Firing, "")
		s.drive("a", api.Resolved, func() { heartbeat(1) })
		require.Equal(t, "Host web1 is offline", s.awaitAlert("a", api.Firing, "").Text)
		insist(s, &hosts.SetMaintenance, &hosts.MaintenanceRequest{HostRequest: hosts.HostRequest{Host: "web1"}, On: true})
		require.Equal(t, "Host web1 is in maintenance mode", s.awaitAlert("a", api.Resolved, "").Text)
	})
}

// applyPipeline creates the pipeline p, and returns a function with which its runtime reports a state.
func (s *alertSite) applyPipeline() func(at *alertSite, state string) {
	spec := pipelines.Spec{Source: pipelines.Source{File: &pipelines.FileSource{Path: "in"}}, Sink: pipelines.Sink{File: &pipelines.FileSink{Path: "out"}}}
	insist(s, &pipelines.Apply, &pipelines.ApplyRequest{Ref: pipelines.Ref{Name: "p"}, Spec: spec})

	poll := &pipelines.PollRequest{Runtime: pipelines.Runtime{Name: "r", Instance: "1", Files: true, Protocol: pipelines.OldestProtocol}}
	var tasks []pipelines.Task
	wait.For(s.t, "the task is assigned", func() bool {
		tasks = insist(s, &pipelines.Poll, poll).Tasks
		return len(tasks) == 1
	})
	return func(at *alertSite, state string) {
		poll.Reports = []pipelines.Report{{Pipeline: "p", Token: tasks[0].Token, Status: pipelines.Status{State: state, Reason: "no table"}}}
		insist(at, &pipelines.Poll, poll)
	}
}

// awaitEvaluation returns when every rule has been evaluated since the call. It uses the rule and the queue "tick".
func (s *alertSite) awaitEvaluation() {
	for range 2 {
		s.publish("tick")
		s.awaitAlert("tick", api.Firing, "")
		s.purge("tick")
		s.awaitAlert("tick", api.Resolved, "")
	}
}

func (s *alertSite) setTick() {
	s.declare("tick")
	s.set("tick", api.Rule{On: api.Backlog, Target: "tick", URL: newAlertHook(s.t, false).URL})
}

func TestAlertOnARestartingPipelineDoesNotFlap(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s, hook := startAlertSite(t, func(c *configs.Config) { c.Pipelines.RecoveredAfter = time.Hour }), newAlertHook(t, false)
		report := s.applyPipeline()
		s.setTick()
		s.set("a", api.Rule{On: api.PipelineFailed, URL: hook.URL})

		for _, state := range []string{pipelines.Failed, pipelines.Starting, pipelines.Running, pipelines.Pending, pipelines.Failed} {
			report(s, state)
			s.awaitEvaluation()
			require.Equal(t, "Pipeline p has failed: no table", s.awaitAlert("a", api.Firing, "").Text)
		}
		insist(s, &pipelines.Stop, &pipelines.Ref{Name: "p"})
		s.awaitAlert("a", api.Resolved, "")
		s.awaitDelivered()
		require.Equal(t, firedAndResolved, hook.accepted())
	})
}

func TestAlertsAcrossALeaderChange(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		key := seal.NewKey().Format()
		c := startCluster(t, evaluateOften, func(c *configs.Config) { c.Secrets.Key, c.Pipelines.RecoveredAfter = key, 0 })

		s, hook := newAlertSite(t, c.Leader()), newAlertHook(t, true)
		s.declare("mail")
		s.declare("queues")
		s.declare("disks")
		s.setTick()
		s.set("backlog", api.Rule{On: api.Backlog, Target: "mail", Topic: "queues"})
		s.set("disk", api.Rule{On: api.Disk, Topic: "disks"})
		s.set("pipeline", api.Rule{On: api.PipelineFailed, URL: hook.URL})

		report, heartbeat := s.applyPipeline(), s.enrolHost(newAlertSite(t, c.Followers()[0]))
		s.drive("disk", api.Firing, func() { heartbeat(95) })
		s.drive("pipeline", api.Firing, func() { report(s, pipelines.Failed) })
		s.publish("mail")
		s.awaitAlert("backlog", api.Firing, "")

		require.NoError(t, s.c.Close())
		c.Leader().Stop()
		hook.down.Store(false)
		s = newAlertSite(t, c.Leader())
		s.awaitEvaluation()
		for _, rule := range []string{"backlog", "disk", "pipeline"} {
			s.awaitAlert(rule, api.Firing, "")
		}

		s.purge("mail")
		s.awaitAlert("backlog", api.Resolved, "")
		s.drive("disk", api.Resolved, func() { heartbeat(50) })
		s.drive("pipeline", api.Resolved, func() { report(s, pipelines.Running) })
		require.Equal(t, firedAndResolved, s.notified("queues"))
		require.Equal(t, firedAndResolved, s.notified("disks"))
		require.Equal(t, firedAndResolved, slices.Compact(hook.accepted()), "a further election may repeat a request")
	})
}

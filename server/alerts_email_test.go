package server_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	mq "nekoq/mq/api"
	pipelines "nekoq/pipelines/api"
	jobs "nekoq/scheduling/api"
	"nekoq/services/alerts/api"
	"nekoq/services/email"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/smtptest"
	"nekoq/services/testkit/virtual"
)

const (
	opsAddress  = "ops@example.com"
	fullAddress = "full@example.com"
	goneAddress = "gone@example.com"
)

// inbox is an SMTP server that defers all email while it is down.
type inbox struct {
	*smtptest.Server
	t    *testing.T
	down atomic.Bool
	full atomic.Bool // the mailbox of fullAddress
	gone atomic.Bool // that of goneAddress
}

func newInbox(t *testing.T) *inbox {
	box := &inbox{t: t}
	box.Server = smtptest.Start(t, smtptest.Options{Reject: func(command string) string {
		switch {
		case box.down.Load():
			return "421 try again later"
		case box.full.Load() && strings.Contains(command, fullAddress):
			return "452 the mailbox is full"
		case box.gone.Load() && strings.Contains(command, goneAddress):
			return "550 no such user"
		}
		return ""
	}})
	return box
}

func (b *inbox) configure(c *configs.Config) {
	c.SMTP.Address, c.SMTP.From, c.SMTP.TLS = b.Address, "nekoq@example.com", email.NoTLS
	c.Alerts.Interval, c.Pipelines.HeartbeatInterval = time.Second, time.Second
}

// expect lets virtual time pass, and requires one new message for each part of a subject.
func (b *inbox) expect(seconds time.Duration, subjects ...string) []smtptest.Message {
	b.t.Helper()
	time.Sleep(seconds * time.Second)
	messages := b.Take()
	require.Len(b.t, messages, len(subjects))
	for i := range messages {
		require.Contains(b.t, messages[i].Subject, subjects[i])
	}
	return messages
}

// expectFor is expect for messages that have only one recipient.
func (b *inbox) expectFor(recipient string, seconds time.Duration, subjects ...string) {
	b.t.Helper()
	for _, m := range b.expect(seconds, subjects...) {
		require.Equal(b.t, []string{recipient}, m.To)
	}
}

// attention returns the notices, once they have been refreshed.
func (s *alertSite) attention() string {
	time.Sleep(15 * time.Second)
	return s.get("/v1/system/attention")
}

func (s *alertSite) silence(d time.Duration, silence api.Silence) {
	silence.Name, silence.For = "quiet", operation.Duration(d)
	insist(s, &api.SetSilence, &silence)
}

// startJob defines the job "dump" with a worker, and returns a function that starts a run.
func (s *alertSite) startJob(mail *jobs.Email) (run func(output, failure string)) {
	insist(s, &jobs.SetJob, &jobs.SetJobRequest{Job: "dump", JobSpec: jobs.JobSpec{
		Email: mail, Target: jobs.Target{Worker: &jobs.WorkerTarget{Queue: "q"}}, Params: map[string]string{"output": "", "failure": ""},
	}})
	worker := client.JobWorker{Queues: []string{"q"}, Do: func(_ context.Context, run *client.JobRun) error {
		_, err := io.WriteString(run, run.Params["output"])
		if failure := run.Params["failure"]; failure != "" {
			return errors.New(failure)
		}
		return err
	}}

	var working sync.WaitGroup
	working.Go(func() { _ = s.c.Jobs().Work(s.t.Context(), worker) })
	s.t.Cleanup(working.Wait)
	return func(output, failure string) {
		insist(s, &jobs.RunJob, &jobs.RunJobRequest{Job: "dump", Params: map[string]string{"output": output, "failure": failure}})
	}
}

func TestAlertSilences(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		box := newInbox(t)
		s := startAlertSite(t, box.configure)
		s.set("full", api.Rule{On: api.Backlog, Email: opsAddress})
		s.silence(10*time.Second, api.Silence{Target: "db-*"})
		for _, queue := range []string{"web", "db-1", "db-2"} {
			s.declare(queue)
			s.publish(queue)
		}
		box.expect(3, "[firing] full: Waiting messages in queue web")
		for _, alert := range insist(s, &api.List, &operation.Empty{}).Alerts {
			require.Equal(t, alert.Target != "web", alert.SilencedBy == "quiet")
		}

		s.purge("db-1")
		box.expect(3)
		box.expect(8, "[firing] full: Waiting messages in queue db-2")
		require.Equal(t, api.SilenceExpired, insist(s, &api.ListSilences, &operation.Empty{}).Silences[0].State)

		s.silence(time.Hour, api.Silence{Rule: "full"})
		s.set("full", api.Rule{On: api.Backlog, Email: opsAddress, Repeat: operation.Duration(10 * time.Second)})
		s.purge("web")
		box.expect(15, "[resolved]")
		insist(s, &api.DeleteSilence, &api.SilenceRef{Name: "quiet"})
		box.expect(3, "[still firing]")

		hour := operation.Duration(time.Hour)
		for _, bad := range []api.Silence{{For: hour}, {Rule: "a"}, {Rule: "a.*", For: hour}, {Job: "a", For: -hour}, {Job: "a", For: 1e4 * hour}} {
			_, err := s.c.Alerts().SetSilence(t.Context(), "bad", bad)
			require.True(t, errs.Has(err, errs.InvalidArgument), "%+v: %v", bad, err)
		}
	})
}

func TestAlertRemindersAndJobEmailAcrossALeaderChange(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		box := newInbox(t)
		c := startCluster(t, evaluateOften, box.configure)
		s := newAlertSite(t, c.Followers()[0])
		s.declare("mail")
		s.set("full", api.Rule{On: api.Backlog, Email: opsAddress, Repeat: operation.Duration(30 * time.Second)})
		s.publish("mail")
		first := box.expect(3, "[firing]")

		run := s.startJob(&jobs.Email{To: opsAddress})
		run("logged on a follower\n", "")
		require.Contains(t, box.expect(3, "[succeeded]")[0].Text, "logged on a follower\n")
		box.down.Store(true)
		run("deferred\n", "")
		box.expect(3)

		c.Leader().Stop()
		box.down.Store(false)
		require.Contains(t, box.expect(16, "[succeeded]")[0].Text, "deferred\n")
		reminder := box.expect(10, "[still firing]")
		require.NotEqual(t, first[0].Header.Get("Message-ID"), reminder[0].Header.Get("Message-ID"))
	})
}

func TestJobEmail(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		box := newInbox(t)
		s := startAlertSite(t, box.configure)
		run := s.startJob(&jobs.Email{To: opsAddress})
		run("", "")
		box.expect(2)

		box.down.Store(true)
		run("größe\n\n42\n", "")
		box.expect(2)
		box.down.Store(false)
		require.Regexp(t, "^größe\n\n42\n\n-- \n", box.expect(5, "[succeeded] Job default/dump")[0].Text)

		run = s.startJob(&jobs.Email{To: opsAddress, On: jobs.EmailOnFailure})
		run("fine\n", "")
		box.expect(2)
		run("", "no space")
		require.Contains(t, box.expect(2, "[failed]")[0].Text, "no space")

		s.silence(time.Hour, api.Silence{Job: "*"})
		run("", "no space")
		box.expect(2)
	})
}

func TestJobAlertsAreSilencedAndRepeated(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		box := newInbox(t)
		s := startAlertSite(t, box.configure)
		run := s.startJob(nil)
		insist(s, &jobs.SetAlarm, &jobs.Alarm{Alarm: "ops", Email: opsAddress, Repeat: operation.Duration(90 * time.Second)})
		s.silence(70*time.Second, api.Silence{Job: "dump"})
		for _, failure := range []string{"first", "", "second"} {
			run("", failure)
			box.expect(22)
		}
		require.Contains(t, box.expect(60, "[failed] ops: job default/dump")[0].Text, "second")
		box.expect(120, "[still failed]")

		s.silence(10*time.Second, api.Silence{Job: "dump"})
		run("", "")
		box.expect(130, "[recovered]")
	})
}

func TestAlertOnAPipelineWithoutARuntime(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		box := newInbox(t)
		s := startAlertSite(t, box.configure)
		s.declare("in")
		spec := pipelines.Spec{Source: pipelines.Source{Queue: "in"}, Sink: pipelines.Sink{File: &pipelines.FileSink{Path: "out"}}}
		insist(s, &pipelines.Apply, &pipelines.ApplyRequest{Ref: pipelines.Ref{Name: "p"}, Spec: spec})
		s.set("stall", api.Rule{On: api.PipelineStalled, For: operation.Duration(time.Second), Email: opsAddress})
		box.expect(5) // It is scaled to zero.
		s.publish("in")
		box.expect(5, "[firing] stall: Pipeline p is stalled")

		poll := &pipelines.PollRequest{Runtime: pipelines.Runtime{Name: "r", Instance: "1", Files: true, Protocol: pipelines.OldestProtocol}}
		insist(s, &pipelines.Poll, poll)
		box.expect(5)
		poll.Reports = []pipelines.Report{{Pipeline: "p", Token: insist(s, &pipelines.Poll, poll).Tasks[0].Token}}
		for _, step := range [][2]string{{pipelines.WaitingForRate, "[resolved]"}, {"waiting for the sink", "stalled: waiting for the sink"}} {
			poll.Reports[0].State, poll.Reports[0].Waiting = pipelines.Running, step[0]
			insist(s, &pipelines.Poll, poll)
			box.expect(4, step[1])
		}
	})
}

func TestAFullMailboxDelaysNobodyElse(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		box := newInbox(t)
		box.full.Store(true)
		c := startCluster(t, evaluateOften, box.configure)
		s := newAlertSite(t, c.Followers()[0])
		const both = fullAddress + ", " + opsAddress

		s.declare("mail")
		s.set("a", api.Rule{On: api.Backlog, Email: both, Repeat: operation.Duration(30 * time.Second)})
		s.publish("mail")
		box.expectFor(opsAddress, 3, "[firing]")
		box.expectFor(opsAddress, 32, "[still firing]")
		s.purge("mail")
		box.expectFor(opsAddress, 3, "[resolved]")
		s.awaitAlert("a", api.Resolved, "the mailbox is full")

		c.Leader().Stop()
		box.expect(20)
		box.full.Store(false)
		box.expectFor(fullAddress, 60, "[firing]", "[still firing]", "[resolved]")
		require.Empty(t, s.awaitAlert("a", api.Resolved, "").DeliveryError)
	})
}

func TestAFullMailboxDelaysNoOtherJobEmail(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		box := newInbox(t)
		box.full.Store(true)
		c := startCluster(t, evaluateOften, box.configure)
		s := newAlertSite(t, c.Followers()[0])
		const both = fullAddress + ", " + opsAddress

		run := s.startJob(&jobs.Email{To: both})
		run("first\n", "")
		box.expectFor(opsAddress, 5, "[succeeded]")
		run("second\n", "no space")
		box.expectFor(opsAddress, 5, "[failed]")

		c.Leader().Stop()
		box.expect(20)
		require.Contains(t, s.attention(), "The job default/dump cannot deliver its notifications")
		box.full.Store(false)
		box.expectFor(fullAddress, 90, "[succeeded]", "[failed]")
		require.NotContains(t, s.attention(), "alert_delivery_failing")

		box.full.Store(true)
		run = s.startJob(nil)
		run("", "") // An alert is sent for the first failure in a row.
		box.expect(2)
		insist(s, &jobs.SetAlarm, &jobs.Alarm{Alarm: "ops", Email: both})
		run("", "third")
		box.expectFor(opsAddress, 10, "[failed] ops")
		box.full.Store(false)
		box.expectFor(fullAddress, 10, "[failed] ops")
	})
}

func TestLostNotificationsNeedAttention(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		box := newInbox(t)
		box.gone.Store(true)
		box.full.Store(true)
		s := startAlertSite(t, box.configure, func(c *configs.Config) { c.Alerts.RetryFor = 10 * time.Second })

		s.declare("mail")
		s.set("rejected", api.Rule{On: api.Backlog, Email: goneAddress + "," + opsAddress})
		s.set("expired", api.Rule{On: api.Backlog, Email: fullAddress + "," + opsAddress})
		s.publish("mail")
		box.expectFor(opsAddress, 20, "[firing]", "[firing]")

		insist(s, &jobs.SetAlarm, &jobs.Alarm{Alarm: "ops", Email: goneAddress})
		run := s.startJob(&jobs.Email{To: goneAddress, On: jobs.EmailAlways})
		run("", "no space")
		notices := s.attention()
		for _, sender := range []string{"Alert rule rejected", "Alert rule expired", "The job alert ops", "The job default/dump"} {
			require.Contains(t, notices, sender+" has lost")
		}

		box.gone.Store(false)
		box.full.Store(false)
		require.NoError(t, s.c.Alerts().TestRule(t.Context(), "rejected"))
		require.NoError(t, s.c.Alerts().TestRule(t.Context(), "expired"))
		run("", "")
		require.NotContains(t, s.attention(), "alert_delivery_failing")
	})
}

func TestAFullMailboxDelaysNoBurstOfJobAlerts(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		box := newInbox(t)
		box.full.Store(true)
		s := startAlertSite(t, box.configure)
		run := s.startJob(nil)
		insist(s, &jobs.SetAlarm, &jobs.Alarm{Alarm: "ops", Email: fullAddress + "," + opsAddress})

		for range 15 { // more alerts than the leader sends at once
			run("", "no space")
			box.expectFor(opsAddress, 1, "[failed]")
			run("", "")
			box.expectFor(opsAddress, 1, "[recovered]")
		}
	})
}

func TestATopicWithoutAQueueNeedsAttention(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startAlertSite(t)
		insist(s, &mq.SetTopic, &mq.SetTopicRequest{Topic: "alerts", TopicSpec: mq.TopicSpec{DedupeWindow: -1}})
		s.set("a", api.Rule{On: api.Backlog, Topic: "alerts"})
		require.ErrorContains(t, s.c.Alerts().TestRule(t.Context(), "a"), "has never had a binding")

		insist(s, &mq.SetQueue, &mq.SetQueueRequest{Queue: "gone"})
		insist(s, &mq.Bind, &mq.Binding{Topic: "alerts", Queue: "gone"})
		insist(s, &mq.DeleteQueue, &mq.DeleteQueueRequest{Queue: "gone"})
		require.NotContains(t, s.attention(), "alert_delivery_failing")

		require.NoError(t, s.c.Alerts().TestRule(t.Context(), "a"))
		require.Contains(t, s.attention(), "no queue is bound to the topic alerts")

		insist(s, &jobs.SetAlarm, &jobs.Alarm{Alarm: "ops", Topic: "alerts"})
		require.Contains(t, s.attention(), "The job alert ops loses its notifications")

		s.declare("alerts")
		require.NotContains(t, s.attention(), "alert_delivery_failing")
	})
}

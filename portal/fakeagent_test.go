package portal_test

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/hosts/api"
	"nekoq/portal/portaltest"
	"nekoq/services/testkit/wait"
)

// markup is text that a host sends. Pages must show it as it is.
const markup = "<b>bold</b>"

// brokenVersion is the value of VERSION with which an app fails to start on a fakeAgent.
const brokenVersion = "broken"

// fakeAgent speaks the protocol of agents and executes nothing. It reports each step of an app as done
// at once, and leaves the results of commands to the test.
type fakeAgent struct {
	t      *testing.T
	client *client.Client
	tasks  chan api.Task
}

// invite creates an enrolment token for hosts with the label role=web.
func invite(t *testing.T, server *portaltest.Node) string {
	t.Helper()
	created, err := server.Client("").Hosts().Invite(t.Context(), client.HostInvite{Uses: 10, Labels: map[string]string{"role": "web"}})
	require.NoError(t, err)
	return created.Token
}

// startAgent enrols a host, or a child cluster, and returns when it is online.
func startAgent(t *testing.T, server *portaltest.Node, token, name string, cluster bool) *fakeAgent {
	t.Helper()
	hash := sha256.Sum256([]byte(name))
	key := api.HostKey{Host: name, Hardware: hex.EncodeToString(hash[:16]), Secret: name}
	facts := api.Facts{
		Hostname: name + markup, OS: "linux", Arch: "amd64", Distribution: "Debian 12", Kernel: "6.1.0",
		CPUs: 4, MemoryBytes: 8 << 30, Address: "192.0.2.1", AgentVersion: "1.0.0",
	}
	_, err := client.Call(t.Context(), server.Client(""), &api.Enrol, &api.EnrolRequest{
		HostRequest: api.HostRequest{Host: name}, Token: token, KeyHash: hash[:], Hardware: key.Hardware, Facts: facts, Cluster: cluster,
	})
	require.NoError(t, err)

	a := &fakeAgent{t: t, client: server.Client(key.Token()), tasks: make(chan api.Task, 16)}
	stream, err := client.Watch(t.Context(), a.client, &api.WatchAssignments, func() *api.Hello { return &api.Hello{Facts: facts} })
	require.NoError(t, err)
	a.sendSample(0.1)

	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { a.serve(t.Context(), stream) })
	return a
}

// serve ignores the errors of reports: the test notices a missing one on the page.
func (a *fakeAgent) serve(ctx context.Context, stream *client.Messages[api.Assignment]) {
	defer stream.Close()
	for sequence := int64(1); ; sequence++ {
		next, err := stream.Next(ctx)
		if err != nil {
			return
		}

		for _, task := range next.Tasks {
			a.tasks <- task
		}
		if next.Apps != nil {
			reports := &api.InstanceReports{Sequence: sequence}
			for _, task := range next.Apps.Apps {
				reports.Instances = append(reports.Instances, reportOf(task))
			}
			_, _ = client.Call(ctx, a.client, &api.ReportInstances, reports)
		}
		if query := next.LogQuery; query != nil {
			reply := &api.LogReply{ID: query.ID, Text: []byte("listening on :8080\nGET /" + markup + " 404\n")}
			reply.Node = query.Node
			_, _ = client.Call(ctx, a.client, &api.ReportLog, reply)
		}
	}
}

func reportOf(task api.AppTask) api.InstanceReport {
	report := api.InstanceReport{AppRef: task.AppRef, Incarnation: task.Incarnation, Step: task.Step}
	if task.Stage != nil {
		report.Staged = task.Stage.Number
	}

	switch {
	case task.Run == nil:
		report.State = api.InstanceStopped
	case task.Run.Env["VERSION"] == brokenVersion:
		report.State, report.StepError = api.InstanceCrashing, "exit status 2: "+markup
	default:
		report.InstanceState = api.InstanceState{State: api.InstanceHealthy, Release: task.Run.Number, PID: 4242, Port: 8080}
		report.StepDone = true
	}
	return report
}

func (a *fakeAgent) sendSample(cpu float64) {
	a.t.Helper()
	_, err := client.Call(a.t.Context(), a.client, &api.SendHeartbeat, &api.Heartbeat{Sample: &api.Sample{
		CPU: cpu, Load: 4 * cpu, MemoryUsedBytes: 2 << 30, MemoryBytes: 8 << 30, DiskUsedBytes: 30 << 30, DiskBytes: 100 << 30,
	}})
	require.NoError(a.t, err)
}

// finish waits for the next command, reports a result for it, and returns it.
func (a *fakeAgent) finish(result api.ResultReport) api.Task {
	a.t.Helper()
	task := wait.Receive(a.t, "a command", a.tasks)

	result.ID, result.Key = task.ID, task.Key
	_, err := client.Call(a.t.Context(), a.client, &api.ReportResult, &result)
	require.NoError(a.t, err)
	return task
}

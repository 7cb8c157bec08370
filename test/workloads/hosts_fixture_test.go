package workloads_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/hosts/api"
	"nekoq/hosts/enrol"
	"nekoq/services/testkit/loopback"
)

// startHosts starts a site for scripted hosts and child clusters.
func startHosts(t *testing.T, changes ...func(*configs.Config)) *site {
	return startSite(t, slices.Insert(changes, 0, neverOffline, func(c *configs.Config) {
		c.Services.MQ, c.Hosts.HeartbeatInterval = false, 200*time.Millisecond
	})...)
}

func (s *site) invite(labels map[string]string) string {
	return succeed(s.t, s.root, &api.CreateInvite, &api.InviteRequest{Labels: labels}).Token
}

// host enrols a scripted host with the label role.
func (s *site) host(name, role string) *scriptedHost {
	return s.join(api.EnrolRequest{HostRequest: api.HostRequest{Host: name}, Hardware: name}, role)
}

// join enrols a scripted host or cluster, and opens its stream.
func (s *site) join(request api.EnrolRequest, role string) *scriptedHost {
	creds, err := enrol.JoinThrough(s.t.Context(), loopback.For(s.t).Dial, s.invite(map[string]string{"role": role}), enrol.NewSecret(), request)
	require.NoError(s.t, err)

	h := &scriptedHost{t: s.t, client: s.connectWith(creds.ClientConfig(request.Hardware))}
	h.stream, err = client.Watch(s.t.Context(), h.client, &api.WatchAssignments, func() *api.Hello { return &api.Hello{} })
	require.NoError(s.t, err)
	_, err = h.stream.Next(s.t.Context())
	require.NoError(s.t, err)
	return h
}

// finish reports the outcome of a task.
func (h *scriptedHost) finish(task api.Task, outcome, stdout string) {
	succeed(h.t, h.client, &api.ReportResult, &api.ResultReport{ID: task.ID, Key: task.Key, Outcome: outcome, Output: api.Output{Stdout: []byte(stdout)}})
}

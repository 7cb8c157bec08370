package hosts_test

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/hosts/api"
	"nekoq/hosts/enrol"
	access "nekoq/services/access/api"
	"nekoq/services/app"
)

// site is a LocalSwitch with a client port on loopback, so that other clusters can attach to it.
type site struct {
	t    *testing.T
	app  *app.App
	root *client.Client
}

func startSite(t *testing.T, changes ...func(*configs.Config)) *site {
	cfg := configs.Default()
	cfg.Node.DataDir, cfg.Services.MQ = "", false
	cfg.HTTP.Listen, cfg.Native.Listen, cfg.Etcd.Listen, cfg.NATS.Listen, cfg.DNS.Listen = "127.0.0.1:0", "127.0.0.1:0", "", "", ""
	cfg.Hosts.HeartbeatInterval = 200 * time.Millisecond
	neverOffline(&cfg)
	for _, change := range changes {
		change(&cfg)
	}

	a, err := app.New(cfg, app.Deps{Log: io.Discard})
	require.NoError(t, err)
	require.NoError(t, a.Start(t.Context()))
	t.Cleanup(func() { require.NoError(t, a.Stop(context.Background())) })

	s := &site{t: t, app: a}
	s.root = s.connect(client.Config{})
	return s
}

func (s *site) connect(cfg client.Config) *client.Client {
	cfg.Endpoints, cfg.Timeout, cfg.DialTimeout = []string{s.app.NativeAddr().String()}, time.Minute, time.Minute
	c, err := client.New(cfg)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (s *site) enableAuthentication() {
	succeed(s.t, s.root, &access.Enable, &access.EnableRequest{Password: "long secret"})
	session := succeed(s.t, s.connect(client.Config{}), &access.LogIn, &access.LogInRequest{User: "root", Password: "long secret"})
	s.root = s.connect(client.Config{Token: session.Token})
}

// grant replaces the rules of a user, and returns a client of that user.
func (s *site) grant(user string, rules ...string) *client.Client {
	succeed(s.t, s.root, &access.SetRole, &access.SetRoleRequest{Role: user, Rules: rules})
	succeed(s.t, s.root, &access.SetUser, &access.SetUserRequest{User: user, Roles: &[]string{user}})
	return s.connect(client.Config{Token: succeed(s.t, s.root, &access.CreateToken, &access.CreateTokenRequest{User: user}).Text})
}

func (s *site) invite(labels map[string]string) string {
	return succeed(s.t, s.root, &api.CreateInvite, &api.InviteRequest{Labels: labels}).Token
}

// host enrols a scripted host with the label role.
func (s *site) host(name, role string) *scriptedHost {
	creds, err := enrol.Join(s.t.Context(), s.invite(map[string]string{"role": role}), api.EnrolRequest{HostRequest: api.HostRequest{Host: name}, Hardware: name})
	require.NoError(s.t, err)

	h := &scriptedHost{t: s.t, client: s.connect(creds.ClientConfig(name))}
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

// poll waits until ready returns true.
func poll(t *testing.T, what string, ready func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !ready(); time.Sleep(10 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline), "timed out waiting until %s", what)
	}
}

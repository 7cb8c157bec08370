package workloads_test

import (
	"bytes"
	"crypto/sha256"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/hosts/api"
	access "nekoq/services/access/api"
	audit "nekoq/services/audit/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	areas "nekoq/warehouse/areas/api"
)

// startSecured starts a site with authentication, and the areas prod and prod-eu below it.
func startSecured(t *testing.T, change func(*configs.Config)) *site {
	s := startSite(t, change)
	s.enableAuthentication()
	succeed(t, s.root, &areas.Create, &areas.CreateRequest{Name: "prod"})
	succeed(t, s.root, &areas.Create, &areas.CreateRequest{Name: "prod-eu", Parent: "prod"})
	return s
}

// scriptedHost is an agent that does what its test says.
type scriptedHost struct {
	t      testing.TB
	key    api.HostKey
	client *client.Client
	stream *client.Messages[api.Assignment]
}

func (s *site) enrol(name, area string) *scriptedHost {
	h := &scriptedHost{t: s.t, key: api.HostKey{Host: name, Hardware: "hardware", Secret: "secret of " + name}}
	invite := succeed(s.t, s.root, &api.CreateInvite, &api.InviteRequest{Area: area, Labels: map[string]string{"role": "web"}, Addresses: []string{"127.0.0.1:1"}})
	hash := sha256.Sum256([]byte(h.key.Secret))
	succeed(s.t, s.connect(""), &api.Enrol, &api.EnrolRequest{HostRequest: api.HostRequest{Host: name}, Token: invite.Token, KeyHash: hash[:], Hardware: h.key.Hardware})

	var err error
	h.client = s.connect(h.key.Token())
	h.stream, err = client.Watch(s.t.Context(), h.client, &api.WatchAssignments, func() *api.Hello { return &api.Hello{} })
	require.NoError(s.t, err)
	first, err := h.stream.Next(s.t.Context())
	require.NoError(s.t, err)
	require.Equal(s.t, area, first.Settings.Area)
	return h
}

func (h *scriptedHost) nextTask() api.Task {
	for {
		next, err := h.stream.Next(wait.Context(h.t))
		require.NoError(h.t, err)
		if len(next.Tasks) > 0 {
			return next.Tasks[0]
		}
	}
}

func (h *scriptedHost) reply(out api.Output) {
	task := h.nextTask()
	succeed(h.t, h.client, &api.ReportResult, &api.ResultReport{ID: task.ID, Key: task.Key, Outcome: api.OK, Output: out})
}

// neverOffline is for scripted hosts, which send no heartbeats.
func neverOffline(c *configs.Config) { c.Hosts.OfflineAfter = time.Hour }

func reloadOn(sel api.Selector) *api.DispatchRequest {
	return &api.DispatchRequest{Selector: sel, Message: api.Message{Command: "reload", Args: []string{"nginx"}}, Pacing: api.Pacing{Timeout: operation.Duration(time.Hour)}}
}

func TestCommandNeedsPermissionOnEveryHost(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSecured(t, neverOffline)
		eu, other := s.enrol("eu1", "prod-eu"), s.enrol("other1", "default")
		all, inProd := reloadOn(api.Selector{All: true}), reloadOn(api.Selector{All: true, Area: "prod"})

		fail(t, errs.Forbidden, s.user("operator", "system:operator"), &api.Dispatch, all)
		fail(t, errs.Forbidden, s.grant("hosts-only", "allow write host"), &api.Dispatch, all)
		deployer := s.grant("deployer", "allow write command/reload", "allow write host/prod/*")
		fail(t, errs.Forbidden, deployer, &api.Dispatch, all)
		require.Empty(t, succeed(t, s.root, &api.ListCommands, &api.ListCommandsRequest{}).Commands)

		// A rule on an area covers those below it, and an operator can be granted it.
		require.Equal(t, 1, succeed(t, s.user("both", "deployer", "system:operator"), &api.Dispatch, inProd).Total)
		eu.reply(api.Output{})

		// Results are visible host by host.
		id := api.CommandRequest{Command: succeed(t, s.root, &api.Dispatch, all).ID}
		eu.reply(api.Output{Stdout: []byte("eu")})
		other.reply(api.Output{Stdout: []byte("other")})
		visible := succeed(t, deployer, &api.ListResults, &api.ListResultsRequest{CommandRequest: id})
		require.True(t, visible.Filtered)
		require.Len(t, visible.Results, 1)
		require.Equal(t, "eu", visible.Results[0].Stdout)
		fail(t, errs.Forbidden, deployer, &api.GetOutput, &api.OutputRequest{CommandRequest: id, HostRequest: api.HostRequest{Host: "other1"}})
		fail(t, errs.Forbidden, deployer, &api.CancelCommand, &id)

		outsider := s.grant("outsider", "allow read host", "allow * command/other")
		invite := succeed(t, s.root, &api.CreateInvite, &api.InviteRequest{Addresses: []string{"127.0.0.1:1"}})
		fail(t, errs.Forbidden, outsider, &api.GetCommand, &id)
		fail(t, errs.Forbidden, outsider, &api.RetryCommand, &id)
		fail(t, errs.Forbidden, outsider, &api.ListResults, &api.ListResultsRequest{CommandRequest: id})
		fail(t, errs.Forbidden, outsider, &api.SetMaintenance, &api.MaintenanceRequest{HostRequest: api.HostRequest{Host: "eu1"}, On: true})
		fail(t, errs.Forbidden, outsider, &api.DeleteInvite, &api.DeleteInviteRequest{Invite: invite.ID})
		require.Empty(t, succeed(t, outsider, &api.ListInvites, &operation.Empty{}).Invites)
		require.Empty(t, succeed(t, outsider, &api.ListCommands, &api.ListCommandsRequest{}).Commands)

		// The audit log has the caller, the arguments and the hosts.
		var records []string
		for _, l := range succeed(t, s.root, &audit.List, &audit.ListRequest{}).Lines {
			if l.Action == "run" {
				records = append(records, l.Who+" "+l.Name+" "+l.Detail)
			}
		}
		require.Regexp(t, `both reload command \d+: arguments \["nginx"\]`, records)
		require.Regexp(t, `both prod-eu/eu1 command \d+ \(reload\)`, records)
	})
}

func TestHostKeyAllowsNothingElse(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSecured(t, neverOffline)
		h, neighbour := s.enrol("web1", "prod"), s.enrol("web2", "prod")
		s.grant("host:web1", "allow * *") // a user of the same name lends it nothing

		_, err := h.client.KV().Get(t.Context(), "key")
		require.Equal(t, errs.Forbidden, errs.CodeOf(err))
		fail(t, errs.Forbidden, h.client, &api.Dispatch, reloadOn(api.Selector{All: true}))
		fail(t, errs.Forbidden, h.client, &api.GetHost, &api.HostRequest{Host: "web2"})
		fail(t, errs.Forbidden, h.client, &api.UpdateHost, &api.UpdateHostRequest{HostRequest: api.HostRequest{Host: "web1"}, Labels: map[string]string{"role": "db"}})
		fail(t, errs.Forbidden, h.client, &access.GetAccessToken, &access.AccessTokenRequest{})
		fail(t, errs.Forbidden, s.root, &api.SendHeartbeat, &api.Heartbeat{})

		// It cannot report for another host.
		id := succeed(t, s.root, &api.Dispatch, reloadOn(api.Selector{Hosts: []string{"web2"}})).ID
		task := neighbour.nextTask()
		succeed(t, h.client, &api.ReportResult, &api.ResultReport{ID: id, Key: task.Key, Outcome: api.OK})
		require.Empty(t, succeed(t, s.root, &api.GetCommand, &api.CommandRequest{Command: id}).Outcomes)

		clone := h.key
		clone.Hardware = "other"
		require.ErrorContains(t, fail(t, errs.Unauthenticated, s.connect(clone.Token()), &api.SendHeartbeat, &api.Heartbeat{}), "cloned")

		succeed(t, s.root, &api.RemoveHost, &api.HostRequest{Host: "web1"})
		require.ErrorContains(t, fail(t, errs.Unauthenticated, h.client, &api.SendHeartbeat, &api.Heartbeat{}), "revoked")
	})
}

func TestLongOutputIsKeptUpToALimit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSecured(t, func(c *configs.Config) {
			neverOffline(c)
			c.Hosts.OutputBytes = 4 << 20
		})
		h := s.enrol("web1", "prod")
		out := api.Output{Stdout: bytes.Repeat([]byte{0xff, 'o'}, api.MaxOutputBytes/2), Stderr: bytes.Repeat([]byte("e"), api.MaxOutputBytes), Truncated: true}

		var requests []*api.OutputRequest
		for range 2 {
			id := api.CommandRequest{Command: succeed(t, s.root, &api.Dispatch, reloadOn(api.Selector{All: true})).ID}
			requests = append(requests, &api.OutputRequest{CommandRequest: id, HostRequest: api.HostRequest{Host: "web1"}})
			h.reply(out)
		}
		require.Equal(t, &out, succeed(t, s.root, &api.GetOutput, requests[1]))
		require.ErrorContains(t, fail(t, errs.NotFound, s.root, &api.GetOutput, requests[0]), "hosts.output_bytes")

		result := succeed(t, s.root, &api.ListResults, &api.ListResultsRequest{CommandRequest: requests[0].CommandRequest}).Results[0]
		require.True(t, result.More)
		require.Len(t, result.Stderr, api.MaxTailBytes)
	})
}

func TestKeyDeduplicatesTheSameMessageOnly(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSecured(t, neverOffline)
		s.enrol("web1", "prod")
		r := reloadOn(api.Selector{All: true})
		r.Key = "key"
		require.Equal(t, succeed(t, s.root, &api.Dispatch, r).ID, succeed(t, s.root, &api.Dispatch, r).ID)

		r.Args = []string{"haproxy"}
		fail(t, errs.IdempotencyKeyReused, s.root, &api.Dispatch, r)
	})
}

func TestInvalidCommandsAreRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSecured(t, neverOffline)
		s.enrol("web1", "prod")
		one := 1
		for want, change := range map[string]func(*api.DispatchRequest){
			"no hosts are selected":   func(r *api.DispatchRequest) { r.All = false },
			"either all":              func(r *api.DispatchRequest) { r.Hosts = []string{"web1"} },
			`"web9" not found`:        func(r *api.DispatchRequest) { r.Selector = api.Selector{Hosts: []string{"web1", "web9"}} },
			"no host matches role=db": func(r *api.DispatchRequest) { r.Selector = api.Selector{Labels: map[string]string{"role": "db"}} },
			`area "nowhere"`:          func(r *api.DispatchRequest) { r.Area = "nowhere" },
			"lowercase":               func(r *api.DispatchRequest) { r.Command = "../reload" },
			"NUL":                     func(r *api.DispatchRequest) { r.Args = []string{"a\x00"} },
			"no input":                func(r *api.DispatchRequest) { r.Input = []byte("x") },
			"1s to 24h":               func(r *api.DispatchRequest) { r.Timeout = 1 },
			"percentage":              func(r *api.DispatchRequest) { r.Batch = "101%" },
			"together with batch":     func(r *api.DispatchRequest) { r.MaxFailed = &one },
		} {
			r := reloadOn(api.Selector{All: true})
			change(r)
			_, err := client.Call(t.Context(), s.root, &api.Dispatch, r)
			require.ErrorContains(t, err, want)
		}
	})
}

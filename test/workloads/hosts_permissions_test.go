package workloads_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/hosts/api"
	"nekoq/naming"
	discovery "nekoq/naming/api"
	"nekoq/server"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/owner"
	system "nekoq/services/peer/api"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func serviceApp(name string) *api.ApplyAppRequest {
	return &api.ApplyAppRequest{AppRef: api.AppRef{Name: name}, AppSpec: api.AppSpec{Command: []string{"/bin/app"}, Service: &api.ServiceSpec{}}}
}

func instanceOf(service, id string) *discovery.RegisterRequest {
	return &discovery.RegisterRequest{Instances: []discovery.Registration{{Service: service, InstanceSpec: discovery.InstanceSpec{ID: id, Port: 80}}}}
}

func (s *site) instanceIDs(service string) (ids []string) {
	for _, x := range call(s, &discovery.Query, &discovery.QueryRequest{Service: service}).Instances {
		ids = append(ids, x.ID)
	}
	return ids
}

func (s *site) awaitInstanceIDs(service string, ids ...string) {
	s.t.Helper()
	wait.For(s.t, "the instances of "+service, func() bool { return slices.Equal(ids, s.instanceIDs(service)) })
}

// list registers an app as an agent does.
func (h *scriptedHost) list(service string) {
	_, err := h.client.Naming().Register(h.t.Context(), instanceOf(service, h.key.Host).Instances[0])
	require.NoError(h.t, err)
}

// awaitApp reads the host's stream until its first app matches.
func (h *scriptedHost) awaitApp(matches func(api.AppTask) bool) {
	for {
		next, err := h.stream.Next(wait.Context(h.t))
		require.NoError(h.t, err)
		if next.Apps != nil && len(next.Apps.Apps) > 0 && matches(next.Apps.Apps[0]) {
			return
		}
	}
}

func TestHostKeyReachesOnlyItsOwnInstances(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSecured(t, neverOffline)
		h, neighbour := s.enrol("web1", "prod"), s.enrol("web2", "prod")
		call(s, &api.ApplyApp, serviceApp("shop"))
		theirs := succeed(t, neighbour.client, &discovery.Register, instanceOf("shop", "web2")).Instances[0].Client
		call(s, &discovery.Register, instanceOf("shop", "web1"))

		for _, id := range []string{"web1", "web2", "web7"} {
			fail(t, errs.Forbidden, h.client, &discovery.Register, instanceOf("shop", id))
			fail(t, errs.Forbidden, h.client, &discovery.Deregister, &discovery.DeregisterRequest{Service: "SHOP", ID: id})
			fail(t, errs.Forbidden, h.client, &discovery.Report, &discovery.ReportRequest{Service: "shop", ID: id, Status: discovery.Critical})
		}
		for _, id := range []string{theirs, "default/shop/web1"} {
			fail(t, errs.RegisterAgain, h.client, &discovery.Heartbeat, &discovery.HeartbeatRequest{Client: id})
			require.Zero(t, succeed(t, h.client, &discovery.DeregisterClient, &discovery.DeregisterClientRequest{Client: id}).Instances)
		}
		require.Equal(t, []string{"web1", "web2"}, s.instanceIDs("shop"))

		for option, set := range map[string]func(*discovery.RegisterRequest){
			"persistent": func(r *discovery.RegisterRequest) { r.Instances[0].Persistent = true },
			"forever":    func(r *discovery.RegisterRequest) { r.Forever = true },
			"weight":     func(r *discovery.RegisterRequest) { r.Instances[0].Weight = new(100.0) },
			"checks":     func(r *discovery.RegisterRequest) { r.Instances[0].Checks = []discovery.Check{{Type: "ttl"}} },
		} {
			r := instanceOf("shop", "web2")
			set(r)
			failWith(t, errs.Forbidden, option, neighbour.client, &discovery.Register, r)
		}
	})
}

func TestInstancesEndWithTheirHost(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSecured(t, neverOffline)
		call(s, &api.ApplyApp, serviceApp("shop"))
		s.enrol("web1", "prod").list("shop")
		s.enrol("web10", "prod").list("shop")

		// Earlier versions stored persistent instances with the host as their actor.
		s.user("host:user")
		for _, name := range []string{"host:web1", "host:web10", "host:user"} {
			r := instanceOf("shop", "by "+name)
			r.Instances[0].Persistent = true
			_, err := server.Find[*naming.Service](s.node.App).Register(auth.NewContext(t.Context(), auth.Principal{Name: name, Door: "native"}), r)
			require.NoError(t, err)
		}

		call(s, &api.RemoveHost, &api.HostRequest{Host: "web1"})
		time.Sleep(time.Second) // far less than an instance lasts without heartbeats
		require.Equal(t, []string{"by host:user", "by host:web10", "web10"}, s.instanceIDs("shop"))
	})
}

func TestAppFollowsThePermissionsOfItsOwner(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSecured(t, neverOffline)
		failWith(t, errs.Forbidden, "`allow write telemetry/billing` and `allow write service/default/billing`",
			s.grant("team", "allow write app"), &api.ApplyApp, serviceApp("billing"))

		grant := func(more ...string) *client.Client {
			return s.grant("team", append(more, "allow write app", "allow write service", "allow write telemetry")...)
		}
		succeed(t, grant(), &api.ApplyApp, serviceApp("billing"))
		succeed(t, grant(), &api.ApplyApp, serviceApp("shop"))
		wait.For(t, "the release", func() bool { return call(s, &api.GetApp, &api.AppRef{Name: "billing"}).Current == 1 })
		h := s.enrol("web1", "prod")
		h.list("billing")
		h.list("shop")

		grant("deny * service/default/billing")
		s.awaitInstanceIDs("billing")
		wait.For(t, "the notice", func() bool {
			return slices.ContainsFunc(call(s, &system.GetAttention, &system.NodeRequest{}).Notices, func(n system.Notice) bool { return n.Code == owner.Code })
		})
		late := s.enrol("web2", "prod")

		// The forbidden app does not keep the agent from registering its other apps again.
		call(s, &discovery.Deregister, &discovery.DeregisterRequest{Service: "shop", ID: "web1"})
		s.awaitInstanceIDs("shop", "web1")
		require.Empty(t, s.instanceIDs("billing"))

		grant()
		s.awaitInstanceIDs("billing", "web1")
		late.awaitApp(func(task api.AppTask) bool { return task.Run.Error == "" })
	})
}

func TestCommandEndsWithThePermissionOfItsOwner(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSecured(t, neverOffline)
		first := s.enrol("web1", "prod")
		s.enrol("web2", "prod")
		r := reloadOn(api.Selector{All: true})
		r.Batch = "1"
		id := succeed(t, s.grant("ops", "allow write command", "allow write host"), &api.Dispatch, r).ID
		task := first.nextTask()

		s.grant("ops", "allow write host")
		wait.For(t, "the cancellation", func() bool {
			return call(s, &api.GetCommand, &api.CommandRequest{Command: id}).Outcomes[api.Skipped] == 1
		})
		first.finish(task, api.OK, "")
		require.Contains(t, s.results(id)["web2"].Error, "ops may no longer run it")
	})
}

func TestHostGetsNoCommandThatItsOwnerMayNoLongerRun(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSecured(t, neverOffline)
		h := s.enrol("web1", "prod")
		h.stream.Close()
		succeed(t, s.grant("ops", "allow write command", "allow write host"), &api.Dispatch, reloadOn(api.Selector{All: true}))
		s.grant("ops", "allow write command")
		permitted := s.dispatch(reloadOn(api.Selector{All: true}))

		var err error
		h.stream, err = client.Watch(t.Context(), h.client, &api.WatchAssignments, func() *api.Hello { return &api.Hello{} })
		require.NoError(t, err)
		require.Equal(t, permitted, h.nextTask().ID)
	})
}

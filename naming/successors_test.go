package naming

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
)

// process registers the instance web/a as an SDK does, over a connection of its own.
type process struct {
	t      *testing.T
	s      *Service
	client string
	spec   api.InstanceSpec
	token  string
}

func newProcess(t *testing.T, s *Service, client string) *process {
	spec := api.InstanceSpec{ID: "a", Addresses: []string{"127.0.0.1"}, Port: 80, Version: client, Checks: []api.Check{{Type: "ttl"}}}
	return &process{t: t, s: s, client: client, spec: spec}
}

func (p *process) ctx() context.Context {
	return auth.NewContext(p.t.Context(), auth.Principal{Name: auth.Anonymous, Door: nativeDoor, Addr: p.client + ":1"})
}

func (p *process) register(tokens ...string) *process {
	time.Sleep(10 * time.Millisecond)
	instances := []api.Registration{{Service: "web", InstanceSpec: p.spec}}
	resp, err := p.s.Register(p.ctx(), &api.RegisterRequest{Client: p.client, Instances: instances, Tokens: tokens})
	require.NoError(p.t, err)
	p.token = resp.Instances[0].Token
	return p
}

// heartbeat registers again if it is asked to, and returns the code of the response.
func (p *process) heartbeat() errs.Code {
	_, err := p.s.Heartbeat(p.ctx(), &api.HeartbeatRequest{Client: p.client, Tokens: []string{p.token}})
	if errs.Has(err, errs.RegisterAgain) {
		p.register(p.token)
	}
	return errs.CodeOf(err)
}

func (p *process) deregister(client string) int {
	resp, err := p.s.Deregister(p.ctx(), &api.DeregisterRequest{Service: "web", ID: "a", Client: client})
	require.NoError(p.t, err)
	return resp.Instances
}

func listedVersion(s *Service) string {
	instance, _ := s.catalog.findInstance(rootArea, "web", "a")
	return instance.Version
}

func TestAReplacedProcessCannotChangeItsSuccessor(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startService(t)
		old := newProcess(t, s, "old").register()
		successor := newProcess(t, s, "new").register()

		require.Equal(t, errs.Conflict, old.heartbeat())
		for _, client := range []string{"old", ""} { // older SDKs name no client
			require.Zero(t, old.deregister(client))
			_, err := s.Report(old.ctx(), &api.ReportRequest{Service: "web", ID: "a", Status: api.Critical, Client: client})
			require.Equal(t, errs.Conflict, errs.CodeOf(err))
		}
		require.Equal(t, "new", listedVersion(s))

		require.Equal(t, 1, newProcess(t, s, "operator").deregister(""))
		require.Equal(t, errs.RegisterAgain, successor.heartbeat())
		require.Equal(t, 1, successor.deregister("new"))

		require.Equal(t, errs.RegisterAgain, old.heartbeat(), "the instance is free")
		require.Equal(t, "old", listedVersion(s))
	})
}

func TestAnInstanceStaysWithTheLastOfThreeProcesses(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startService(t)
		first := newProcess(t, s, "first").register()
		newProcess(t, s, "second").register()
		newProcess(t, s, "third").register()

		require.Equal(t, errs.Conflict, first.heartbeat())
		require.Equal(t, "third", listedVersion(s))

		first.register()
		require.Equal(t, "first", listedVersion(s), "a deliberate registration takes it over")
	})
}

func TestAProcessThatHadExpiredDoesNotReplaceItsSuccessor(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startService(t)
		old := newProcess(t, s, "old")
		old.spec.Checks = nil // with a ttl check, it would not expire
		old.register()
		time.Sleep(time.Minute)
		require.Empty(t, listedVersion(s))
		newProcess(t, s, "new").register()

		require.Equal(t, errs.RegisterAgain, old.heartbeat())
		require.Equal(t, errs.Conflict, old.heartbeat())
		require.Equal(t, "new", listedVersion(s))
	})
}

func TestTheSuccessorKeepsItsInstanceAfterARestart(t *testing.T) {
	for name, order := range map[string][]int{"old first": {0, 1}, "new first": {1, 0}} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				before, after := startService(t), startService(t)
				processes := []*process{newProcess(t, before, "old").register(), newProcess(t, before, "new").register()}

				for _, i := range order {
					processes[i].s = after
					require.Equal(t, errs.RegisterAgain, processes[i].heartbeat())
				}
				require.Equal(t, "new", listedVersion(after))
				require.Equal(t, errs.Conflict, processes[0].heartbeat())
			})
		})
	}
}

func TestTokensProtectTheSuccessorOnANodeThatSawNoHeartbeat(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		old := newProcess(t, startService(t), "old").register()
		old.s = startService(t)
		newProcess(t, old.s, "new").register()

		old.register(old.token)
		require.Equal(t, "new", listedVersion(old.s))
		require.Equal(t, errs.Conflict, old.heartbeat())
	})
}

func TestTheSuccessorWinsAfterBothHaveExpired(t *testing.T) {
	for name, order := range map[string][]int{"old first": {0, 1}, "new first": {1, 0}} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				s := startService(t)
				processes := []*process{newProcess(t, s, "old"), newProcess(t, s, "new")}
				for _, p := range processes {
					p.spec.Checks = nil // with a ttl check, it would not expire
					p.register()
				}
				time.Sleep(time.Minute)
				require.Empty(t, listedVersion(s))

				// The second node stands for a restart, after which the tokens must still have their order.
				for _, node := range []*Service{s, startService(t)} {
					for _, i := range order {
						processes[i].s = node
						processes[i].heartbeat()
						require.NotEmpty(t, listedVersion(node))
					}
					require.Equal(t, errs.Conflict, processes[0].heartbeat())
					require.Equal(t, "new", listedVersion(node))
				}
			})
		})
	}
}

func TestAPersistentInstancePassesToItsLastClient(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startService(t)
		upgrade := state.SetClusterVersion(state.MaxClusterVersion)
		_, err := replica.Submit(t.Context(), s.deps.Replica, upgrade.Kind, upgrade.Payload)
		require.NoError(t, err)

		old, successor := newProcess(t, s, "old"), newProcess(t, s, "new")
		old.spec.Persistent, old.spec.Checks = true, nil
		successor.spec = old.spec
		require.Equal(t, old.register().token, successor.register().token, "the contents have not changed")

		require.Zero(t, old.deregister("old"))
		require.Equal(t, 1, successor.deregister("new"))

		successor.register()
		require.Equal(t, 1, newProcess(t, s, "operator").deregister(""))
	})
}

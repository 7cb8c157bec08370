package table

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/services/state"
	"nekoq/services/testkit/replay"
)

var seeds = flag.Uint64("seeds", 100, "number of seeds of the command model")

// commandModel runs one command on hosts that act after any delay. It checks what they begin against
// its own record of what has happened.
type commandModel struct {
	*fleet
	rand      *rand.Rand
	id        uint64
	spec      Spec
	expires   int64
	cancelled bool
	machines  []*modelHost
}

type modelHost struct {
	ref                           HostRef
	offline, maintenance, removed bool
	state                         string // of its result, as last seen
	missed                        bool   // it was waited for, and returned too late
	sent                          int64  // when the command was last sent to it
	outcome                       string // to report; set once it has begun or refused the command
	runsUntil                     int64
}

func TestCommandModel(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := newCommandModel(t, rand.New(rand.NewPCG(seed, 0)))
			for range 120 {
				m.observe()
				m.step(m.machines[m.rand.IntN(len(m.machines))])
			}

			for open := m.open(); len(open) > 0; open = m.open() {
				m.expire(open[0].Host)
			}
			for _, outcome := range m.states(m.id) {
				require.True(t, api.IsFinal(outcome), "every host gets an outcome")
			}
			if seed == 0 {
				replay.Check(t, registerWithEveryArea, m.log)
			}
		})
	}
}

func newCommandModel(t *testing.T, r *rand.Rand) *commandModel {
	m := &commandModel{fleet: newFleet(t, "a", "b", "c", "d", "e", "f"), rand: r}
	require.Nil(t, m.applyCommand(state.SetClusterVersion(clusterversion.AgentProtocol)).Err)
	for _, ref := range m.hosts() {
		h := &modelHost{ref: ref, offline: r.IntN(3) == 0}
		m.must(KindPresence, &Presence{Host: ref.Name, Online: !h.offline})
		m.machines = append(m.machines, h)
	}

	m.spec = Spec{BatchSize: 1 + r.IntN(3), MaxFailed: r.IntN(5) - 1, Expire: int64(r.IntN(4)) * int64(time.Minute)}
	m.id = m.dispatch(m.spec)
	m.expires = m.now + m.spec.Expire
	return m
}

// observe notes what the cluster has sent, which an agent without confirmation would begin.
func (m *commandModel) observe() {
	running := 0
	for i, next := range m.states(m.id) {
		h := m.machines[i]
		require.False(m.t, h.state != "" && api.IsFinal(h.state) && next != h.state, "an outcome never changes")
		if next == api.Running && h.state != next {
			require.False(m.t, m.cancelled || h.missed, "nothing is sent after a cancellation or the expiry")
			h.sent = m.now
		}
		h.state = next
		if next == api.Running {
			running++
		}
	}
	require.LessOrEqual(m.t, running, m.spec.BatchSize)
}

func (m *commandModel) step(h *modelHost) {
	switch n := m.rand.IntN(100); {
	case n < 10:
		m.now += m.rand.Int64N(int64(time.Minute))
	case n < 25: // the leader may be late, as after an election
		for _, d := range m.open() {
			if d.Host == h.ref.Name && d.At <= m.now {
				m.must(KindExpire, &d)
			}
		}
	case n < 26:
		m.cancelled = true
		m.must(KindCancel, &Cancel{ID: m.id})
	case h.removed:
	case n < 27:
		h.removed, h.runsUntil = true, 0
		m.must(KindHostRemove, &h.ref)
		m.must(KindEnrol, &Enrolment{Invite: "i", SecretHash: "s", Name: h.ref.Name, KeyHash: "new"})
		m.must(KindPresence, &Presence{Host: h.ref.Name, Online: true})
	case n < 30:
		h.maintenance = !h.maintenance
		m.must(KindMaintenance, &Maintenance{Host: h.ref, On: h.maintenance})
	case n < 50:
		h.offline = !h.offline
		h.missed = h.missed || (h.state == api.Waiting && m.now > m.expires)
		m.must(KindPresence, &Presence{Host: h.ref.Name, Online: !h.offline})
	case h.offline:
	case h.outcome != "":
		h.runsUntil = 0
		m.report(m.id, h.ref.Name, h.outcome)
		require.True(m.t, api.IsFinal(m.states(m.id)[h.ref.Name[0]-'a']), "no report is dropped")
	case h.sent != 0:
		m.begin(h)
	}
}

func (m *commandModel) begin(h *modelHost) {
	permit := m.ask(h.ref.Name)
	if permit.Refusal != "" {
		h.outcome = api.Refused
	}
	if permit.Refusal != "" || permit.Wait {
		return
	}
	h.outcome, h.runsUntil = []string{api.OK, api.OK, api.Failed}[m.rand.IntN(3)], m.now+int64(permit.TimeLeft)

	running, failed := 0, 0
	for _, other := range m.machines {
		if other.runsUntil > m.now {
			running++
		}
		if api.IsFinal(other.state) && other.state != api.OK {
			failed++
		}
	}
	require.LessOrEqual(m.t, running, m.spec.BatchSize, "no more hosts run than the batch allows")
	require.True(m.t, m.spec.MaxFailed < 0 || failed <= m.spec.MaxFailed, "nothing begins after the limit of failures")
	require.LessOrEqual(m.t, max(m.now, h.runsUntil), h.sent+int64(time.Minute), "nothing begins or runs after the deadline")
	require.False(m.t, m.cancelled || h.maintenance, "nothing begins after a cancellation or in maintenance")
}

func (m *commandModel) ask(name string) api.Permit {
	view := m.machine.View()
	defer view.Release()

	c, err := GetCommand(view, m.id)
	require.NoError(m.t, err)
	spec, err := GetSpec(view, m.id)
	require.NoError(m.t, err)
	res, err := GetResult(view, m.id, name)
	require.NoError(m.t, err)
	host, err := GetHost(view, name)
	require.NoError(m.t, err)
	return DecideBegin(c, spec, res, host, m.now)
}

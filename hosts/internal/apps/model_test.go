package apps

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
	"nekoq/services/errs"
)

var seeds = flag.Uint64("seeds", 30, "number of seeds of the rollout model")

// model drives the service with random users, leaders and hosts. The checks in model_check_test.go use
// only what users and agents see, and the model's own records.
type model struct {
	*fixture
	rand     *rand.Rand
	machines []*machine
	joined   int
	calm     bool // nothing fails any more
	trace    []string

	status   *api.App
	releases map[uint64]*modelRelease
	good     []uint64 // the completed releases that were not rolled back, oldest first
}

type modelRelease struct {
	api.AppSpec
	completed, promoted, migrated bool
	given, migrations             int
}

// machine is a host whose agent takes one small step at a time.
type machine struct {
	*agent
	offline, maintenance bool
	inbox                []api.AppTask // sent, and not read yet

	task      api.AppTask
	state     api.InstanceReport
	begun     bool
	completed uint64
	hook      *api.HookReport

	// What the cluster wants and knows.
	wanted     api.AppTask
	wantedAt   time.Time
	reported   api.InstanceReport
	catchingUp bool
	kept       uint64 // the release that it had before it began to catch up
}

func TestRolloutModel(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &model{fixture: newFixture(t), rand: rand.New(rand.NewPCG(seed, 0)), releases: map[uint64]*modelRelease{}}
			defer func() {
				if t.Failed() {
					t.Log(strings.Join(m.trace, "\n"))
				}
			}()
			for range 5 {
				m.join()
			}
			m.release()

			for range 1200 {
				m.step()
			}
			m.recover()
		})
	}
}

func (m *model) logf(format string, args ...any) {
	m.trace = append(m.trace, fmt.Sprintf(format, args...))
}

func (m *model) unlucky(oneIn int) bool { return !m.calm && m.rand.IntN(oneIn) == 0 }

func (m *model) step() {
	switch h, n := m.machines[m.rand.IntN(len(m.machines))], m.rand.IntN(100); {
	case n < 72:
		m.act(h)
	case n < 90:
		m.round()
	case n < 96:
		m.disturb(h)
		m.observe()
	default:
		m.use()
	}
}

func (m *model) join() {
	m.joined++
	m.machines = append(m.machines, &machine{agent: m.enrol(fmt.Sprint("h", m.joined), "prod", "web")})
}

func (m *model) disturb(h *machine) {
	switch n := m.rand.IntN(20); {
	case n < 5:
		h.offline = true
		h.setOnline(false)
	case n < 7:
		h.silent = true
	case n < 10 && h.state.StepDone:
		h.state.State = api.InstanceUnhealthy
	case n < 11:
		h.maintenance = true
		h.setMaintenance(true)
	case n < 12:
		m.logf("%s is replaced", h.name)
		m.propose(table.KindHostRemove, new(h.host().Ref()))
		m.machines = slices.DeleteFunc(m.machines, func(other *machine) bool { return other == h })
		m.join()
	case n < 13:
		m.leader = m.newController()
	case n < 16:
		m.logf("time passes")
		m.clock.Advance(time.Duration(m.rand.IntN(8)) * time.Minute)
	default:
		m.heal()
	}
	m.logf("%s: silent %t, offline %t, maintenance %t", h.name, h.silent, h.offline, h.maintenance)
}

func (m *model) heal() {
	m.logf("all hosts return")
	for _, h := range m.machines {
		h.offline, h.maintenance = false, false
		h.setOnline(true)
		h.setMaintenance(false)
		if h.state.State == api.InstanceUnhealthy {
			h.state.State = api.InstanceHealthy
		}
	}
}

// use does what a user might. Most users wait for a rollout to end.
func (m *model) use() {
	switch n := m.rand.IntN(12); {
	case m.status.State == api.AppAwaitingPromotion && n > 1:
		m.promote()
	case m.status.Rollout != nil && !m.unlucky(6):
	case n < 5 && len(m.releases) < api.KeptReleases:
		m.release()
	case n < 8:
		m.rollBack()
	case n < 9:
		m.logf("restart")
		m.accepted(m.Restart(m.t.Context(), new(shop)))
	case m.unlucky(8):
		m.logf("stop")
		m.accepted(m.Stop(m.t.Context(), new(shop)))
	}
}

func (m *model) accepted(_ *api.App, err error) bool {
	if err != nil {
		requireCode(m.t, errs.FailedPrecond, err)
	}
	m.observe()
	return err == nil
}

func (m *model) release() {
	number := uint64(len(m.releases) + 1)
	spec := version(fmt.Sprint(number))
	spec.Update = api.UpdateSpec{Canary: m.rand.IntN(3), Batch: fmt.Sprint(1 + m.rand.IntN(2))}
	if spec.Update.Canary > 0 && m.rand.IntN(2) == 0 {
		spec.Update.Promote = api.PromoteManual
	}
	if m.rand.IntN(3) == 0 {
		withHook(&spec)
	}

	m.logf("apply %d: %+v", number, spec.Update)
	m.releases[number] = &modelRelease{AppSpec: spec.WithDefaults()}
	_, err := m.try(spec)
	require.NoError(m.t, err)
	m.observe()
}

// act lets an agent read one message and take one step.
func (m *model) act(h *machine) {
	if h.silent {
		return
	}
	if len(h.inbox) > 0 {
		h.task, h.inbox = h.inbox[0], h.inbox[1:]
	}
	task, s := &h.task, &h.state
	s.AppRef, s.Incarnation = shop, task.Incarnation
	if task.Step != s.Step {
		s.Step, s.StepDone, s.StepError, h.begun = task.Step, false, "", false
	}
	if task.Stage != nil {
		s.Staged = task.Stage.Number
	}

	switch {
	case task.Run == nil:
		s.State, s.Release, h.completed = api.InstanceStopped, 0, 0
	case s.StepDone, s.StepError != "" && task.MayUndo && s.Release != 0 && !h.begun:
	case !h.begun:
		m.begin(h)
	case m.unlucky(25) || (h.catchingUp && m.unlucky(3)):
		s.State, s.StepError = api.InstanceCrashing, "exit status 1"
		if task.MayUndo && h.completed != 0 && h.completed != s.Release {
			s.State, s.Release, h.begun = api.InstanceHealthy, h.completed, false
		}
	default:
		s.State, s.StepDone, s.StepError, h.completed = api.InstanceHealthy, true, "", s.Release
	}

	if s.State != "" && *s != h.reported {
		m.logf("%s reports step %d: release %d %s, done %t %s", h.name, s.Step, s.Release, s.State, s.StepDone, s.StepError)
		h.reported = *s
		h.report(*s)
	}
	if task.Hook || h.hook != nil {
		m.migrate(h)
	}
}

func (m *model) begin(h *machine) {
	ref := &api.StepRef{AppRef: shop, Incarnation: h.task.Incarnation, Step: h.task.Step, Running: h.state.Release != 0}
	permit, err := m.ConfirmStep(h.context(), ref)
	require.NoError(m.t, err)

	h.state.StepError = permit.Refusal
	if permit.Refusal == "" && !permit.Wait {
		m.checkBegin(h)
		h.state.State, h.state.Release, h.begun = api.InstanceStarting, h.task.Run.Number, true
	}
}

// migrate claims the hook, ends it, or forgets it as an agent does that has lost its disk.
func (m *model) migrate(h *machine) {
	report := h.hook
	h.hook = nil
	switch {
	case report == nil:
		report = &api.HookReport{AppRef: shop, Incarnation: h.task.Incarnation, Release: h.task.Stage.Number, Claim: fmt.Sprint(m.rand.Int())}
	case m.unlucky(6):
		return
	case m.unlucky(6):
		report.Outcome = api.Failed
	default:
		report.Outcome, m.releases[report.Release].migrated = api.OK, true
	}

	permit, err := m.ReportHook(h.context(), report)
	require.NoError(m.t, err)
	if permit.TimeLeft > 0 {
		h.hook = report
		m.releases[report.Release].migrations++
		require.Equal(m.t, 1, m.releases[report.Release].migrations, "before_release never runs twice")
		require.Equal(m.t, m.onTrial(), report.Release, "before_release runs only for a new release")
	}
	m.observe()
}

// recover checks that all hosts reach the right release once the faults end.
func (m *model) recover() {
	m.calm = true
	m.heal()
	m.observe()
	rest := func() {
		for quiet := 0; quiet < 3; quiet++ {
			before := m.revision()
			for _, h := range m.machines {
				for m.act(h); len(h.inbox) > 0; {
					m.act(h)
				}
			}
			m.round()
			m.promote()
			if m.revision() != before {
				quiet = -1
			}
		}
	}

	rest()
	m.clock.Advance(time.Hour) // a forgotten hook times out
	rest()
	require.Nil(m.t, m.status.Rollout, "every rollout ends")
	for _, h := range m.machines {
		require.Equal(m.t, releaseOf(&h.wanted), h.state.Release, h.name)
	}

	m.accepted(m.Restart(m.t.Context(), new(shop)))
	rest()
	for _, h := range m.machines {
		require.Equal(m.t, m.lastGood(), h.state.Release, "a restart lets %s catch up", h.name)
	}
}

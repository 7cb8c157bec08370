package apps

import (
	"slices"
	"strconv"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
)

func releaseOf(task *api.AppTask) uint64 {
	if task.Run == nil {
		return 0
	}
	return task.Run.Number
}

func (h *machine) passed() bool { return h.reported.Step == h.wanted.Step && h.reported.StepDone }
func (h *machine) failed() bool {
	return h.reported.Step == h.wanted.Step && h.reported.StepError != ""
}

func (h *machine) well() bool {
	return h.passed() && !h.offline && h.reported.State == api.InstanceHealthy
}

func (m *model) lastGood() uint64 {
	if len(m.good) == 0 {
		return 0
	}
	return m.good[len(m.good)-1]
}

// onTrial returns the new release that is rolling out, 0 for none.
func (m *model) onTrial() uint64 {
	if m.status.Latest.State != api.ReleaseRollingOut {
		return 0
	}
	return m.status.Latest.Number
}

// where returns copies of the hosts that match.
func (m *model) where(match func(*machine) bool) (found []*machine) {
	for _, h := range m.machines {
		if match(h) {
			found = append(found, new(*h))
		}
	}
	return found
}

// cohort returns the hosts that were given the new release, except those that an operator has excused.
func (m *model) cohort() []*machine {
	return m.where(func(h *machine) bool {
		return m.onTrial() != 0 && releaseOf(&h.wanted) == m.onTrial() &&
			!(h.maintenance && h.passed() && m.status.Rollout.Phase == api.PhaseBatches)
	})
}

// observe sends each host its task, and reads the app's status.
func (m *model) observe() {
	for _, h := range m.machines {
		set := h.receive()
		if set == nil {
			continue
		}
		task := set.Apps[0]
		if task.Step != h.wanted.Step {
			m.logf("%s is given step %d: release %d", h.name, task.Step, releaseOf(&task))
			h.wantedAt, h.catchingUp = m.clock.Now(), false
		}
		h.wanted, h.inbox = task, append(h.inbox, task)
	}

	m.status = m.app()
	if latest := m.status.Latest; latest.State == api.ReleaseCompleted && !m.releases[latest.Number].completed {
		m.logf("release %d completes", latest.Number)
		m.releases[latest.Number].completed, m.good = true, append(m.good, latest.Number)
	}
	if m.status.State == api.AppRollingBack {
		require.Equal(m.t, m.lastGood(), m.status.Rollout.Release, "a rollback returns to what ran before")
		for _, h := range m.machines {
			h.catchingUp = false
		}
	} else if m.status.Rollout == nil {
		require.Equal(m.t, m.lastGood(), m.status.Current, "a release that was rolled back does not return")
	}
}

func (m *model) rollBack() {
	m.logf("roll back")
	possible := len(m.good) > 0
	if m.status.Rollout == nil {
		if possible = len(m.good) > 1; possible {
			m.good = m.good[:len(m.good)-1]
		}
	}
	require.Equal(m.t, possible, m.accepted(m.RollBack(m.t.Context(), &api.RollbackRequest{AppRef: shop})))
}

func (m *model) promote() {
	canaries := m.cohort()
	if !m.accepted(m.Promote(m.t.Context(), new(shop))) {
		return
	}

	m.logf("promote")
	m.releases[m.onTrial()].promoted = true
	require.NotEmpty(m.t, canaries)
	for _, h := range canaries {
		require.True(m.t, h.well(), "the canary %s is healthy at the promotion", h.name)
	}
}

// round lets the leader take one step, and checks that against what it could know.
func (m *model) round() {
	status, release, cohort, before := m.status, m.onTrial(), m.cohort(), m.where(func(*machine) bool { return true })
	revision := m.revision()
	m.checkTrackers()
	require.True(m.t, m.leader.round(m.t.Context(), &work{rollouts: true}))
	if m.revision() != revision {
		m.observe()
	}

	if slices.ContainsFunc(cohort, func(h *machine) bool { return h.failed() || (h.offline && !h.passed()) }) {
		require.Equal(m.t, api.ReleaseFailed, m.status.Latest.State, "an error or silence during a trial fails the release")
	}
	if release != 0 && (m.releases[release].completed || (m.onTrial() != 0 && m.status.Rollout.Phase != status.Rollout.Phase)) {
		for _, h := range cohort {
			require.True(m.t, h.well(), "%s is healthy when the release passes it", h.name)
		}
	}

	for i, h := range m.machines {
		switch old := before[i]; {
		case h.wanted.Step == old.wanted.Step || h.wanted.Run == nil:
		case old.catchingUp && !old.passed():
			m.checkKept(old, h)
		case release != 0 && releaseOf(&h.wanted) == m.onTrial():
			m.checkRelease(h)
		case old.wanted.Run == nil || old.reported.Release == 0: // it runs nothing that a step could harm
		case old.catchingUp && !old.well() && releaseOf(&h.wanted) != m.status.Current: // it failed late
		case status.Rollout == nil:
			m.checkCatchUp(old, h)
		case m.status.Rollout == nil:
			require.Fail(m.t, "the end of a rollout changes a host without a trial", h.name)
		case old.well():
			changing := m.where(func(o *machine) bool {
				return o.wanted.Step == h.wanted.Step && !o.well() && !o.offline && !o.maintenance
			})
			require.LessOrEqual(m.t, len(changing), m.batch(status.Rollout.Release), "rollbacks and restarts keep to the batch")
		}
	}
}

func (m *model) batch(release uint64) int {
	n, err := strconv.Atoi(m.releases[release].Update.Batch)
	require.NoError(m.t, err)
	return n
}

// checkRelease checks that a host could be given the new release.
func (m *model) checkRelease(h *machine) {
	r, limit := m.releases[m.onTrial()], m.batch(m.onTrial())
	r.given++
	if m.status.Rollout.Phase == api.PhaseCanary || (r.Update.Promote == api.PromoteManual && !r.promoted) {
		limit = r.Update.Canary
		require.LessOrEqual(m.t, r.given, limit, "only canaries get a release before its promotion")
	}

	changing := m.where(func(o *machine) bool { return !o.passed() && (o.catchingUp || o.wanted.Step == h.wanted.Step) })
	require.LessOrEqual(m.t, len(changing), limit, "no more hosts change than the batch allows")
	require.True(m.t, r.BeforeRelease == nil || r.migrated, "no host changes unless before_release has succeeded")
	m.checkCohort()
}

func (m *model) checkCohort() {
	for _, h := range m.cohort() {
		require.False(m.t, h.offline || h.failed() || (h.passed() && !h.well()), "the release spreads although %s is not healthy", h.name)
	}
}

// checkCatchUp checks the trial of a host that has missed a rollout.
func (m *model) checkCatchUp(old, h *machine) {
	had := releaseOf(&old.wanted)
	if !m.releases[had].completed || had == m.lastGood() || releaseOf(&h.wanted) != m.lastGood() {
		return // it is not leaving one good release for another
	}

	h.catchingUp, h.kept = true, had
	require.True(m.t, !h.offline && !h.maintenance)
	trials := m.where(func(o *machine) bool { return o.catchingUp && !o.passed() })
	require.LessOrEqual(m.t, len(trials), m.batch(m.lastGood()), "returning hosts keep to the batch")
	if !old.passed() {
		h.kept = 0 // it may have run an even older one
	}
}

func (m *model) checkKept(old, h *machine) {
	if old.kept != 0 {
		require.True(m.t, old.wanted.MayUndo, "a returning host can undo its trial without the cluster")
		require.Equal(m.t, old.kept, releaseOf(&h.wanted), "a returning host keeps its old release if its trial fails")
	}
}

// checkBegin checks that a host may replace its process now.
func (m *model) checkBegin(h *machine) {
	number := h.task.Run.Number
	require.Equal(m.t, h.wanted.Step, h.task.Step, "no outdated step begins")
	if !m.releases[number].completed {
		require.Equal(m.t, m.onTrial(), number, "no step begins after its release has failed")
		m.checkCohort()
	}
	if !m.releases[number].completed || h.catchingUp {
		deadline := h.wantedAt.Add(time.Duration(m.releases[number].Update.Deadline) + time.Second)
		require.False(m.t, m.clock.Now().After(deadline), "no step begins after its deadline")
	}
}

package apps

import (
	"slices"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
)

// The functions in this file are pure. model_test.go checks them.

// decision is the next step for an app. Without an action it has to wait.
type decision struct {
	table.Advance
	waitingFor selection
	upNext     []*member // also awaited: it is their turn, but they lack the package
	note       string
}

// decide returns the next step for an app.
func decide(p *progress) decision {
	if reason := p.hookLoss(); reason != "" {
		return act(table.AdvanceLoseHook, reason)
	}

	// Trials of hosts that are catching up end before a rollout changes others. Only a rollback interrupts them.
	trials := filter(p.all(), func(m *member) bool { return m.trial && p.Kind != table.RolloutRollback })
	if failed := first(1, filter(trials, func(m *member) bool { return m.stepFailure() != "" })); len(failed) > 0 {
		return act(table.AdvanceFailTrial, failed[0].stepFailure(), failed[0].HostID)
	}
	if passed := filter(trials, (*member).settled); exists(passed) {
		return act(table.AdvancePassTrial, "", ids(sorted(passed))...)
	}

	switch {
	case p.Kind == 0:
		return p.catchUp(trials)
	case exists(trials):
		return waitFor(trials)
	}
	return p.rollOut()
}

// hookLoss returns why the running hook will have no outcome, or "".
func (p *progress) hookLoss() string {
	if p.hook == nil {
		return ""
	}

	switch m := p.find(p.hook.Host.Name); {
	case m == nil || m.HostID != p.hook.Host:
		return "the host was removed or left the area"
	case m.offline:
		return "the host went offline"
	case p.hook.Claim == "" && (m.maintenance || m.leaving):
		return "the host entered maintenance mode or lost its labels"
	case p.hookOverdue:
		return "the agent reported no outcome within before_release.timeout"
	}
	return ""
}

// lostHookMayRun reports whether a host that was cut off may still run the hook of an earlier release.
func (p *progress) lostHookMayRun() bool {
	if p.lostHook == nil || p.lostHookOverdue {
		return false
	}
	m := p.find(p.lostHook.Host.Name)
	return m != nil && m.HostID == p.lostHook.Host
}

// catchUp starts trials on the hosts that have missed a rollout and are back, a batch at a time.
func (p *progress) catchUp(trials selection) decision {
	// A host that runs nothing, or is no longer selected, has nothing to try.
	free := filter(p.all(), func(m *member) bool {
		skipsTrial := m.leaving || m.idle
		return m.held && !m.maintenance && skipsTrial
	})
	if exists(free) || len(p.strayHolds) > 0 {
		return decision{Advance: table.Advance{Action: table.AdvanceUnhold, Hosts: append(ids(sorted(free)), p.strayHolds...)}}
	}

	// A host that the release may have taken down keeps its place in the batch.
	down := filter(p.all(), func(m *member) bool { return m.trialFailed && m.offline && !m.maintenance })
	due := filter(p.all(), func(m *member) bool { return m.held && m.available() && !m.trial && !m.trialFailed })
	next := pick(due, p.batch-count(trials)-count(down), func(m *member) bool { return m.abandoned })
	if len(next) == 0 {
		return waitFor(trials)
	}
	return act(table.AdvanceBeginTrial, "", ids(next)...)
}

// rollOut returns the next step of a rollout.
func (p *progress) rollOut() decision {
	active := filter(p.all(), p.takesPart)
	if reason := p.failure(); reason != "" && p.Stuck == "" {
		return act(table.AdvanceFail, reason)
	}

	// A release that no host could try does not become the one that all of them get.
	absent := filter(p.all(), func(m *member) bool { return !m.available() && !m.leaving })
	if p.Kind == table.RolloutRelease && !exists(active) && exists(absent) {
		return decision{note: "waiting for hosts that are offline or in maintenance: " + names(absent)}
	}

	switch p.Phase {
	case table.PhaseStaging:
		return p.stage(active)

	case table.PhaseCanary:
		if d, finished := p.update(active, p.canary, p.canary); !finished {
			return d
		}
		if p.manual && exists(active) {
			return enter(table.PhaseAwaitingPromotion)
		}
		return enter(table.PhaseBatches)

	case table.PhaseAwaitingPromotion:
		if reason := p.obstacle(); reason != "" {
			return decision{waitingFor: filter(active, (*member).busy), note: "cannot be promoted: " + reason}
		}
		return decision{note: "waiting to be promoted"}
	}

	if d, finished := p.update(active, len(p.members), p.batch); !finished {
		return d
	}
	return p.complete()
}

// takesPart reports whether the rollout must update a host. One that is away before its turn follows
// later. One that goes away afterwards may have been taken down by the release, so it still counts.
func (p *progress) takesPart(m *member) bool {
	switch {
	case m.leaving, m.behind && p.Kind == table.RolloutRestart:
		return false
	case m.available():
		return true
	case !m.pinned, p.reverting:
		return false
	}

	// Maintenance mode is how an operator excuses a host, but not a canary or a trial.
	excused := p.Kind == table.RolloutRollback || (m.done && p.Phase == table.PhaseBatches)
	return !m.maintenance || !excused
}

// failure returns why the rollout has failed, or "".
func (p *progress) failure() string {
	if len(p.departed) > 0 && p.Phase != table.PhaseBatches {
		return "host " + p.departed[0].Name + ": the canary was removed, or is no longer selected"
	}
	if failed := first(1, filter(p.all(), func(m *member) bool { return m.failure() != "" && p.takesPart(m) })); len(failed) > 0 {
		return "host " + failed[0].Name + ": " + failed[0].failure()
	}
	return ""
}

// obstacle returns why the rollout must not reach another healthy instance now, or "".
func (p *progress) obstacle() string {
	if p.reverting {
		return ""
	}
	if reason := p.failure(); reason != "" {
		return reason
	}

	unhealthy := first(1, filter(p.all(), func(m *member) bool {
		return p.takesPart(m) && m.busy() && (m.done || p.Phase == table.PhaseAwaitingPromotion)
	}))
	switch {
	case len(unhealthy) == 0:
		return ""
	case unhealthy[0].offline:
		return "host " + unhealthy[0].Name + " is offline"
	}
	return "the instance on host " + unhealthy[0].Name + " is not healthy"
}

// stage waits until all hosts have the package, and then for the hook.
func (p *progress) stage(active selection) decision {
	switch unstaged := filter(active, func(m *member) bool { return !m.staged }); {
	case exists(unstaged):
		return waitFor(unstaged)
	case p.hook != nil: // it may be that of a superseded release
		return decision{note: "before_release is running on " + p.hook.Host.Name}
	case p.lostHookMayRun():
		return decision{note: "an earlier before_release may still be running on " + p.lostHook.Host.Name}
	case p.hookDue && !exists(active):
		return decision{note: "waiting for a host to run before_release"}
	case p.hookDue:
		return act(table.AdvanceAssignHook, "", ids(first(1, active))...)
	case p.canary > 0 && exists(active):
		return enter(table.PhaseCanary)
	}
	return enter(table.PhaseBatches)
}

// update moves hosts until total of them are updated, at most batch at a time.
func (p *progress) update(active selection, total, batch int) (d decision, finished bool) {
	busy := filter(active, (*member).busy)
	rest := filter(active, func(m *member) bool { return !m.moved })
	wanted := total - count(filter(active, func(m *member) bool { return m.moved }))
	if !exists(busy) && (wanted <= 0 || !exists(rest)) {
		return decision{}, true
	}

	room := min(wanted, batch-count(busy))
	if room > 0 && p.obstacle() != "" {
		room = 0
	}
	next := pick(rest, room, func(*member) bool { return p.Kind == table.RolloutRollback })
	if staged := slices.DeleteFunc(slices.Clone(next), func(m *member) bool { return !m.staged }); len(staged) > 0 {
		return act(table.AdvanceMove, "", ids(staged)...), false
	}
	return waitFor(busy, next...), false
}

// pick chooses up to room hosts. Those that are unhealthy or in mid-step fill the batch before a healthy
// one is taken down. If the change repairs such a host, it does not wait for its turn.
func pick(hosts selection, room int, repairs func(*member) bool) []*member {
	picked := sorted(filter(hosts, func(m *member) bool { return !m.settled() && repairs(m) }))
	unsettled := filter(hosts, func(m *member) bool { return !m.settled() && !repairs(m) })
	picked = append(picked, first(room-len(picked), unsettled)...)
	return append(picked, first(room-len(picked), filter(hosts, (*member).settled))...)
}

// complete ends the rollout, and holds the hosts that have missed it where they are.
func (p *progress) complete() decision {
	d := act(table.AdvanceComplete, "")
	for _, m := range sorted(p.all()) {
		missed := !m.available() && !(m.moved && m.done)
		if missed {
			d.Pending = append(d.Pending, m.Name)
		}

		needsTrial := m.ran && !m.moved && !m.leaving
		staysBehind := m.behind && (p.reverting || p.Kind == table.RolloutRestart)
		if (missed && (m.maintenance || needsTrial)) || staysBehind {
			d.Hosts = append(d.Hosts, m.HostID)
		}
	}
	return d
}

// decideBegin returns whether a host may begin the step that it was last given. running tells whether
// it has a process that the step would replace.
func decideBegin(p *progress, m *member, running bool, now time.Time) api.Permit {
	onTrial := (m.trial || m.pinned) && p.Kind != table.RolloutRollback
	switch {
	case onTrial && !m.deadline.IsZero() && now.After(m.deadline):
		return api.Permit{Refusal: "the host did not begin its step within update.deadline"}
	case onTrial:
		return api.Permit{Wait: m.offline || (m.pinned && p.obstacle() != "")}
	case m.abandoned, running && !m.deadline.IsZero():
		return api.Permit{Refusal: "the rollout ended before the host began its step"}
	}
	return api.Permit{}
}

func act(action table.AdvanceAction, reason string, hosts ...table.HostID) decision {
	return decision{Advance: table.Advance{Action: action, Hosts: hosts, Reason: reason}}
}

func enter(phase table.RolloutPhase) decision {
	return decision{Advance: table.Advance{Action: table.AdvancePhase, Phase: phase}}
}

func waitFor(members selection, upNext ...*member) decision {
	return decision{waitingFor: members, upNext: upNext, note: "waiting for " + names(members, upNext...)}
}

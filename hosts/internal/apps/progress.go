package apps

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
)

// progress is everything that the next step for an app depends on.
type progress struct {
	table.Rollout      // zero if there is none
	reverting     bool // see table.App.Reverting

	canary    int
	manual    bool
	batch     int
	batchSpec string // update.batch, which may be a share of the members
	deadline  time.Duration

	members    map[string]*member // by name
	classes    map[member]*class  // by traits
	departed   []table.HostID     // hosts that were moved, and that the release no longer selects
	strayHolds []table.HostID     // held hosts that the app no longer selects

	hookDue         bool        // the release's hook has yet to be assigned
	hook            *table.Hook // the running one
	hookOverdue     bool
	lostHook        *table.Hook // that of an earlier release, if hookDue
	lostHookOverdue bool
}

// member is a host that an app selects.
type member struct {
	table.HostID
	offline, maintenance bool
	leaving              bool // only the release that it runs now selects it

	staged     bool
	stageError string
	moved      bool // it was told to run the rollout's release
	pinned     bool // and that in its turn, not together with all hosts

	// The step that it was last given.
	step      uint64
	deadline  time.Time // to begin it; zero for none
	idle      bool      // it has no release
	abandoned bool      // its release has failed or was superseded
	done      bool
	stepError string

	awaited      bool      // the leader waits for it
	awaitedSince time.Time // valid if it does
	overdue      bool      // and has done so beyond the deadline

	ran       bool // it has reported a running release
	healthy   bool
	crashLoop string // how it keeps crashing, if it does

	held, trial, trialFailed bool // see table.Pin
	behind                   bool // it has a table.KeptRelease
}

func (m *member) available() bool { return !m.offline && !m.maintenance }

// settled reports whether the host has completed its step, and is known to be healthy now.
func (m *member) settled() bool { return m.done && m.healthy && !m.offline }

// busy reports whether the host takes a place in the rollout's batch.
func (m *member) busy() bool { return m.moved && !m.settled() }

// continueWait takes over the wait for an earlier state of the host, unless the host has advanced since.
func (m *member) continueWait(old *member) {
	if old != nil && old.step == m.step && old.moved == m.moved && old.done == m.done {
		m.awaited, m.awaitedSince = old.awaited, old.awaitedSince
	}
}

const noOutcome = "the agent reported no outcome within update.deadline"

// failure returns why the host fails the rollout, or "".
func (m *member) failure() string {
	switch {
	case m.moved:
		return m.stepFailure()
	case m.overdue && !m.staged:
		return noOutcome
	}
	return m.stageError
}

// stepFailure returns why the host has failed its step, or "".
func (m *member) stepFailure() string {
	switch {
	case !m.done && m.stepError != "":
		return m.stepError
	case !m.done && m.offline:
		return "the host went offline during its trial"
	case m.done && m.crashLoop != "":
		return m.crashLoop
	case !m.overdue || m.settled():
		return ""
	case m.offline:
		return "the host went offline after its update, and did not return within update.deadline"
	case m.done:
		return "the instance became unhealthy, and did not recover within update.deadline"
	}
	return noOutcome
}

// loadProgress is progress for all hosts.
func (a *appView) loadProgress() (*progress, error) {
	hosts, err := allHosts(a.view)
	if err != nil {
		return nil, err
	}
	instances, err := a.instances(hosts)
	if err != nil {
		return nil, err
	}
	return a.progress(instances)
}

// progress collects the input of decide, except for what is overdue, which only the leader knows.
func (a *appView) progress(instances []instance) (*progress, error) {
	release, err := a.defining()
	if err != nil {
		return nil, err
	}
	spec, err := a.spec(release)
	if err != nil {
		return nil, err
	}

	p := &progress{
		Rollout: *cmp.Or(a.Rollout, &table.Rollout{}), reverting: a.Reverting(),
		canary: spec.Update.Canary, manual: spec.Update.Promote == api.PromoteManual, deadline: time.Duration(spec.Update.Deadline),
		hookDue: release.Hook != nil && release.Hook.State == api.Queued, batchSpec: spec.Update.Batch,
	}
	if p.hook, err = a.runningHook(); err != nil {
		return nil, err
	}
	if p.hookDue {
		if p.lostHook, err = a.lostHook(); err != nil {
			return nil, err
		}
	}

	if err := a.setMembers(p, instances); err != nil {
		return nil, err
	}
	return p, table.ScanPins(a.view, a.Key, p.setPin)
}

// setMembers adds or replaces the members for instances, and updates the size of a batch.
func (a *appView) setMembers(p *progress, instances []instance) (err error) {
	for i := range instances {
		m := instances[i].member(p)
		if m.deadline, err = a.stepDeadline(&instances[i].placement); err != nil {
			return err
		}
		p.setMember(m.Name, &m)
	}
	p.batch, err = api.BatchSize("update.batch", p.batchSpec, count(filter(p.all(), func(m *member) bool { return !m.leaving })))
	return err
}

// find returns the member with a name, or nil.
func (p *progress) find(name string) *member { return p.members[name] }

// setMember adds or replaces a member, or removes it if m is nil.
func (p *progress) setMember(name string, m *member) {
	old := p.find(name)
	if old != nil {
		p.remove(old)
	}
	if m != nil {
		m.continueWait(old)
		p.add(m)
	}
}

// setPin records whether a host's pin, which may be nil, has outlived its member.
func (p *progress) setPin(host string, pin *table.Pin) {
	pin = cmp.Or(pin, &table.Pin{})
	id, m := table.HostID{Name: host, Enrolment: pin.Enrolment}, p.find(host)
	gone := m == nil || m.HostID != id

	p.strayHolds = setSorted(p.strayHolds, id, pin.Held && gone)
	p.departed = setSorted(p.departed, id, p.Kind != 0 && pin.Step == p.Step && (gone || m.leaving))
}

// setSorted puts a host into a list that is sorted by name if present is true, and otherwise removes it.
func setSorted(list []table.HostID, item table.HostID, present bool) []table.HostID {
	switch i, found := slices.BinarySearchFunc(list, item, func(a, b table.HostID) int { return strings.Compare(a.Name, b.Name) }); {
	case found && present:
		list[i] = item
	case found:
		return slices.Delete(list, i, i+1)
	case present:
		return slices.Insert(list, i, item)
	}
	return list
}

// stepDeadline returns until when a host may begin its step, or zero if that has no limit.
func (a *appView) stepDeadline(p *placement) (time.Time, error) {
	if p.pin.Moved.IsZero() || p.pin.Step != p.step {
		return time.Time{}, nil
	}
	spec, err := a.spec(p.run)
	if err != nil {
		return time.Time{}, err
	}
	grace, err := a.longestGrace()
	return p.pin.Moved.Add(time.Duration(spec.Update.Deadline) + grace), err
}

// longestGrace returns the longest stop.grace of the kept releases. Deadlines allow for it, because
// a host may be stopping any of them, and does nothing else for the app meanwhile.
func (a *appView) longestGrace() (longest time.Duration, err error) {
	if a.grace != nil {
		return *a.grace, nil
	}
	releases, err := table.Releases(a.view, a.Key)
	if err != nil {
		return 0, err
	}

	for i := range releases {
		spec, err := a.spec(&releases[i])
		if err != nil {
			return 0, err
		}
		longest = max(longest, time.Duration(spec.Stop.Grace))
	}
	a.grace = &longest
	return longest, nil
}

func (i *instance) member(p *progress) member {
	report, followsPin := i.report, i.run != nil && i.pin.Step == i.step
	m := member{
		HostID: idOf(i.host), offline: !i.host.Online, maintenance: i.host.Maintenance, leaving: !i.targeted,
		step: i.step, idle: i.run == nil, ran: i.run != nil && report.Release != 0,
		held: i.pin.Held, trial: i.pin.Trial && followsPin, trialFailed: i.pin.Failure != "", behind: i.kept != nil,
	}
	m.abandoned = !m.idle && (i.run.State == api.ReleaseFailed || i.run.State == api.ReleaseSuperseded)
	m.moved = p.Kind != 0 && i.step == p.Step
	m.pinned = m.moved && followsPin

	goal := p.Release
	if p.reverting && m.behind {
		goal = i.kept.Number
	}
	if p.Kind == table.RolloutRollback && !m.moved && numberOf(i.run) == goal {
		m.moved, m.done, m.healthy = true, true, true // it never left the release, so its state does not matter
		return m
	}

	m.healthy, m.crashLoop = report.State == api.InstanceHealthy, crashLoop(report)
	if report.Step == i.step {
		m.done, m.stepError = report.StepDone, report.StepError
	}
	m.staged = p.Kind != table.RolloutRelease || m.moved
	if !m.staged && report.Staged == p.Release {
		m.staged, m.stageError = true, report.StageError
	}
	return m
}

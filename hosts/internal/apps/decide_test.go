package apps

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/internal/table"
)

// traits change a host that is online, healthy on the old release and has staged the new one.
var traits = map[string]func(*member){
	"old":         func(*member) {},
	"unstaged":    func(m *member) { m.staged = false },
	"unstageable": func(m *member) { m.stageError = "disk full" },
	"sick":        func(m *member) { m.healthy = false },
	"unfinished":  func(m *member) { m.done = false },
	"moving":      func(m *member) { m.moved, m.done = true, false },
	"failed":      func(m *member) { m.moved, m.done, m.stepError = true, false, "exit 1" },
	"new":         func(m *member) { m.moved = true },
	"looping":     func(m *member) { m.healthy, m.crashLoop = false, "keeps crashing" },
	"overdue":     func(m *member) { m.overdue = true },
	"offline":     func(m *member) { m.offline = true },
	"maintenance": func(m *member) { m.maintenance = true },
	"leaving":     func(m *member) { m.leaving = true },
}

// hostsOf returns the hosts a, b, c... of a text such as "old new+offline".
func hostsOf(text string) (members []*member) {
	for i, host := range strings.Fields(text) {
		m := &member{HostID: table.HostID{Name: string(rune('a' + i))}, staged: true, done: true, healthy: true}
		for trait := range strings.SplitSeq(host, "+") {
			traits[trait](m)
		}
		m.pinned = m.moved
		members = append(members, m)
	}
	return members
}

func (d decision) String() string {
	var hosts []string
	for _, host := range d.Hosts {
		hosts = append(hosts, host.Name)
	}
	switch d.Action {
	case table.AdvanceMove:
		return fmt.Sprint("move ", hosts)
	case table.AdvancePhase:
		return map[table.RolloutPhase]string{table.PhaseCanary: "canary", table.PhaseAwaitingPromotion: "await", table.PhaseBatches: "batches"}[d.Phase]
	case table.AdvanceComplete:
		return fmt.Sprint("complete, pending ", d.Pending, ", held ", hosts)
	case table.AdvanceFail:
		return "fail " + d.Reason
	}
	return d.note
}

func TestDecide(t *testing.T) {
	in := func(kind table.RolloutKind, phase table.RolloutPhase, canary, batch int) progress {
		return progress{Rollout: table.Rollout{Kind: kind, Phase: phase}, canary: canary, batch: batch}
	}
	staging := in(table.RolloutRelease, table.PhaseStaging, 1, 1)
	canary := in(table.RolloutRelease, table.PhaseCanary, 2, 1)
	manual := canary
	manual.manual = true
	awaiting := in(table.RolloutRelease, table.PhaseAwaitingPromotion, 1, 1)
	pairs := in(table.RolloutRelease, table.PhaseBatches, 0, 2)
	rollback := in(table.RolloutRollback, table.PhaseBatches, 1, 1)
	stuck := rollback
	stuck.Stuck = "host a: exit 1"
	const completed = "complete, pending [], held []"

	for _, c := range []struct {
		name        string
		in          progress
		hosts, want string
	}{
		{"all hosts stage first", staging, "old unstaged", "waiting for b"},
		{"then the canary", staging, "old old", "canary"},
		{"or the batches", in(table.RolloutRelease, table.PhaseStaging, 0, 1), "old", "batches"},
		{"no canary without hosts", staging, "", "batches"},
		{"failed staging", staging, "unstaged unstageable", "fail host b: disk full"},
		{"absent hosts do not stage", staging, "old unstaged+offline unstageable+maintenance unstaged+leaving", "canary"},
		{"nobody can try the release", staging, "offline maintenance", "waiting for hosts that are offline or in maintenance: a, b"},
		{"silent agent", staging, "unstaged+overdue", "fail host a: the agent reported no outcome within update.deadline"},

		{"canaries start together", canary, "old old old", "move [a b]"},
		{"and the rest waits", canary, "new moving old", "waiting for b"},
		{"more canaries than hosts", canary, "new", "batches"},
		{"a silent canary fails", canary, "new moving+offline old", "fail host b: the host went offline during its trial"},
		{"or holds the release up after its trial", canary, "new new+offline old", "waiting for b"},
		{"failed canary", canary, "new failed old", "fail host b: exit 1"},
		{"manual promotion", manual, "new new old", "await"},
		{"is awaited", awaiting, "new old", "waiting to be promoted"},
		{"while the canary must hold", awaiting, "new+looping old", "fail host a: keeps crashing"},

		{"a batch", pairs, "old old old", "move [a b]"},
		{"is refilled", pairs, "new moving old old", "move [c]"},
		{"unhealthy instances go first", pairs, "old old sick", "move [c a]"},
		{"and fill the batch", pairs, "old sick sick sick", "move [b c]"},
		{"also after their update", pairs, "new+sick moving old", "waiting for a, b"},
		{"but not for ever", pairs, "new+sick+overdue old", "fail host a: the instance became unhealthy, and did not recover within update.deadline"},
		{"an old crash loop does not fail its fix", pairs, "old looping", "move [b a]"},
		{"a late host stages first", pairs, "new unstaged", "waiting for b"},
		{"a host dies in mid-step", pairs, "moving+offline moving old", "fail host a: the host went offline during its trial"},
		{"nothing passes an unhealthy instance", pairs, "new+sick old old", "waiting for a"},
		{"absent hosts follow later", pairs, "new offline maintenance new+offline+maintenance leaving", "complete, pending [b c], held [c]"},
		{"no hosts", pairs, "", completed},

		{"a rollback repairs at once", rollback, "old sick unfinished sick", "move [b c d]"},
		{"and moves the healthy in batches", rollback, "new old old", "move [b]"},
		{"a failing rollback is recorded", rollback, "failed old", "fail host a: exit 1"},
		{"once, and takes no healthy host down", stuck, "failed old", "waiting for a"},
		{"until it recovers", stuck, "new new", completed},
		{"a rollback stops at a silent host", stuck, "moving+offline old", "waiting for a"},
		{"a rollback needs no host", rollback, "offline", "complete, pending [a], held []"},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, m := range hostsOf(c.hosts) {
				c.in.add(m)
			}
			require.Equal(t, c.want, decide(&c.in).String())
		})
	}
}

package apps

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/internal/table"
	"nekoq/services/testkit/growth"
)

func minuteOfGrace() (time.Duration, error) { return time.Minute, nil }

func TestWaitingForAllHostsListsFewOfThem(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	for hosts, phase := range map[string]table.RolloutPhase{"unstaged": table.PhaseStaging, "moving": table.PhaseBatches} {
		p := &progress{Rollout: table.Rollout{Kind: table.RolloutRelease, Phase: phase}, batch: 1}
		add := func(i int) {
			m := hostsOf(hosts)[0]
			m.Name, m.step, m.crashLoop = fmt.Sprint("h", i), uint64(i), fmt.Sprint("exit ", i)
			p.add(m)
		}
		growth.CheckConstant(t, 500, add, func() {
			require.NoError(t, p.markOverdue(now.Add(time.Second), minuteOfGrace))
			require.True(t, p.await(decide(p), now))
		})
		require.Len(t, p.classes, 1)
	}
}

func TestEachWaitHasItsOwnDeadline(t *testing.T) {
	p := progressOf("old old offline")
	start := time.Unix(1_800_000_000, 0)
	overdue := func(after time.Duration) string {
		require.NoError(t, p.markOverdue(start.Add(after), minuteOfGrace))
		return names(filter(p.all(), func(m *member) bool { return m.overdue }))
	}

	p.await(waitFor(nil, p.find("b"), p.find("c")), start)
	p.await(waitFor(p.all()), start.Add(time.Hour))
	require.Empty(t, overdue(0))
	require.Equal(t, "c", overdue(time.Minute))
	require.Equal(t, "b, c", overdue(time.Hour))

	p.await(waitFor(nil, p.find("a")), start.Add(2*time.Hour))
	require.Equal(t, "a", overdue(2*time.Hour))
}

// progressOf returns a progress with the members of hostsOf.
func progressOf(hosts string) *progress {
	p := &progress{}
	for _, m := range hostsOf(hosts) {
		p.add(m)
	}
	return p
}

func TestADecisionBeginsContinuesOrEndsAWait(t *testing.T) {
	type decider func(*progress) decision
	nobody := func(*progress) decision { return decision{} }
	itsClass := func(p *progress) decision { return waitFor(p.all()) }
	upNext := func(p *progress) decision { return waitFor(nil, p.find("a")) }

	earlier := time.Unix(1_800_000_000, 0)
	later := earlier.Add(time.Hour)
	for name, tc := range map[string]struct {
		first, second decider
		since         time.Time // zero if the host is not awaited in the end
		overdue       bool
	}{
		"never begins":                {first: nobody, second: nobody},
		"begins with its class":       {first: nobody, second: itsClass, since: later},
		"begins as up next":           {first: nobody, second: upNext, since: later},
		"continues with its class":    {first: upNext, second: itsClass, since: earlier, overdue: true},
		"continues without its class": {first: itsClass, second: upNext, since: earlier, overdue: true},
		"ends":                        {first: itsClass, second: nobody},
	} {
		t.Run(name, func(t *testing.T) {
			p := progressOf("old")
			p.await(tc.first(p), earlier)
			require.NoError(t, p.markOverdue(later, minuteOfGrace))

			waits := p.await(tc.second(p), later)
			m := p.find("a")
			require.Equal(t, !tc.since.IsZero(), waits)
			require.Equal(t, waits, m.awaited)
			require.Equal(t, tc.overdue, m.overdue)
			if waits {
				require.Equal(t, tc.since, m.awaitedSince)
			}
		})
	}
}

func TestWhenAWaitIsOverdue(t *testing.T) {
	errGrace := errors.New("cannot read the releases")
	unreadable := func() (time.Duration, error) { return 0, errGrace }

	start := time.Unix(1_800_000_000, 0)
	for name, tc := range map[string]struct {
		hosts   string
		late    time.Duration
		grace   func() (time.Duration, error)
		overdue string
		err     error
	}{
		"at the deadline":            {hosts: "old offline", grace: unreadable},
		"offline hosts get no grace": {hosts: "offline offline", late: 1, grace: unreadable, overdue: "a, b"},
		"at the end of the grace":    {hosts: "old", late: time.Minute, grace: minuteOfGrace},
		"after the grace":            {hosts: "old old", late: time.Minute + 1, grace: minuteOfGrace, overdue: "a, b"},
		"the grace cannot be read":   {hosts: "old", late: time.Hour, grace: unreadable, err: errGrace},
	} {
		t.Run(name, func(t *testing.T) {
			p := progressOf(tc.hosts)
			p.await(waitFor(p.all()), start)

			require.ErrorIs(t, p.markOverdue(start.Add(tc.late), tc.grace), tc.err)
			require.Equal(t, tc.overdue, names(filter(p.all(), func(m *member) bool { return m.overdue })))
		})
	}
}

package apps

import (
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
	p, start := &progress{}, time.Unix(1_800_000_000, 0)
	for _, m := range hostsOf("old old offline") {
		p.add(m)
	}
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

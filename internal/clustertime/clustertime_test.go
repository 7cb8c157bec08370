package clustertime

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/wake"
	"nekoq/services/clock"
	"nekoq/services/testkit/fakeclock"
)

const (
	day     = 24 * time.Hour
	confirm = time.Second
)

func offsets(by ...time.Duration) (out []Offset) {
	for _, d := range by {
		out = append(out, Offset{By: d})
	}
	return out
}

func TestFirstChoice(t *testing.T) {
	for name, c := range map[string]struct {
		voters, inUse    []Offset // the machine's own clock is at 0
		replicated, want time.Duration
	}{
		"all agree":                        {voters: offsets(0, time.Second, -time.Second), replicated: -day},
		"another is wrong":                 {voters: offsets(0, 0, day), replicated: -day},
		"ahead of the majority":            {voters: offsets(0, -day, -day), replicated: -2 * day, want: -day},
		"behind the majority":              {voters: offsets(0, day, day), replicated: -day, want: day},
		"the majority was set back":        {voters: offsets(0, -day, -day), want: -day},
		"slow responses prove nothing":     {voters: []Offset{{}, {4 * time.Second, time.Second}, {4 * time.Second, time.Second}}},
		"two nodes, ahead":                 {voters: offsets(0, -day), replicated: -2 * day, want: -day},
		"two nodes, behind":                {voters: offsets(0, day), replicated: time.Hour, want: day},
		"two nodes, both behind":           {voters: offsets(0, day), replicated: 2 * day, want: day},
		"two nodes, one of them has begun": {voters: offsets(0, time.Minute), inUse: offsets(time.Minute), replicated: -day, want: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			machine := fakeclock.New(time.Time{})
			clk := New(machine)
			clk.Agree(c.voters, c.inUse, 2, machine.Now().Add(c.replicated), confirm)
			machine.Advance(confirm)
			require.Equal(t, c.want != 0, clk.Agree(c.voters, c.inUse, 2, machine.Now().Add(c.replicated), confirm))
			require.True(t, wake.IsClosed(clk.Known))
			require.Equal(t, c.want, clk.Now().Sub(machine.Now()))
		})
	}
}

func TestTimeIsUnknownWithoutAQuorum(t *testing.T) {
	machine := fakeclock.New(time.Time{})
	clk := New(machine)
	for range 2 {
		clk.Agree(offsets(0), nil, 2, machine.Now(), confirm)
		machine.Advance(time.Hour)
	}
	require.False(t, wake.IsClosed(clk.Known))
}

func TestStepNeedsALastingMajority(t *testing.T) {
	machine := fakeclock.New(time.Time{})
	clk := New(machine)
	agree := func(voters ...time.Duration) (wrong bool) {
		return clk.Agree(offsets(voters...), nil, 2, fakeclock.Epoch, confirm)
	}
	moved := func() time.Duration { return clk.Now().Sub(fakeclock.Epoch) - machine.Elapsed() }
	require.False(t, agree(0, 0, 0))

	machine.Step(day)
	require.Zero(t, moved(), "before any comparison")
	require.True(t, agree(day, 0, 0))

	agree(day, day, 0) // an outdated measurement of the second clock
	machine.Advance(confirm)
	require.True(t, agree(day, 0, 0))
	require.False(t, agree(day, day, day))
	require.Zero(t, moved())

	machine.Advance(confirm)
	require.False(t, agree(day, day, day))
	require.Equal(t, day, moved())
}

// Time.Add shifts the monotonic reading too, which would change every interval by the correction.
func TestCorrectionDoesNotShiftTheMonotonicReading(t *testing.T) {
	clk := New(clock.System())
	clk.Agree(offsets(0, day, day), nil, 2, time.Time{}, confirm)
	now := clk.Now()
	require.Equal(t, now.Round(0), now)
}

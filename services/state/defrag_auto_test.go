package state

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// autoFixture polls by hand, with a clock and a disk of its own.
type autoFixture struct {
	*fixture
	auto          autoDefrag
	now           time.Time
	free, reserve int64
	rank          int
	logged        bytes.Buffer
	registry      *prometheus.Registry
}

func openAuto(t *testing.T, mode Mode) *autoFixture {
	a := &autoFixture{now: time.Unix(1, 0), free: 1 << 40, registry: prometheus.NewRegistry()}
	cfg := lazy()
	cfg.DefragMinBytes = 1 << 20
	a.fixture = open(t, Options{Mode: mode, Config: cfg, Metrics: a.registry, Logger: slog.New(slog.NewTextHandler(&a.logged, nil))})
	a.auto = autoDefrag{m: a.Machine, now: func() time.Time { return a.now }, node: Node{
		Disk: func() (int64, int64, error) { return a.free, a.reserve, nil },
		Rank: func() int { return a.rank },
	}}
	return a
}

// pollAfter advances the clock, polls, and returns the number of defragmentations so far.
func (a *autoFixture) pollAfter(d time.Duration) int {
	a.now = a.now.Add(d)
	a.auto.poll()
	return a.counter("nekoq_state_defrags_total", "done")
}

func (a *autoFixture) counter(name, outcome string) int {
	families, err := a.registry.Gather()
	require.NoError(a.t, err)
	for _, family := range families {
		for _, m := range family.Metric {
			if family.GetName() == name && (outcome == "" || m.Label[0].GetValue() == outcome) {
				return int(m.Counter.GetValue())
			}
		}
	}
	a.t.Fatalf("no metric %s", name)
	return 0
}

// fill commits rows of 100 kB.
func (f *fixture) fill(prefix string, rows int) {
	cmds := make([]command.Command, rows)
	for i := range cmds {
		cmds[i] = put(fmt.Sprint(prefix, i), strings.Repeat("x", 100_000))
	}
	f.apply(cmds...)
	f.flush()
}

// backlog commits rows of 100 kB, and then their deletion.
func (f *fixture) backlog(rows int) {
	f.fill("backlog", rows)
	cmds := make([]command.Command, rows)
	for i := range cmds {
		cmds[i] = del(fmt.Sprint("backlog", i))
	}
	f.apply(cmds...)
	f.flush()
}

func TestAutoDefragShrinksADrainedFileOnce(t *testing.T) {
	modes(t, func(t *testing.T, mode Mode) {
		a := openAuto(t, mode)
		a.fill("live", 2)
		a.backlog(30)
		want := a.hash()
		before, _ := a.Sizes()

		require.Zero(t, a.pollAfter(0))
		require.Zero(t, a.pollAfter(59*time.Second))
		require.Equal(t, 1, a.pollAfter(time.Second))

		after, inUse := a.Sizes()
		require.Less(t, after, int64(300_000))
		require.Greater(t, inUse, int64(200_000))
		require.Equal(t, want, a.hash())
		require.EqualValues(t, before-after, a.counter("nekoq_state_defrag_reclaimed_bytes_total", ""))
		require.Contains(t, a.logged.String(), "the state file was defragmented")

		// Space that bbolt preallocates does not trigger another defragmentation.
		a.fill("more", 1)
		a.pollAfter(time.Hour)
		require.Equal(t, 1, a.pollAfter(time.Hour))
	})
}

func TestAutoDefragNeedsHalfTheFileAndTheMinimum(t *testing.T) {
	for name, rows := range map[string]struct{ live, drained int }{"less than half": {30, 20}, "less than the minimum": {0, 5}} {
		t.Run(name, func(t *testing.T) {
			a := openAuto(t, Volatile)
			a.fill("live", rows.live+1)
			a.backlog(rows.drained)
			a.pollAfter(0)
			require.Zero(t, a.pollAfter(time.Hour))
		})
	}
}

// Every poll finds the file drained, but it is used between them.
func TestAutoDefragWaitsWhileABacklogReturns(t *testing.T) {
	a := openAuto(t, Synced)
	for range 6 {
		a.backlog(20)
		require.Zero(t, a.pollAfter(40*time.Second))
	}

	a.backlog(1) // ordinary traffic does not postpone it
	require.Equal(t, 1, a.pollAfter(time.Minute))
}

// The size of the data is steady, but each commit needs free pages for a copy of all of it.
func TestAutoDefragWaitsWhileRowsAreRewritten(t *testing.T) {
	a := openAuto(t, Volatile)
	for range 8 {
		a.fill("live", 20)
		require.Zero(t, a.pollAfter(40*time.Second))
	}
	require.Equal(t, 1, a.pollAfter(time.Minute))
}

func TestAutoDefragIsStaggeredByRank(t *testing.T) {
	for rank := range 3 {
		a := openAuto(t, Volatile)
		a.rank = rank
		a.backlog(20)
		a.pollAfter(0)
		require.Zero(t, a.pollAfter(time.Duration(rank)*time.Minute+59*time.Second))
		require.Equal(t, 1, a.pollAfter(time.Second))
	}
}

func TestAutoDefragBacksOffWithoutDiskSpace(t *testing.T) {
	a := openAuto(t, Volatile)
	a.free, a.reserve = 129<<20, 128<<20
	a.backlog(20)
	a.pollAfter(0)
	a.pollAfter(time.Minute)
	require.Contains(t, a.logged.String(), "bytes of free disk space")
	require.NoFileExists(t, a.opts.Path+defragSuffix)

	for i, minutes := range []time.Duration{1, 2, 4, 8, 16, 32, 64, 64} {
		a.pollAfter(minutes*time.Minute - time.Second)
		require.Equal(t, i+1, a.counter("nekoq_state_defrags_total", "failed"))
		a.pollAfter(time.Second)
		require.Equal(t, i+2, a.counter("nekoq_state_defrags_total", "failed"))
	}

	// A node that rejects writes already may use half of its reserve.
	a.free = 100 << 20
	require.Equal(t, 1, a.pollAfter(64*time.Minute))
}

func TestAutoDefragmentRunsUnlessSwitchedOff(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		node := Node{Disk: func() (int64, int64, error) { return 1 << 40, 0, nil }, Rank: func() int { return 0 }}
		cfg := lazy()
		cfg.DefragMinBytes, cfg.DefragDelay, cfg.NoAutoDefrag = 1<<20, 10*time.Millisecond, true
		f := open(t, Options{Config: cfg})
		f.backlog(20)
		shrunk := func() bool {
			size, _ := f.Sizes()
			return size < 1<<20
		}

		f.AutoDefragment(node)
		require.False(t, shrunk())

		f.opts.Config.NoAutoDefrag = false
		f.reopen()
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			f.AutoDefragment(node)
		}()
		wait.For(t, "the file shrinks", shrunk)
		require.NoError(t, f.Close())
		<-ended
	})
}

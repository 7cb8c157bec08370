package resume

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const year = 365 * 24 * time.Hour

var created = time.UnixMilli(epoch).Add(year)

func TestResume(t *testing.T) {
	// The backup is taken at the age of 100 s and restored at 400 s, with the head start.
	known, now := created.Add(40*time.Second), created.Add(340*time.Second)
	for name, tc := range map[string]struct {
		line    Line
		counter Counter
		want    uint64
		noRoom  bool
	}{
		"unused":                 {line: Root(100), want: 2000},
		"linear":                 {line: Linear(10), want: 4000},
		"quiet":                  {line: Root(100), counter: Counter{Reached: 100, Used: 100}, want: 2000},
		"a copy on the line":     {line: Root(100), counter: Counter{Reached: 1000, Used: 10}, want: 2000},
		"a copy after a burst":   {line: Root(100), counter: Counter{Reached: 1100, Used: 100}, want: 2000},
		"about to overtake":      {line: Root(100), counter: Counter{Reached: 400, Used: 400}, want: 8000},
		"a copy of the busy one": {line: Root(100), counter: Counter{Reached: 4000, Used: 400}, want: 8000},
		"above the line":         {line: Root(100), counter: Counter{Reached: 1500}, want: 8000},
		"no room":                {line: Root(100), counter: Counter{Reached: 100, Limit: 1000}, want: 550, noRoom: true},
		"beyond the limit":       {line: Root(100), counter: Counter{Reached: math.MaxUint64}, want: math.MaxUint64, noRoom: true},
	} {
		t.Run(name, func(t *testing.T) {
			tc.counter.Created, tc.counter.Known = created, known
			got, ok := tc.line.Resume(tc.counter, now)
			require.Equal(t, tc.want, got)
			require.Equal(t, tc.noRoom, !ok)
		})
	}
}

func TestAClockBehindTheBackupLowersNothing(t *testing.T) {
	known := created.Add(time.Hour)
	got, _ := Root(100).Resume(Counter{Created: created, Known: known, Reached: 6000}, time.Unix(0, 0))
	require.Greater(t, got, uint64(6000))

	revision := revisionLine(known)
	require.Greater(t, Revision(revision, known, time.Unix(0, 0)), revision+revisionStep)
}

func TestRestoresOfOneBackupRiseWhileTheLineCatchesUp(t *testing.T) {
	known := created.Add(40 * time.Second)
	for _, ahead := range []uint64{0, 1, 100, 264, 265, 5000} { // the line is at 1,000, and rises by 264 within the grace
		counter := Counter{Created: created, Known: known, Reached: 1000 + ahead}
		revision := revisionLine(known) + ahead*50_000
		lastNumber, lastRevision := counter.Reached, revision

		for delay := time.Second; delay < 3*grace; delay += time.Second {
			number, _ := Root(100).Resume(counter, known.Add(delay))
			require.Greater(t, number, lastNumber, "%d ahead, after %s", ahead, delay)
			lastNumber = number

			resumed := Revision(revision, known, known.Add(delay))
			require.Greater(t, resumed, lastRevision, "%d ahead, after %s", ahead, delay)
			lastRevision = resumed
		}
	}
}

// requireRising restores random backups of an original and its copies. Each cluster starts where restore puts it,
// issues up to perSecond numbers a second, and must start above all that came before it.
func requireRising(t *testing.T, start uint64, perSecond float64, restore func(backup Counter, now time.Time) uint64) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		running := Counter{Created: created, Known: created, Reached: start}
		var backups []Counter
		for range 30 {
			for range 1 + random.IntN(3) {
				elapsed := time.Second << random.IntN(15)
				issued := uint64(random.Float64() * perSecond * elapsed.Seconds())
				running.Known = running.Known.Add(elapsed)
				running.Reached += issued
				running.Used += issued
				backups = append(backups, running)
			}

			now := running.Known.Add(time.Second << random.IntN(10))
			restored := backups[random.IntN(len(backups))]
			restored.Reached = restore(restored, now)
			restored.Known = now
			require.Greater(t, restored.Reached, running.Reached, "seed %d", seed)
			running = restored
		}
	}
}

func TestAnySeriesOfRestoresRises(t *testing.T) {
	onLine := func(line Line) func(Counter, time.Time) uint64 {
		return func(backup Counter, now time.Time) uint64 {
			reached, _ := line.Resume(backup, now)
			return reached
		}
	}
	revision := func(backup Counter, now time.Time) uint64 { return Revision(backup.Reached, backup.Known, now) }

	t.Run("root", func(t *testing.T) { requireRising(t, 0, 4, onLine(Root(20_000))) })
	t.Run("linear", func(t *testing.T) { requireRising(t, 0, 2, onLine(Linear(10))) })
	t.Run("serial numbers", func(t *testing.T) {
		requireRising(t, 0, 4, func(backup Counter, now time.Time) uint64 {
			reached, _ := Serial(backup.Reached, backup.Known, now)
			return reached
		})
	})
	t.Run("revisions", func(t *testing.T) { requireRising(t, 0, 200_000, revision) })
	t.Run("revisions of a copy by an earlier release", func(t *testing.T) {
		requireRising(t, revisionLine(created)-revisionHeadStart+6e9, 200_000, revision)
	})
}

func TestRepeatedRestoresDoNotMultiplyABusyCounter(t *testing.T) {
	c := Counter{Created: created, Known: created.Add(year), Reached: 1e10, Used: 1e10}
	revision := uint64(1e15)
	for range 100 {
		now := c.Known.Add(time.Minute)
		c.Reached, _ = Root(20_000).Resume(c, now)
		revision = Revision(revision, c.Known, now) + 1
		c.Known = now
	}
	require.Less(t, c.Reached, uint64(headroom*steepness*1e10))
	require.Less(t, revision, uint64(1e15+3*revisionStep))
}

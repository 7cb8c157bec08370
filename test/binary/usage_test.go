package binary_test

import (
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	"nekoq/test/harness"
)

// withProfiles lets a usageLog request heap profiles.
const withProfiles = "http.pprof=true"

// usage is what a node holds at one time.
type usage struct {
	heapMiB, residentMiB    float64 // the live heap, and RssAnon
	goroutines, descriptors float64
	diskMiB                 float64
}

// usageLog samples and prints the usage of all nodes during a soak test.
type usageLog struct {
	c        *cluster
	start    time.Time
	interval time.Duration
	next     time.Time
	byNode   map[string][]usage
}

// usageSamples is the number of intervals into which a usageLog divides a run.
const usageSamples = 40

func (c *cluster) newUsageLog(run time.Duration) *usageLog {
	return &usageLog{c: c, start: time.Now(), interval: max(run/usageSamples, time.Second), byNode: map[string][]usage{}}
}

// sampleIfDue takes a sample if an interval has passed since the last. All nodes must be running.
func (l *usageLog) sampleIfDue() {
	if time.Now().Before(l.next) {
		return
	}
	l.next = time.Now().Add(l.interval)

	for _, n := range l.c.Nodes {
		l.saveHeapProfile(n)
		u := l.c.usageOf(n)
		l.byNode[n.ID] = append(l.byNode[n.ID], u)
		l.c.T.Logf("usage of %s after %v: heap %.1f MiB, RssAnon %.0f MiB, %.0f goroutines, %.0f descriptors, disk %.1f MiB",
			n.ID, time.Since(l.start).Round(time.Second), u.heapMiB, u.residentMiB, u.goroutines, u.descriptors, u.diskMiB)
	}
}

// saveHeapProfile makes a node collect its garbage, and writes the profile of what remains to the test's artifacts.
func (l *usageLog) saveHeapProfile(n *process.Nekoq) {
	t := l.c.T
	code, profile := harness.Call(t, n, "GET", "/debug/pprof/heap?gc=1", "")
	require.Equal(t, http.StatusOK, code, "the nodes need %s", withProfiles)

	name := fmt.Sprintf("heap-%s-%02d.pprof", n.ID, len(l.byNode[n.ID]))
	require.NoError(t, os.WriteFile(filepath.Join(t.ArtifactDir(), name), []byte(profile), 0o600))
}

func (c *cluster) usageOf(n *process.Nekoq) usage {
	const mib = 1 << 20

	_, resident := n.Memory()
	return usage{
		heapMiB:     c.metric(n, "go_memstats_heap_alloc_bytes") / mib,
		residentMiB: float64(resident) / mib,
		goroutines:  c.metric(n, "go_goroutines"),
		descriptors: c.metric(n, "process_open_fds"),
		diskMiB:     float64(sizeOfFiles(n.Dir)) / mib,
	}
}

// sizeOfFiles sums the files below dir. It skips those that the node removes meanwhile.
func sizeOfFiles(dir string) (size int64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return nil
		}
		if info, err := entry.Info(); err == nil {
			size += info.Size()
		}
		return nil
	})
	return size
}

// requireNoGrowth fails the test for each figure that still grows in the second half of the run.
func (l *usageLog) requireNoGrowth() {
	for _, figure := range []struct {
		name  string
		of    func(usage) float64
		noise float64
	}{
		{"heap in MiB", func(u usage) float64 { return u.heapMiB }, 2},
		{"RssAnon in MiB", func(u usage) float64 { return u.residentMiB }, 16},
		{"goroutines", func(u usage) float64 { return u.goroutines }, 10},
		{"descriptors", func(u usage) float64 { return u.descriptors }, 5},
		{"disk use in MiB", func(u usage) float64 { return u.diskMiB }, 4},
	} {
		for _, n := range l.c.Nodes {
			var series []float64
			for _, u := range l.byNode[n.ID] {
				series = append(series, figure.of(u))
			}
			assert.False(l.c.T, keepsGrowing(series, figure.noise), "%s of %s keeps growing: %.1f", figure.name, n.ID, series)
		}
	}
}

// keepsGrowing reports whether the whole last quarter of a series is clearly above its whole second quarter. In the
// first quarter the caches fill. Comparing extremes ignores the rise and fall between two compactions.
func keepsGrowing(series []float64, noise float64) bool {
	const tolerance = 1.05

	quarter := len(series) / 4
	early := slices.Max(series[quarter : 2*quarter])
	late := slices.Min(series[len(series)-quarter:])
	return late > tolerance*early+noise
}

func TestOnlyLastingGrowthCounts(t *testing.T) {
	for name, c := range map[string]struct {
		at   func(i float64) float64
		want bool
	}{
		"doubles":      {func(i float64) float64 { return 40 + i }, true},
		"constant":     {func(float64) float64 { return 40 }, false},
		"cache fills":  {func(i float64) float64 { return 40 + 5*min(i, 15) }, false},
		"is compacted": {func(i float64) float64 { return 40 + float64(int(i)%7*10) }, false},
	} {
		var series []float64
		for i := range usageSamples {
			series = append(series, c.at(float64(i)))
		}
		assert.Equal(t, c.want, keepsGrowing(series, 2), name)
	}
}

// Package heap tunes the Go runtime's memory management for a server. Its effects are process-wide, so a node
// that is embedded in another program does not use it.
package heap

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"nekoq/internal/wake"
)

// Go collects garbage each time the heap has doubled. A node with a small heap would do so fifty times a
// second under load, and spend a fifth of its CPU time on it. So while the node is busy, a small heap may
// grow by garbageBytes before it is collected.
const (
	garbageBytes   = 64 << 20
	defaultPercent = 100  // the default of GOGC
	maxPercent     = 1000 // bounds the garbage when the live heap grows suddenly

	// The node is busy if it has allocated more than busyBytes since the last collection, at more than
	// busyBytesPerSecond. The time alone would not do: the larger heap itself makes collections rare.
	busyBytes          = 2 << 20
	busyBytesPerSecond = 2 << 20
)

// Pace adjusts the GC percentage after each collection, until done is closed. It returns immediately, and does
// nothing if GOGC is set.
func Pace(done <-chan struct{}) {
	if os.Getenv("GOGC") != "" {
		return
	}
	p := &pacer{percent: defaultPercent, last: time.Now()}
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/allocs:bytes"}}

	// A finalizer that registers itself again runs after every collection.
	type sentinel struct{ _ [16]byte }
	var afterCycle func(*sentinel)
	afterCycle = func(*sentinel) {
		if wake.IsClosed(done) {
			debug.SetGCPercent(defaultPercent)
			return
		}
		metrics.Read(sample)
		p.adapt(time.Now(), sample[0].Value.Uint64(), sample[1].Value.Uint64(), debug.SetGCPercent)
		runtime.SetFinalizer(&sentinel{}, afterCycle)
	}
	runtime.SetFinalizer(&sentinel{}, afterCycle)
}

// pacer holds the measurements of the last collection.
type pacer struct {
	percent   int
	last      time.Time
	allocated uint64
}

// adapt calls set if the GC percentage should change by more than about a quarter. live is the number of bytes
// that survived the last collection, and allocated the total since the process started.
func (p *pacer) adapt(now time.Time, live, allocated uint64, set func(percent int) int) {
	bytes := float64(allocated - p.allocated)
	busy := bytes > busyBytes && bytes > busyBytesPerSecond*now.Sub(p.last).Seconds()
	p.last, p.allocated = now, allocated

	want := defaultPercent
	if busy {
		want = min(max(defaultPercent, int(garbageBytes*100/max(live, 1))), maxPercent)
	}
	if want > p.percent*5/4 || want < p.percent*4/5 {
		p.percent = want
		set(want)
	}
}

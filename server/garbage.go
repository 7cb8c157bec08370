package server

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// Go collects garbage each time the heap has doubled. A node that holds little would do so fifty
// times a second under load, and spend a fifth of its processor time on it. So while it is busy, a
// small heap may grow by garbageBytes before it is collected.
const (
	garbageBytes = 64 << 20
	usualPercent = 100  // Go's own: the heap may double
	mostPercent  = 1000 // a heap that grows at once can't run away
	// A collection that follows the one before within busyWithin, with more than busyBytes allocated
	// between them, is one under load.
	busyWithin = time.Second
	busyBytes  = 2 << 20
)

// paceCollector adapts the collector after each of its cycles, until done is closed. It leaves a
// process alone whose environment sets GOGC.
func paceCollector(done <-chan struct{}) {
	if os.Getenv("GOGC") != "" {
		return
	}
	p := &collectorPace{percent: usualPercent, last: time.Now(), sample: []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/allocs:bytes"}}}

	// A finalizer runs after each cycle when it sets itself anew.
	type sentinel struct{ _ [16]byte }
	var afterCycle func(*sentinel)
	afterCycle = func(*sentinel) {
		select {
		case <-done:
			debug.SetGCPercent(usualPercent)
			return
		default:
		}
		metrics.Read(p.sample)
		p.adapt(time.Now(), p.sample[0].Value.Uint64(), p.sample[1].Value.Uint64(), debug.SetGCPercent)
		runtime.SetFinalizer(&sentinel{}, afterCycle)
	}
	runtime.SetFinalizer(&sentinel{}, afterCycle)
}

// collectorPace is what is known of the last cycle.
type collectorPace struct {
	percent   int
	last      time.Time
	allocated uint64
	sample    []metrics.Sample
}

// adapt sets how much garbage there may be, where that changes much. live are the bytes that the last
// cycle found in use, allocated those since the start of the process.
func (p *collectorPace) adapt(now time.Time, live, allocated uint64, set func(percent int) int) {
	busy := now.Sub(p.last) < busyWithin && allocated-p.allocated > busyBytes
	p.last, p.allocated = now, allocated

	want := usualPercent
	if busy {
		want = min(max(usualPercent, int(garbageBytes*100/max(live, 1))), mostPercent)
	}
	if want > p.percent*5/4 || want < p.percent*4/5 {
		p.percent = want
		set(want)
	}
}

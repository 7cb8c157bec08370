package group

import "time"

// baseWindow is how long a minimum stays valid: one to two times this long. The network or the disk may
// have become slower since.
const baseWindow = 3 * time.Second

// latency tracks how long batches take.
type latency struct {
	mean time.Duration
	base time.Duration // the recent minimum: the round trips and the sync without load

	windowMin time.Duration
	windowEnd time.Time
}

func (t *latency) observe(d time.Duration, now time.Time) {
	if t.windowEnd.IsZero() {
		t.mean, t.windowMin = d, d
	}
	if now.After(t.windowEnd) {
		t.base, t.windowMin, t.windowEnd = t.windowMin, d, now.Add(baseWindow)
	}

	t.mean += (d - t.mean) / 8
	t.base, t.windowMin = min(t.base, d), min(t.windowMin, d)
}

// queuing returns how long batches wait for processors or disks. A quarter of the base counts as jitter.
func (t *latency) queuing() time.Duration { return max(t.mean-t.base*5/4, 0) }

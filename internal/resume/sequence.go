package resume

import "time"

// All streams share one line, which rises faster than a stream takes messages. It starts at a fixed time, because
// a backup lacks the creation time of a stream, and each restore or move sets a new one.
const sequencesPerSecond = 1_000_000

// Sequence returns the last sequence of a stream after a loss. ok is false if another restore may choose the same.
// A stream that was above the line when it was saved gets a steeper one, also after the line has passed its sequence.
func Sequence(last uint64, saved, now time.Time) (_ uint64, ok bool) {
	counter := Counter{Created: time.UnixMilli(epoch), Known: saved, Reached: last}
	return Linear(sequencesPerSecond).Resume(counter, now)
}

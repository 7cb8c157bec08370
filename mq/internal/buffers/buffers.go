// Package buffers charges the input and output of AMQP and MQTT connections to their listener's memory budget.
package buffers

import (
	"sync/atomic"
	"time"

	"nekoq/services/doors"
)

const (
	// UncountedBytes is the step in which memory is taken from the budget. The first step is free, so
	// small messages flow under any load.
	UncountedBytes = 16 << 10
	// RetryDelay is how long a connection waits before it asks for memory again.
	RetryDelay = 20 * time.Millisecond
	// MaxRetryDelay is the longest such wait.
	MaxRetryDelay = 5 * time.Second
)

// Reservation is the memory of a connection's input or output. Its user synchronizes access to Used, Taken and Add.
type Reservation struct {
	doors.Holder
	Used, Taken int
}

// Init names the listener whose memory is used, and the owner that is evicted if it stalls.
func (r *Reservation) Init(door *doors.Door, owner doors.Owner) {
	r.Share = door.Memory
	r.Owner = owner
}

// Add changes the reservation by n bytes, unless the budget lacks them.
func (r *Reservation) Add(n int) bool {
	need := (r.Used + n) / UncountedBytes * UncountedBytes
	if need > r.Taken && !r.Take(int64(need-r.Taken)) {
		return false
	}
	if need < r.Taken {
		r.Return(int64(r.Taken - need))
	}
	r.Used += n
	r.Taken = need
	return true
}

// Stall measures how long a connection has made no progress.
type Stall struct{ since atomic.Pointer[time.Time] }

// Begin starts the measurement, unless it is running.
func (s *Stall) Begin() { s.since.CompareAndSwap(nil, new(time.Now())) }

// End records progress.
func (s *Stall) End() { s.since.Store(nil) }

// Exceeds reports whether the measurement has been running for longer than d.
func (s *Stall) Exceeds(d time.Duration) bool {
	since := s.since.Load()
	return since != nil && time.Since(*since) > d
}

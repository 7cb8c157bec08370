// Package flood keeps a flood of messages from starving consumers.
//
// A listener has one command in flight for a producer, and a pool or a dispatcher has one take. Each takes as long as
// the entries before it, so they share the node by the size of their commands. A consumer's prefetch limits a take
// to a few hundred messages, while a producer fills every command with a thousand.
package flood

import (
	"sync"
	"time"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/replica"
)

// maxBesideConsumers is the usual prefetch of one consumer.
const maxBesideConsumers = 200

const (
	// consumingFor is how long consumers count as active after a delivery or an acknowledgement.
	consumingFor = 100 * time.Millisecond
	// maxPause separates two floods. A delivery between them says nothing about the second.
	maxPause = time.Second
)

// Limiter sizes the commands that batch the messages of producers. The zero value is ready to use, and safe for
// concurrent use.
type Limiter struct {
	mu        sync.Mutex
	stamp     uint64 // of the last change to a hold
	changedAt time.Time
	checkedAt time.Time
}

// Share returns how many of the waiting messages the next command may have.
func (l *Limiter) Share(r replica.Viewer, waiting int) int {
	if waiting <= maxBesideConsumers {
		return waiting
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	now := time.Now()
	stamp, _ := r.Written(queuetable.Held)
	if stamp != l.stamp && now.Sub(l.checkedAt) < maxPause {
		l.changedAt = now
	}
	l.stamp, l.checkedAt = stamp, now

	if now.Sub(l.changedAt) > consumingFor {
		return waiting
	}
	return maxBesideConsumers
}

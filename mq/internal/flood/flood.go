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

// consumingFor is how long consumers count as active after a delivery or an acknowledgement.
const consumingFor = 100 * time.Millisecond

// Limiter sizes the commands that batch the messages of producers. The zero value is ready to use, and safe for
// concurrent use.
type Limiter struct {
	mu        sync.Mutex
	stamp     uint64 // of the last change to a hold
	changedAt time.Time
}

// Share returns how many of the waiting messages the next command may have.
func (l *Limiter) Share(r replica.Viewer, waiting int) int {
	if waiting <= maxBesideConsumers {
		return waiting
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if stamp, _ := r.Written(queuetable.Held); stamp != l.stamp {
		l.stamp, l.changedAt = stamp, time.Now()
	}
	if time.Since(l.changedAt) > consumingFor {
		return waiting
	}
	return maxBesideConsumers
}

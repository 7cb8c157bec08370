package group

import (
	"time"

	"nekoq/services/command"
)

// lane holds the waiting proposals of one service in order, and its recent load. Queue.mu guards it.
type lane struct {
	service    command.Kind
	head, tail *proposal
	count      int
	bytes      int64

	inflight     int   // commands in unfinished batches
	inflightCost int64 // their total cost
	extraWork    int64 // moving average of how far a command's work exceeds its size
	writers      int   // commands that were waiting or in flight when its last batch finished

	waitingSince time.Time // when it last ceased to be empty
	lastTaken    time.Time
	lastFinished time.Time
}

// laneLocked returns the lane of a service, and creates it on first use.
func (q *Queue) laneLocked(service command.Kind) *lane {
	for _, l := range q.lanes {
		if l.service == service {
			return l
		}
	}

	l := &lane{service: service}
	q.lanes = append([]*lane{l}, q.lanes...)
	return l
}

func (l *lane) push(p *proposal, now time.Time) {
	if l.count == 0 {
		l.head, l.waitingSince = p, now
	} else {
		l.tail.next = p
	}
	l.tail, p.lane = p, l
	l.count++
	l.bytes += p.size
}

func (l *lane) pop() *proposal {
	p := l.head
	if l.head, p.next = p.next, nil; l.head == nil {
		l.tail = nil
	}
	l.count--
	l.bytes -= p.size
	return p
}

// nextCost estimates the bytes that the oldest proposal will cost to replicate and apply.
func (l *lane) nextCost() int64 { return l.head.size + l.extraWork }

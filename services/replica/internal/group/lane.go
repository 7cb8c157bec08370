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
	followers  int // see proposal.isFollower

	inflight     int   // commands in unfinished batches
	inflightCost int64 // their total cost
	extraWork    int64 // moving average of how far a command's work exceeds its size
	writers      int   // the recent peak of commands waiting or in flight
	writersAge   int   // batches since that peak
	bulk         bool  // see bulkCost

	waitingSince time.Time // when it last ceased to be empty
	lastWrite    time.Time // the arrival of its last command that was no housekeeping
	lastTaken    time.Time
	lastFinished time.Time
	pausedUntil  time.Time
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
	if !p.isHousekeeping {
		l.lastWrite = now
	}
	if p.isFollower() {
		l.followers++
	}
}

func (l *lane) isActive(now time.Time) bool { return now.Sub(l.lastWrite) < activeFor }

func (l *lane) pop() *proposal {
	p := l.head
	l.head, p.next = p.next, nil
	if l.head == nil {
		l.tail = nil
	}
	l.count--
	l.bytes -= p.size
	if p.isFollower() {
		l.followers--
	}
	return p
}

// nextCost estimates the bytes that the oldest proposal will cost to replicate and apply.
func (l *lane) nextCost() int64 { return l.head.size + l.extraWork }

// peakBatches is for how many batches a peak of writers is remembered. At any one moment, some writers
// are between two commands.
const peakBatches = 8

// measureLoad is called when a batch of the lane finishes, while its commands still count as in flight.
func (l *lane) measureLoad(now time.Time) {
	outstanding := l.count + l.inflight
	l.writersAge++
	if outstanding >= l.writers || outstanding == 1 || l.writersAge > peakBatches {
		l.writers, l.writersAge = outstanding, 0
	}

	l.bulk = outstanding > 1 && l.inflightCost+l.bytes >= bulkCost
	l.lastFinished = now
}

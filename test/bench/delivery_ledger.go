package main

import (
	"encoding/binary"
	"fmt"
	"sync"
	"time"
)

// stampSize is the length of the number and the publish time with which a message begins.
const stampSize = 16

// messageLedger numbers the messages of a row, and finds those that arrive twice or were never sent.
type messageLedger struct {
	began time.Time

	mu        sync.Mutex
	arrived   []bool // by message number
	total     messageCounts
	timing    bool
	latencies []time.Duration
	lastFault error
}

// messageCounts are totals over all rounds. A duplicate does not count as delivered, so it cannot hide a loss.
type messageCounts struct{ confirmed, delivered int }

func newMessageLedger() *messageLedger { return &messageLedger{began: time.Now()} }

// stamp writes the next number and the time into a message that is about to be published.
func (l *messageLedger) stamp(body []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	binary.BigEndian.PutUint64(body, uint64(len(l.arrived)))
	binary.BigEndian.PutUint64(body[8:], uint64(time.Since(l.began)))
	l.arrived = append(l.arrived, false)
}

func (l *messageLedger) confirm() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total.confirmed++
}

// deliver is the consumers' handler.
func (l *messageLedger) deliver(body []byte) {
	now := time.Since(l.began)
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(body) < stampSize {
		l.lastFault = fmt.Errorf("a message of only %d bytes was delivered", len(body))
		return
	}

	number, published := binary.BigEndian.Uint64(body), time.Duration(binary.BigEndian.Uint64(body[8:]))
	switch {
	case number >= uint64(len(l.arrived)):
		l.lastFault = fmt.Errorf("message %d was delivered, but never published", number)
	case l.arrived[number]:
		l.lastFault = fmt.Errorf("message %d was delivered twice", number)
	default:
		l.arrived[number] = true
		l.total.delivered++
		if l.timing {
			l.latencies = append(l.latencies, now-published)
		}
	}
}

// recordLatencies switches the timing of deliveries on or off, and returns the times since the last call.
func (l *messageLedger) recordLatencies(on bool) []time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	recorded := l.latencies
	l.timing, l.latencies = on, nil
	return recorded
}

func (l *messageLedger) counts() messageCounts {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.total
}

// fault returns an error if any delivery was wrong.
func (l *messageLedger) fault() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastFault
}

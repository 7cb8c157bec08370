package filter

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/sleep"
)

// throttle delays the input of clients that publish to a paused subject. It searches the input and does
// not parse it, so it costs nothing while there is no pause. A payload that looks like such a publish
// delays its sender too.
type throttle struct {
	mu     sync.Mutex // serializes updates of pauses
	pauses atomic.Pointer[[]subjectPause]
}

type subjectPause struct {
	operation []byte // the text that identifies a PUB or HPUB to the subject
	until     time.Time
}

// pause throttles the publishers of subject for the duration d. The subject may contain wildcards.
func (t *throttle) pause(subject string, d time.Duration) {
	literal, _, hasWildcard := strings.Cut(strings.ReplaceAll(subject, ">", "*"), "*")
	if !hasWildcard {
		literal += " "
	}
	t.update(subjectPause{[]byte("PUB " + literal), time.Now().Add(d)})
}

// update adds pauses and removes those that have ended.
func (t *throttle) update(pauses ...subjectPause) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if prev := t.pauses.Load(); prev != nil {
		pauses = append(pauses, *prev...)
	}

	now := time.Now()
	if pauses = slices.DeleteFunc(pauses, func(p subjectPause) bool { return !p.until.After(now) }); len(pauses) > 0 {
		t.pauses.Store(&pauses)
	} else {
		t.pauses.Store(nil)
	}
}

// delayOf returns how long the current pauses delay input.
func (t *throttle) delayOf(input []byte) time.Duration {
	pauses := t.pauses.Load()
	if pauses == nil {
		return 0
	}

	for _, p := range *pauses { // the newest first
		remaining := time.Until(p.until)
		if remaining <= 0 {
			t.update()
			break
		}
		if bytes.Contains(input, p.operation) {
			return remaining
		}
	}
	return 0
}

// PausePublishers stops reading from the clients that publish to a subject, for the duration d.
func (l *Listener) PausePublishers(subject string, d time.Duration) { l.throttle.pause(subject, d) }

// throttleInput blocks until a client's input may be passed to the server, or its connection is closed.
func (l *Listener) throttleInput(input []byte, closed <-chan struct{}) {
	for delay := l.throttle.delayOf(input); delay > 0; delay = l.throttle.delayOf(input) {
		l.deps.Throttled.Add(delay.Seconds())
		if !sleep.Unless(closed, delay) {
			return
		}
	}
}

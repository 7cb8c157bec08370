// Package loglimit keeps remote clients from flooding the log. A Limit is safe for concurrent use.
package loglimit

import (
	"sync"
	"time"
)

// Limit rate-limits log lines that remote clients can cause.
type Limit struct {
	mu    sync.Mutex
	since time.Time
	lines int
}

// Allow counts a line, and reports whether it is among the first maxLines of the current period.
func (l *Limit) Allow(maxLines int, period time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); now.Sub(l.since) > period {
		l.since = now
		l.lines = 0
	}
	l.lines++
	return l.lines <= maxLines
}

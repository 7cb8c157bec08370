package broker

import (
	"sync"
	"time"
)

// logLimit rate-limits log lines that remote clients can cause.
type logLimit struct {
	mu    sync.Mutex
	since time.Time
	lines int
}

// allow counts a line, and reports whether it is among the first maxLines of the current period.
func (l *logLimit) allow(maxLines int, period time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); now.Sub(l.since) > period {
		l.since, l.lines = now, 0
	}
	l.lines++
	return l.lines <= maxLines
}

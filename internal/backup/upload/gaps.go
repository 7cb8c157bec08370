package upload

import (
	"slices"
	"sync"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/logtail"
)

// gapLedger has the gaps of the event logs. Each segment repeats them, and a new leader gets them from all
// segments that it reads, so they outlast the loss of the last one. It is safe for concurrent use.
type gapLedger struct {
	mu   sync.Mutex
	gaps []logtail.Gap // replaced, and never changed
}

func (l *gapLedger) add(gaps []logtail.Gap) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.gaps = logtail.MergeGaps(l.gaps, gaps)
}

// addStored adds the gaps of a segment, whose part for event logs may be nil.
func (l *gapLedger) addStored(logs *backuprepo.EventLogs) {
	if logs != nil {
		l.add(logs.Gaps)
	}
}

// forgetExpired drops the gaps before the oldest full backup. It keeps those after cutoff, because an older
// backup that is missing may return.
func (l *gapLedger) forgetExpired(oldest backuprepo.Base, cutoff time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	hasExpired := func(g logtail.Gap) bool { return g.To.Before(oldest.Time) && g.To.Before(cutoff) }
	l.gaps = slices.DeleteFunc(slices.Clone(l.gaps), hasExpired)
}

// list returns a slice that the caller must not modify.
func (l *gapLedger) list() []logtail.Gap {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.gaps
}

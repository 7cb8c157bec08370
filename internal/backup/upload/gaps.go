package upload

import (
	"slices"
	"sync"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/logtail"
	"nekoq/services/command"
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

// gapsOfDeleted returns a gap for each log that has a stored position, but no longer exists. Nobody can tell what
// it took after that position.
func gapsOfDeleted(start logtail.Start, existing map[uint64]logtail.Position, now time.Time) (gaps []logtail.Gap) {
	for _, p := range start.Positions {
		if _, exists := existing[p.Topic]; !exists {
			gaps = append(gaps, logtail.Gap{Topic: p.Name, From: start.Moment, To: now})
		}
	}
	return gaps
}

// maxLookInterval is the longest time between two looks of the reader while the uploads keep up.
const maxLookInterval = 3 * time.Second

// noteLook notes that the reader is about to list the topics. If it has not done so for long, as at the start of
// a term or after a store that hung, a whole log may have come and gone.
func (e *eventLogUploader) noteLook() {
	applied, _ := e.Machine.Applied()
	if time.Since(e.lookedAt) > maxLookInterval {
		e.gaps.add(e.gapsOfUnseen(e.lookedTo+1, applied))
	}
	e.lookedAt = time.Now()
	e.lookedTo = applied
}

// gapsOfUnseen returns the period in which a range of entries may have both created and deleted an event log.
// It goes by the kinds of their commands, so the gap has no name, and other topics cause one too.
func (e *eventLogUploader) gapsOfUnseen(first, last uint64) []logtail.Gap {
	var gap logtail.Gap
	inspect := func(cmd *command.Command) error {
		if gap.From.IsZero() && e.Machine.Contains(cmd.Kind, cmd.Payload, e.CreatesTopic) {
			gap.From = time.Unix(0, cmd.Time)
		} else if !gap.From.IsZero() && e.Machine.Contains(cmd.Kind, cmd.Payload, e.DeletesTopic) {
			gap.To = time.Unix(0, cmd.Time)
		}
		return nil
	}

	for index := first; index <= last; index++ {
		_, data, err := e.Log.Entry(index)
		if err != nil { // the uploader cannot store it either, so its moments are not offered
			break
		}
		if data != nil {
			_ = command.ParseBatch(data, inspect) // it has been applied
		}
	}

	if gap.To.IsZero() {
		return nil
	}
	return []logtail.Gap{gap}
}

package mqtttable

import (
	"nekoq/mq/internal/mqtttopic"
	"nekoq/services/record"
	"nekoq/services/state"
)

// MaxScanned limits the rows that a RetainedScan should read in one step.
const MaxScanned = 4096

// RetainedScan finds the retained messages that match a filter, in steps.
type RetainedScan struct {
	Filter string // "" for all
	From   string // the next topic
	Done   bool

	// readsAll keeps it from skipping, for the appliers of the release, whose results depend on the rows read.
	readsAll bool
}

// missesBeforeSkip is how many rows in succession must fail to match before a scan seeks, which costs about as much.
const missesBeforeSkip = 8

// Next calls fn for the next messages that have not expired, and returns how many rows it has read. If fn
// returns false, the next step begins with that message.
func (s *RetainedScan) Next(r state.Reader, maxRows int, now uint64, fn func(topic string, m *RetainedMessage) bool) (rows int, err error) {
	start := ""
	end := "\xff"
	if s.Filter != "" {
		start, end = mqtttopic.Range(s.Filter)
	}

	misses := 0
	visit := func(key, row []byte) bool {
		s.From = string(key)
		s.Done = rows < maxRows
		rows++
		if !s.Done {
			return false
		}

		if s.Filter != "" && !mqtttopic.Matches(s.Filter, s.From) {
			if !s.readsAll {
				misses++
			}
			return misses < missesBeforeSkip
		}
		misses = 0

		var m RetainedMessage
		m, err = record.Decode[RetainedMessage](row)
		s.Done = err == nil && (m.IsExpired(r, now) || fn(s.From, &m))
		return s.Done
	}

	s.Done = true
	for from := max(start, s.From); from < end; from = mqtttopic.Skip(s.Filter, s.From) {
		misses = 0
		r.Scan(Retained, []byte(from), []byte(end), visit)
		if misses < missesBeforeSkip {
			break
		}
	}
	return rows, err
}

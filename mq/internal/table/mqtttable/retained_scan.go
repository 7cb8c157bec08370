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
}

// Next calls fn for the next messages that have not expired, and returns how many rows it has read. If fn
// returns false, the next step begins with that message.
func (s *RetainedScan) Next(r state.Reader, maxRows int, now uint64, fn func(topic string, m *RetainedMessage) bool) (rows int, err error) {
	start := ""
	end := "\xff"
	if s.Filter != "" {
		start, end = mqtttopic.Range(s.Filter)
	}

	s.Done = true
	r.Scan(Retained, []byte(max(start, s.From)), []byte(end), func(key, row []byte) bool {
		s.From = string(key)
		s.Done = rows < maxRows
		rows++
		if s.Done && (s.Filter == "" || mqtttopic.Matches(s.Filter, s.From)) {
			var m RetainedMessage
			m, err = record.Decode[RetainedMessage](row)
			s.Done = err == nil && (m.IsExpired(r, now) || fn(s.From, &m))
		}
		return s.Done
	})
	return rows, err
}

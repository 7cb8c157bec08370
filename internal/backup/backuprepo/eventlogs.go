package backuprepo

import (
	"slices"
	"time"

	"nekoq/internal/backup/logtail"
	"nekoq/services/backup/api"
	"nekoq/services/record"
)

// EventLogs is the part of a segment that continues the event logs.
//
// Only a segment with new log entries has changes. Its loss is thus a gap in the log, and a full backup has all
// changes of the segments up to its index.
type EventLogs struct {
	EventLogProgress
	// Revision is the store revision of the state when the changes were read.
	Revision uint64
	Changes  []logtail.Change

	// Positions are for the next leader. They are those that have changed since the segment Checkpoint, which has all.
	// Checkpoint is zero in such a segment itself.
	Positions  []logtail.Position
	Checkpoint Segment
}

// MaxBehind limits EventLogProgress.Behind.
const MaxBehind = 5

// EventLogProgress says how complete the event logs are in the segments so far.
type EventLogProgress struct {
	// Moment is when they were current: they have every message that was acknowledged before it.
	Moment time.Time `json:"moment"`
	// Behind names the first of the logs that do not reach the segment's time.
	Behind []string `json:"behind,omitempty"`
	// GapAt is the index of the last segment before which something was missed, or 0. A full backup from there on has it.
	GapAt uint64 `json:"gap_at,omitempty"`
	// Gaps has the periods in which something was missed, as far as they have not expired.
	Gaps []logtail.Gap `json:"gaps,omitempty"`
}

// MayBeBehind reports whether an event log may reach only Moment.
func (p *EventLogProgress) MayBeBehind(topic string) bool {
	return len(p.Behind) == MaxBehind || slices.Contains(p.Behind, topic)
}

// Fields defines the stored encoding.
func (e *EventLogs) Fields(c *record.Codec) {
	c.Time(&e.Moment)
	record.List(c, &e.Behind, (*record.Codec).String)
	c.Uint(&e.GapAt)
	c.Uint(&e.Revision)
	record.List(c, &e.Changes, record.Struct)

	record.List(c, &e.Positions, record.Struct)
	c.Uint(&e.Checkpoint.First)
	c.Uint(&e.Checkpoint.Last)
	c.Time(&e.Checkpoint.Time)
	c.Int(&e.Checkpoint.Bytes)

	if c.More(len(e.Gaps) > 0) {
		record.List(c, &e.Gaps, record.Struct)
	}
}

// Size returns about how many bytes the changes take.
func (e *EventLogs) Size() (size int64) {
	for i := range e.Changes {
		size += int64(e.Changes[i].Size())
	}
	return size
}

// EventLogTolerance is how far event logs may be behind the state while the uploads keep up.
const EventLogTolerance = 2 * time.Second

// unread returns what the logs that are behind lack up to end, until they catch up.
func (p *EventLogProgress) unread(end time.Time) (gaps []logtail.Gap) {
	switch {
	case end.Sub(p.Moment) <= EventLogTolerance:
		return nil
	case len(p.Behind) == MaxBehind:
		return []logtail.Gap{{From: p.Moment, To: end}}
	}

	for _, topic := range p.Behind {
		gaps = append(gaps, logtail.Gap{Topic: topic, From: p.Moment, To: end})
	}
	return gaps
}

// DescribeGaps returns the times at which event logs may lack messages, within the first and the last of the periods.
func (p *EventLogProgress) DescribeGaps(bases []Base, periods []api.Period) (described []api.EventLogGap) {
	if len(periods) == 0 {
		return nil
	}
	begin := periods[0].From
	end := periods[len(periods)-1].To

	for _, gap := range logtail.MergeGaps(p.Gaps, p.unread(end)) {
		d := api.EventLogGap{Topic: gap.Topic, From: gap.From.UTC().Truncate(time.Millisecond), To: endOfGap(gap, bases, end)}
		if d.From.Before(begin) {
			d.From = begin
		}
		if d.To.After(end) {
			d.To = end
		}
		if d.From.Before(d.To) {
			described = append(described, d)
		}
	}
	return described
}

// endOfGap returns the last moment of a gap, or end while no full backup has closed it.
func endOfGap(gap logtail.Gap, bases []Base, end time.Time) time.Time {
	if !gap.Open {
		return gap.To.UTC().Truncate(time.Millisecond)
	}
	for _, b := range bases {
		if !b.Incomplete && !b.Time.Before(gap.To) {
			return b.Time
		}
	}
	return end
}

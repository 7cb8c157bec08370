package logtail

import (
	"context"
	"maps"
	"slices"
	"time"
)

// standIn is the Reader of a leader without a broker. It reads nothing, but hands the positions on to the next
// leader, and reports all logs as behind meanwhile.
type standIn struct {
	topics func() []Topic
	err    error

	positions map[uint64]Position // of the existing logs
	moment    time.Time
	missed    []Gap // of the logs that were deleted since the last Read
	hasNews   bool
}

// NewStandIn returns a Reader for a node that cannot read event logs, for the reason err. topics lists them.
func NewStandIn(start Start, topics func() []Topic, err error) Reader {
	s := &standIn{topics: topics, err: err, positions: map[uint64]Position{}, moment: start.Moment}
	s.list(start.Moment)
	for _, p := range start.Positions {
		if _, exists := s.positions[p.Topic]; exists {
			s.positions[p.Topic] = p
		}
	}
	return s
}

// list makes the positions agree with the topics.
func (s *standIn) list(now time.Time) {
	exists := map[uint64]bool{}
	for _, topic := range s.topics() {
		exists[topic.Number] = true
		if _, isKnown := s.positions[topic.Number]; !isKnown {
			s.positions[topic.Number] = Position{Identity: Identity{Topic: topic.Number}, Name: topic.Name}
			s.hasNews = true
		}
	}

	for number, p := range s.positions {
		if !exists[number] {
			s.missed = append(s.missed, Gap{Topic: p.Name, From: s.moment})
			delete(s.positions, number)
			s.hasNews = true
		}
	}
	if len(s.positions) == 0 {
		s.moment = now
	}
}

// Pending implements Reader.
func (s *standIn) Pending(now time.Time) bool {
	s.list(now)
	return s.hasNews
}

// Read implements Reader.
func (s *standIn) Read(_ context.Context, now time.Time, _ int) Batch {
	s.list(now)
	batch := Batch{Moment: s.moment, Missed: s.missed}
	s.missed = nil
	s.hasNews = false

	for _, p := range s.positions {
		batch.Behind = append(batch.Behind, p.Name)
		batch.Err = s.err
	}
	slices.Sort(batch.Behind)
	return batch
}

// Positions implements Reader.
func (s *standIn) Positions() []Position { return slices.Collect(maps.Values(s.positions)) }

// Close implements Reader.
func (s *standIn) Close() {}

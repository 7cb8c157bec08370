package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"nekoq/internal/sleep"
	"nekoq/pipelines/connector"
)

// lane is a sequence of good records, as indexes in their batch, that one sink writes in order.
type lane []int

// openLanes opens one sink for each lane, if the sink that is open writes at least once.
func (a *attempt) openLanes(ctx context.Context, driver connector.SinkDriver) error {
	if _, transactional := a.sink.(connector.TransactionalSink); transactional {
		return nil
	}

	a.sink, a.sinks = nil, []connector.Sink{a.sink}
	for spec := a.env.Task.Spec.Sink.HTTP; spec != nil && len(a.sinks) < spec.Concurrency; {
		sink, err := driver.Open(ctx, a.env)
		if err != nil {
			return fmt.Errorf("sink: %w", err)
		}
		a.sinks = append(a.sinks, sink)
	}
	return nil
}

// plan divides the unsent records into rounds of concurrent lanes. Within a round, all records of a key share a lane.
// A truncate concerns all keys, so it is a round of its own.
func (s *shipment) plan() (rounds [][]lane) {
	round, laneOf, next := make([]lane, len(s.sinks)), map[string]int{}, 0
	round[0] = make(lane, 0, len(s.good)/len(round))
	for input, y := range s.yields {
		for i := y.from; i < y.to; i++ {
			switch {
			case s.stages[i] != unsent:
			case len(round) == 1:
				round[0] = append(round[0], i)
			case isTruncate(&s.good[i]):
				rounds, round = append(rounds, round, []lane{{i}}), make([]lane, len(round))
			default:
				key := s.keyOf(input, &s.good[i])
				if _, known := laneOf[key]; !known || key == "" {
					laneOf[key], next = next, (next+1)%len(round)
				}
				round[laneOf[key]] = append(round[laneOf[key]], i)
			}
		}
	}
	return append(rounds, round)
}

func isTruncate(r *connector.Record) bool {
	return r.Attribute("subject") == "" && strings.HasSuffix(r.Attribute("type"), ".truncate")
}

// keyOf returns what a result of an input keeps its order with, or "" if it needs no order.
func (s *shipment) keyOf(input int, r *connector.Record) string {
	if s.env.Task.Spec.Sink.HTTP.Unordered {
		return ""
	}
	key := cmp.Or(r.Attribute("kafkakey"), r.Attribute("kafkakeybase64"), r.Attribute("partitionkey"), r.Attribute("subject"))
	if s.queue != nil {
		return cmp.Or(s.queue.oldest().orders[input], key, r.Key)
	}
	return key
}

// send writes the rounds. After the first failure, the other lanes finish their writes and start no more.
func (s *shipment) send(ctx context.Context, rounds [][]lane) error {
	for _, round := range rounds {
		var lanes sync.WaitGroup
		failures := make([]error, len(round))
		for i, l := range round {
			if len(l) == 0 {
				continue
			}
			lanes.Go(func() {
				if failures[i] = s.sendLane(ctx, s.sinks[i], l); failures[i] != nil {
					s.halt(failures[i])
				}
			})
		}

		lanes.Wait()
		if cmp.Or(failures...) != nil {
			return context.Cause(s.starting)
		}
	}
	return nil
}

func (s *shipment) sendLane(ctx context.Context, sink connector.Sink, l lane) (err error) {
	defer recoverInto(&err, s.env.Logger)

	records := s.recordsOf(l)
	for failures := 0; len(l) > 0; {
		if !s.pacer.admit(s.starting, &s.env.Task.Spec) {
			return s.starting.Err()
		}
		n, err := s.writeTo(ctx, sink, connector.Batch{Records: records, Position: s.position})
		s.settle(nil, l[:n]...)
		if n > 0 {
			failures = 0
			s.pacer.noteSuccess()
		}
		if err == nil {
			l, records = l[n:], records[n:]
			continue
		}

		err = s.absorb(l, err)
		l = s.unsentOf(l)
		records = s.recordsOf(l)
		if err == nil {
			continue
		}
		if failures++; failures > sinkRetries || isFinal(err) || !sleep.For(s.starting, sinkRetryDelay) {
			return err
		}
		s.status.noteError(err)
	}
	return nil
}

func (s *shipment) writeTo(ctx context.Context, sink connector.Sink, b connector.Batch) (written int, err error) {
	s.status.beginWrite()
	defer func() { s.status.endWrite(written > 0 || err == nil || errors.As(err, &connector.Rejected{})) }()
	return sink.Write(ctx, b)
}

// absorb acts on what the error of a write says about records and pauses. It returns nil unless the sink has failed.
func (s *shipment) absorb(l lane, err error) error {
	if asked, ok := errors.AsType[connector.RetryAfter](err); ok {
		s.pacer.obey(asked)
		s.paused.Notify()
		err = asked.Err
	}

	if partial, ok := errors.AsType[connector.Partial](err); ok {
		for _, i := range partial.Written {
			s.settle(nil, l[i])
		}
		err = partial.Err
	}

	rejected, ok := errors.AsType[connector.Rejected](err)
	if !ok {
		return err
	}
	for _, r := range rejected {
		if s.spec.Load().Spec.OnError == nil {
			bad := s.good[l[r.Index]]
			bad.Err = r.Err
			if err := s.failOn(bad); err != nil {
				return err
			}
		}
		s.settle(r.Err, l[r.Index])
	}
	return nil
}

func (p *progress) unsentOf(l lane) lane {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(l, func(i int) bool { return p.stages[i] != unsent })
}

// recordsOf copies the records of a lane only if they are not adjacent.
func (b *batch) recordsOf(l lane) []connector.Record {
	if len(l) > 0 && l[len(l)-1]-l[0] == len(l)-1 {
		return b.good[l[0]:][:len(l)]
	}
	records := make([]connector.Record, len(l))
	for i, index := range l {
		records[i] = b.good[index]
	}
	return records
}

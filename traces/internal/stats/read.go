package stats

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"nekoq/traces/api"
)

// Step is a resolution at which metrics are kept.
type Step string

// The steps.
const (
	Minute Step = api.Minute
	Hour   Step = api.Hour
	Day    Step = api.Day
)

// Steps lists the steps, the finest first.
var Steps = []Step{Minute, Hour, Day}

// Length returns the length of a step.
func (s Step) Length() time.Duration {
	switch s {
	case Minute:
		return time.Minute
	case Hour:
		return time.Hour
	}
	return 24 * time.Hour
}

// Retention returns how long metrics are kept at this step.
func (s Step) Retention() time.Duration {
	const day = 24 * time.Hour
	switch s {
	case Minute:
		return 3 * day
	case Hour:
		return 30 * day
	}
	return 300 * day
}

func (s Step) seconds() int64 { return int64(s.Length() / time.Second) }

func (s Step) floor(unix int64) int64 { return unix - unix%s.seconds() }

// Query selects spans. Its period is widened to whole steps.
type Query struct {
	From, To  time.Time
	Step      Step
	Operation string // empty for the requests of a service
}

// Matches are the spans that a query selects. Whether Calls count depends on the requests that all nodes have.
type Matches[K comparable] struct {
	Requests Summaries[K] // or all spans of the query's operation
	Calls    Summaries[K] // those that services have made outside any request
}

// NewMatches returns empty matches.
func NewMatches[K comparable]() Matches[K] { return Matches[K]{Summaries[K]{}, Summaries[K]{}} }

// add adds the encoded summary of a series under key, if the query selects it.
func (m Matches[K]) add(q Query, s series, key K, summary []byte) error {
	switch {
	case q.Operation != "" && s.operation != q.Operation:
		return nil
	case q.Operation != "", s.role == roleRequest:
		return m.Requests.At(key).MergeEncoded(summary)
	case s.role == roleCall:
		return m.Calls.At(key).MergeEncoded(summary)
	}
	return nil
}

// buckets returns the buckets that make up the period. With coarse, it uses longer steps where they fit.
func (q Query) buckets(coarse bool) (buckets []bucket) {
	end := q.Step.floor(q.To.Add(-1).Unix()) + q.Step.seconds()
	for start := q.Step.floor(q.From.Unix()); start < end; {
		b := bucket{q.Step, start}
		for _, step := range Steps {
			if coarse && step.floor(start) == start && start+step.seconds() <= end {
				b.step = step
			}
		}
		buckets = append(buckets, b)
		start += b.step.seconds()
	}
	return buckets
}

// Totals returns summaries of the period. Requests has each wanted service that has any spans in it.
func (s *Stats) Totals(ctx context.Context, q Query, wanted func(service string) bool) (Matches[string], error) {
	// Over a long period, more names can have been in use than at any one time.
	totals, names := NewMatches[string](), newNames(limits{services: 2 * api.MaxServices})
	err := s.scan(ctx, q.buckets(true), wanted, func(_ bucket, key series, summary []byte) error {
		service := names.admit(key, time.Time{}).service
		if !wanted(service) {
			return nil
		}
		totals.Requests.At(service)
		return totals.add(q, key, service, summary)
	})
	return totals, err
}

// History returns the summaries of a service by the Unix time of each step, and those of all its operations.
func (s *Stats) History(ctx context.Context, q Query, service string) (points Matches[int64], operations Summaries[string], err error) {
	points, operations = NewMatches[int64](), Summaries[string]{}
	err = s.scan(ctx, q.buckets(false), func(name string) bool { return name == service }, func(b bucket, key series, summary []byte) error {
		if len(operations) >= 8*api.MaxOperations {
			operations = TopOperations(operations)
		}
		if err := operations.At(key.operation).MergeEncoded(summary); err != nil {
			return err
		}
		return points.add(q, key, b.start, summary)
	})
	return points, TopOperations(operations), err
}

// TopOperations keeps the api.MaxOperations most frequent operations, and merges the rest into api.Other.
// It consumes its argument.
func TopOperations(operations Summaries[string]) Summaries[string] {
	if len(operations) <= api.MaxOperations {
		return operations
	}
	all, top := Summaries[series]{}, Summaries[string]{}
	for name, summary := range operations {
		all[series{operation: name}] = summary
	}
	for key, summary := range trim(all, storedLimits) {
		top[key.operation] = summary
	}
	return top
}

// scan visits what the buckets hold, including the spans that were pending. It skips the damaged part of a file.
func (s *Stats) scan(ctx context.Context, buckets []bucket, wanted func(string) bool, visit func(bucket, series, []byte) error) error {
	s.flush()
	for _, b := range buckets {
		if err := ctx.Err(); err != nil {
			return err
		}
		s.flushMu.Lock()
		path, exists := s.files.path(b), s.files.index[b] != nil
		s.flushMu.Unlock()
		if !exists {
			continue
		}

		data, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		decodeFrames(data, wanted, func(key series, summary []byte) error { return visit(b, key, summary) })
	}
	return nil
}

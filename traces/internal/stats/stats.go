// Package stats derives metrics from spans: counts, errors and a DDSketch of durations,
// by service, operation and minute, hour and day.
//
// Memory holds only the spans of the last seconds, and a journal keeps them across a crash. A flush appends
// them to the files of their minute, hour and day, and queries read those files. Stats is safe for concurrent use.
package stats

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"
	"unique"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/collector/pdata/ptrace"

	"nekoq/internal/leader"
	"nekoq/services/clock"
	"nekoq/services/disk"
	"nekoq/services/errs"
)

const (
	writerName = "span metrics" // in the disk account

	flushInterval = 5 * time.Second

	// maxPending is the number of summaries in memory at which Add flushes before it continues.
	maxPending = 25_000

	maxDuration = 365 * 24 * time.Hour
)

// Config configures Stats.
type Config struct {
	MaxBytes      int64 // on disk; 0 is no limit
	Disk          *disk.Account
	Clock         clock.Clock
	Logger        *slog.Logger
	RetentionTime func() time.Time // if set, the time by which files are deleted for their age
}

// Stats is the span metrics of one node.
type Stats struct {
	cfg      Config
	exported *exported
	stop     context.CancelFunc
	flushing sync.WaitGroup

	flushMu sync.Mutex // taken before mu
	files   *files
	failing bool // the last flush failed
	closed  bool

	mu         sync.Mutex
	names      *names
	inherited  inheritance
	pending    Summaries[cell]
	journal    journal // of pending
	journalErr error   // its first failure, which the next flush reports
}

// cell is a series in one minute.
type cell struct {
	series
	minute int64 // Unix time of its start
}

// Open opens the metrics in dir, which is created with the first span.
func Open(dir string, cfg Config) (*Stats, error) {
	cfg.Clock = cmp.Or(cfg.Clock, clock.System())
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	files, err := openFiles(dir, cfg.Disk, cfg.Logger)
	if err != nil {
		return nil, err
	}

	ctx, stop := context.WithCancel(context.Background())
	s := &Stats{cfg: cfg, stop: stop, files: files, names: newNames(admittedLimits), pending: Summaries[cell]{}}
	s.exported, s.journal = newExported(s.flush), newJournal()
	cfg.Disk.Register(writerName, s)
	s.flushing.Go(func() { leader.Every(ctx, cfg.Clock, flushInterval, s.flush) })
	return s, nil
}

// Close writes what is pending. Later spans are not stored.
func (s *Stats) Close() error {
	s.stop()
	s.flushing.Wait()

	s.flushMu.Lock()
	defer s.flushMu.Unlock()
	err := s.writePending()
	if errs.DiskFull(err) {
		err = nil // the metrics are expendable
	}
	s.closed = true
	return err
}

// Bytes returns the size of the files.
func (s *Stats) Bytes() int64 { return s.files.bytes.Load() }

// Shrink implements disk.Store. It does not wait for a flush, which may itself be claiming space.
func (s *Stats) Shrink() (freed int64, ok bool) {
	if !s.flushMu.TryLock() {
		return 0, false
	}
	defer s.flushMu.Unlock()

	before := s.Bytes()
	_ = s.files.shrinkTo(s.cfg.Clock.Now(), before*15/16) // a failure frees nothing
	return before - s.Bytes(), s.Bytes() < before
}

// Collector returns the metrics for /metrics.
func (s *Stats) Collector() prometheus.Collector { return s.exported }

// Add counts a user's spans in the minute in which they ended. A span from the future, or one that is older
// than the oldest minute, has a wrong clock and counts in the current minute.
// When Add returns, the counts survive a crash of the process. It returns the weights of traces that it has learnt,
// which the other nodes need for their spans of those traces.
func (s *Stats) Add(user string, traces ptrace.Traces) (learnt []TraceWeight) {
	now := s.cfg.Clock.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	batch := Summaries[cell]{}
	for _, resource := range traces.ResourceSpans().All() {
		service := "unknown_service"
		if name, ok := resource.Resource().Attributes().Get("service.name"); ok {
			service = cleanName(name.Str())
		}

		for _, scope := range resource.ScopeSpans().All() {
			for _, span := range scope.Spans().All() {
				key := series{service, cleanName(span.Name()), roleOf(span)}
				at := cell{s.names.admitFor(user, key, now), minuteOf(span, now)}

				weight, isDeclared := declaredWeight(span)
				isRoot, ofTrace := span.ParentSpanID().IsEmpty(), TraceWeight{span.TraceID(), weight}
				if isRoot && weight > 1 && s.inherited.addWeight(ofTrace, now) {
					learnt = append(learnt, ofTrace)
				}
				if !isRoot && !isDeclared {
					weight = s.inheritWeight(span, at, now)
				}
				batch.At(at).add(durationOf(span), weight, hasFailed(span))

				if len(s.pending)+len(batch) >= maxPending {
					s.commit(batch)
				}
			}
		}
	}
	s.commit(batch)
	return learnt
}

// inheritWeight returns the weight of a span that declares none. If that of its trace is not known yet, it returns
// 1, and remembers the span for a correction.
func (s *Stats) inheritWeight(span ptrace.Span, at cell, now time.Time) float64 {
	if weight, ok := s.inherited.weightOf(span.TraceID()); ok {
		return weight
	}

	s.inherited.addSpan(unweightedSpan{
		trace: span.TraceID(), series: unique.Make(at.series), minute: at.minute,
		nanoseconds: float32(durationOf(span)), failed: hasFailed(span),
	}, now)
	return 1
}

// AddWeights takes the weights that another node has learnt. It ignores those that no span can declare.
func (s *Stats) AddWeights(weights []TraceWeight) {
	now := s.cfg.Clock.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, w := range weights {
		if w.Weight > 1 && w.Weight <= maxWeight {
			s.inherited.addWeight(w, now)
		}
	}
}

// commit moves a batch into the journal and the pending summaries. If either is full, it releases mu for a flush.
func (s *Stats) commit(batch Summaries[cell]) {
	err := s.files.appendToJournal(&s.journal, batch) // an earlier failure does not stop the journal
	if s.journalErr == nil {
		s.journalErr = err
	}

	full := len(s.pending)+len(batch) >= maxPending || s.journal.size >= maxJournalBytes
	for key, summary := range batch {
		s.pending.absorb(key, summary)
	}
	clear(batch)

	if full {
		s.mu.Unlock()
		s.flush()
		s.mu.Lock()
	}
}

func minuteOf(span ptrace.Span, now time.Time) int64 {
	ended := int64(span.EndTimestamp() / 1e9)
	if age := now.Unix() - ended; age < 0 || age > int64(Minute.Retention()/time.Second) {
		ended = now.Unix()
	}
	return Minute.floor(ended)
}

func durationOf(span ptrace.Span) (nanoseconds float64) {
	start, end := span.StartTimestamp(), span.EndTimestamp()
	return min(float64(end-min(start, end)), float64(maxDuration))
}

func hasFailed(span ptrace.Span) bool { return span.Status().Code() == ptrace.StatusCodeError }

// flush moves the pending spans to disk. It drops what it cannot write, and logs only the first failure of a series.
func (s *Stats) flush() {
	s.flushMu.Lock()
	defer s.flushMu.Unlock()

	err := s.writePending()
	if errs.DiskFull(err) { // the account cannot shrink these files during a flush
		err = errors.Join(err, s.files.shrinkTo(s.cfg.Clock.Now(), s.Bytes()*15/16))
	}
	if err != nil && !s.failing {
		s.cfg.Logger.Warn("cannot store span metrics", "error", err)
	}
	s.failing = err != nil
}

func (s *Stats) writePending() error {
	now := s.cfg.Clock.Now()
	s.mu.Lock()
	s.inherited.correct(s.pending)
	s.inherited.expire(now)
	pending, journal, err := s.pending, s.journal, s.journalErr
	s.pending, s.journal, s.journalErr = Summaries[cell]{}, newJournal(), nil
	s.names.expire(now)
	s.mu.Unlock()
	if s.closed {
		return nil
	}

	if len(pending) > 0 {
		err = cmp.Or(s.files.checkpoint(journal, byBucket(pending)), err)
	}

	total := Summaries[series]{}
	for key, summary := range pending {
		total.absorb(key.series, summary)
	}
	s.exported.add(total, now)
	return cmp.Or(s.files.maintain(now, s.cfg.RetentionTime, s.cfg.MaxBytes), err)
}

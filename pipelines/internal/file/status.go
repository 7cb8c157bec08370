package file

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/pipelines/api"
	"nekoq/services/operation"
)

// maxNamedFiles limits the files that a reason or an error lists.
const maxNamedFiles = 5

// status has what Progress and Committed need, so that neither waits for a read.
type status struct {
	mu        sync.Mutex
	shown     api.Progress
	behind    time.Time // when the file being read was changed
	inFlight  []shipment
	committed uint64 // number of the last committed batch
}

// shipment is a batch that is not committed yet.
type shipment struct {
	position []byte
	bytes    int64
	loss     string // to report again once the sink works
}

func (s *status) show(p api.Progress, behind time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shown, s.behind = p, behind
}

func (s *status) ship(b shipment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight = append(s.inFlight, b)
}

// commit returns the batches up to a position.
func (s *status) commit(position []byte) []shipment {
	s.mu.Lock()
	defer s.mu.Unlock()

	n := 1 + slices.IndexFunc(s.inFlight, func(b shipment) bool { return bytes.Equal(b.position, position) })
	done := s.inFlight[:n]
	s.inFlight, s.committed = s.inFlight[n:], s.committed+uint64(n)
	return done
}

func (s *status) lastCommitted() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.committed
}

// Progress reports the age of the file that is being read as the lag, since lines have no time.
func (s *status) Progress() api.Progress {
	s.mu.Lock()
	defer s.mu.Unlock()

	p := s.shown
	for _, b := range s.inFlight {
		p.UnreadBytes += uint64(b.bytes)
	}
	if !s.behind.IsZero() && !p.Copying {
		p.Lag = operation.Duration(max(time.Since(s.behind), 0))
	}
	return p
}

// allProblems returns why files cannot be read or moved.
func (t *tracker) allProblems() []error {
	problems := slices.Clone(t.backlog.problems)
	for _, r := range t.files {
		if r.problem != nil {
			problems = append(problems, fmt.Errorf("%s: %w", r.name, r.problem))
		}
	}
	return problems
}

// progress returns the bytes that are not read yet, and what they wait for.
func (t *tracker) progress() api.Progress {
	unread, reasons := t.backlog.bytes, t.allProblems()
	for _, r := range t.files {
		unread += r.unread()
		if reason := t.waitOf(r); reason != nil {
			reasons = append(reasons, reason)
		}
	}
	return api.Progress{UnreadBytes: uint64(unread), Waiting: summarize(append(reasons, t.backlog.waits...))}
}

// waitOf returns what a file waits for, or nil. A record that is just being written is not worth a reason.
func (t *tracker) waitOf(r *reader) error {
	missing := "has no line end yet; add one, or use mode copy or move for complete files"
	switch {
	case r.file == nil || r.problem != nil:
		return nil
	case t.drop != nil && r.end != closed:
		return t.drop.waitFor(r.name)
	case r.unread() == 0 || r.stalled.IsZero() || time.Since(r.stalled) < quietTime:
		return nil
	case r.is(compressed):
		return fmt.Errorf("%s: the compressed file is still being written", r.name)
	case r.Format == formatCSV && r.spansLines:
		missing = "has a quote that is not closed; close it, or use mode copy or move, which make it a bad record"
	case r.spansLines && t.joiner != nil:
		missing = fmt.Sprintf("starts a multi-line record, which ends at the latest %v after its last line end", t.joiner.timeout)
	}
	return fmt.Errorf("%s: %d bytes wait, because line %d %s", r.name, r.unread(), r.At.Lines+1, missing)
}

func summarize[T any](items []T) string {
	var parts []string
	for _, item := range items[:min(len(items), maxNamedFiles)] {
		parts = append(parts, fmt.Sprint(item))
	}
	if more := len(items) - maxNamedFiles; more > 0 {
		parts = append(parts, fmt.Sprintf("The list has %d more files", more))
	}
	return strings.Join(parts, ". ")
}

package connect

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/operation"
)

const (
	// maxTextBytes is the limit of reasons and errors in reports, with room for an ellipsis.
	maxTextBytes = 4000
	// minWindow is the shortest time over which the rate and the timings are taken.
	minWindow = time.Second
	// slowWriteTime is how long a write may take before the task says that it waits.
	slowWriteTime = 5 * time.Second
)

// status collects what a task reports. It is safe for concurrent use.
type status struct {
	mu       sync.Mutex
	shown    api.Status
	source   connector.Source // while it is open
	measured time.Time        // when the retained log was last asked for
	waiting  string           // what the sink waits for
	starved  bool             // the pipeline gets no memory to read

	// failure is the reason of a failure that the task has restarted after, until it has recovered.
	failure string

	writes         int       // in flight
	unwrittenSince time.Time // since when the attempt has tried to write without success, or zero

	since              time.Time
	records            int
	read, steps, write stopwatch
}

type stopwatch struct {
	count      int
	total, max time.Duration
}

func (w *stopwatch) add(d time.Duration) {
	w.count, w.total, w.max = w.count+1, w.total+d, max(w.max, d)
}

func (w *stopwatch) reset() (t api.Timing) {
	if w.count > 0 {
		t = api.Timing{Mean: operation.Duration(w.total / time.Duration(w.count)), Max: operation.Duration(w.max)}
	}
	*w = stopwatch{}
	return t
}

// set changes the state, and reports whether that is news.
func (s *status) set(state, reason string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if state == api.Running && s.failure != "" {
		return s.show(api.Failed, s.failure)
	}

	reason = clip(reason, maxTextBytes)
	if state == api.Failed {
		s.shown.LastError, s.shown.LastErrorAt = reason, time.Now()
	}
	return s.show(state, reason)
}

// show needs mu.
func (s *status) show(state, reason string) bool {
	isNews := state != s.shown.State || reason != s.shown.Reason
	s.shown.State, s.shown.Reason = state, reason
	return isNews
}

// keepFailure makes a failure take the place of the state running, until it is called with "".
func (s *status) keepFailure(reason string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failure = clip(reason, maxTextBytes)
}

func (s *status) hasFailure() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failure != ""
}

// explainStart sets the reason if the task is still starting.
func (s *status) explainStart(reason string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shown.State == api.Starting {
		s.shown.Reason = reason
	}
}

// noteError records an error that did not fail the task.
func (s *status) noteError(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shown.LastError, s.shown.LastErrorAt = clip(err.Error(), maxTextBytes), time.Now()
}

// setWaiting reports whether the sink has begun to wait.
func (s *status) setWaiting(reason string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	isNews := s.waiting == "" && reason != ""
	s.waiting = reason
	return isNews
}

func (s *status) setStarved(starved bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.starved = starved
}

func (s *status) setSource(source connector.Source) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.source = source
	s.shown.Progress = api.Progress{RetainedBytes: s.shown.RetainedBytes, UnreadBytes: s.shown.UnreadBytes, Waiting: s.shown.Waiting}
}

func (s *status) isRetainedDue(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.measured) < retainedInterval {
		return false
	}
	s.measured = now
	return true
}

// setRetained reports whether the figure is the first one.
func (s *status) setRetained(bytes uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	isFirst := s.shown.RetainedBytes == 0 && bytes > 0
	s.shown.RetainedBytes = bytes
	return isFirst
}

func (s *status) beginWrite() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes++
	if s.unwrittenSince.IsZero() {
		s.unwrittenSince = time.Now()
	}
}

// endWrite lets the wait go on after a failed write. Otherwise each retry would hide a stall for slowWriteTime.
func (s *status) endWrite(succeeded bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes--
	switch {
	case succeeded && s.writes > 0:
		s.unwrittenSince = time.Now()
	case succeeded:
		s.unwrittenSince = time.Time{}
	}
}

// endRetries notes that a batch is delivered, even if its last write returned an error.
func (s *status) endRetries() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unwrittenSince = time.Time{}
}

// clearWaits forgets what the previous attempt waited for. If an attempt did so as it ends, a heartbeat before
// the state failed would report a task that runs and waits for nothing, and its alerts would resolve.
func (s *status) clearWaits() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unwrittenSince, s.shown.Waiting = time.Time{}, ""
}

func (s *status) addRead(records uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records += int(records)
}

func (s *status) addBatch(b *batch, write time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.read.add(b.readTime)
	s.steps.add(b.stepsTime)
	s.write.add(write)
}

func (s *status) snapshot(now time.Time) api.Status {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.since.IsZero() {
		s.since = now
	}
	if window := now.Sub(s.since); window >= minWindow {
		s.shown.Rate = float64(s.records) / window.Seconds()
		s.shown.Read, s.shown.Steps, s.shown.Write = s.read.reset(), s.steps.reset(), s.write.reset()
		s.since, s.records = now, 0
	}
	if s.source != nil {
		s.shown.Progress = s.source.Progress()
	}

	shown := s.shown
	if !s.unwrittenSince.IsZero() && now.Sub(s.unwrittenSince) >= slowWriteTime {
		shown.Waiting = "waiting for the sink to finish a write, since " + s.unwrittenSince.UTC().Format(time.RFC3339)
	}
	shown.Waiting = cmp.Or(s.waiting, shown.Waiting)
	if s.starved && shown.State != api.Failed {
		shown.State, shown.Reason = api.Pending, errNoRoom.Error()+memoryRemedy
	}
	return shown
}

// oneLine joins the lines of an error. It drops a repeated line, as a driver writes for its tries with and without TLS.
func oneLine(text string) string {
	var lines []string
	for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '\n' || r == '\r' }) {
		if line = strings.TrimSpace(line); line != "" {
			lines = append(lines, strings.ReplaceAll(line, "\t", " "))
		}
	}
	lines = slices.Compact(lines)

	for i := range len(lines) - 1 {
		if line := lines[i]; !strings.ContainsAny(line[len(line)-1:], ":;,.") {
			lines[i] += ";"
		}
	}
	return strings.Join(lines, " ")
}

// clip makes any text valid UTF-8 of at most limit bytes and an ellipsis.
func clip(text string, limit int) string {
	text = strings.ToValidUTF8(text, "?")
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit], "") + "…"
}

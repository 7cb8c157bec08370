package client

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"nekoq/internal/wake"
	"nekoq/scheduling/api"
)

const (
	logFlushDelay      = 100 * time.Millisecond // how long lines are batched before a report
	maxPendingLogBytes = 1 << 20                // unsent output of all runs of a session
	maxReportLogBytes  = 128 << 10              // output in one report
	maxLogChunkBytes   = 32 << 10               // one chunk; longer lines are split
	logStallTimeout    = 5 * time.Second        // how long a write waits for buffer space without progress
)

// runLog buffers a run's output until a line is complete.
type runLog struct {
	mu           sync.Mutex
	partialLine  []byte
	droppedBytes int
}

// Write appends to the run's log, which is sent in whole lines. It blocks if the program writes faster
// than the servers accept the output. After 5 s without progress it drops the output that does not fit
// into the buffer, and notes the number of dropped bytes in the log.
func (r *JobRun) Write(text []byte) (int, error) {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	r.log.partialLine = append(r.log.partialLine, text...)
	offset := 0
	for {
		n := nextChunkLen(r.log.partialLine[offset:])
		if n == 0 {
			break
		}
		r.enqueueLog(r.log.partialLine[offset : offset+n])
		offset += n
	}
	r.log.partialLine = append(r.log.partialLine[:0], r.log.partialLine[offset:]...)
	return len(text), nil
}

// flushLog enqueues an unterminated last line when the run ends.
func (r *JobRun) flushLog() {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	if len(r.log.partialLine)+r.log.droppedBytes > 0 {
		r.enqueueLog(r.log.partialLine)
	}
	r.log.partialLine = nil
}

// enqueueLog passes text to the session, preceded by a notice if earlier output was dropped. The caller
// holds r.log.mu.
func (r *JobRun) enqueueLog(text []byte) {
	notice := ""
	if r.log.droppedBytes > 0 {
		notice = fmt.Sprintf("(%d bytes dropped: no server accepted them)\n", r.log.droppedBytes)
	}
	if r.session.appendLog(r, notice+strings.ToValidUTF8(string(text), "\uFFFD")) {
		r.log.droppedBytes = 0
	} else {
		r.log.droppedBytes += len(text)
	}
}

// nextChunkLen returns how many bytes of text are ready to send: whole lines up to maxLogChunkBytes, or
// part of a longer line, cut at a rune boundary.
func nextChunkLen(text []byte) int {
	if end := bytes.LastIndexByte(text[:min(len(text), maxLogChunkBytes)], '\n') + 1; end > 0 || len(text) < maxLogChunkBytes {
		return end
	}
	for back := 1; back < utf8.UTFMax; back++ {
		if last := text[maxLogChunkBytes-back : maxLogChunkBytes]; utf8.RuneStart(last[0]) {
			if !utf8.FullRune(last) {
				return maxLogChunkBytes - back
			}
			break
		}
	}
	return maxLogChunkBytes
}

// pendingLog holds the output of a session's runs that no server has accepted yet. It is guarded by workSession.mu.
type pendingLog struct {
	texts    []api.LogText
	bytes    int
	progress wake.Broadcast // notified when a server accepts output
	stalled  bool           // no progress for logStallTimeout
}

// appendLog buffers text for the next report, waiting for space if necessary. It returns false if the
// buffer is full and stalled.
func (s *workSession) appendLog(run *JobRun, text string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	var timeout <-chan time.Time
	for s.log.bytes > 0 && s.log.bytes+len(text) > maxPendingLogBytes {
		if s.log.stalled {
			return false
		}
		if timeout == nil {
			timer := time.NewTimer(logStallTimeout)
			defer timer.Stop()
			timeout = timer.C
		}
		progress := s.log.progress.Next()
		s.mu.Unlock()
		select {
		case <-progress:
			s.mu.Lock()
		case <-timeout:
			s.mu.Lock()
			s.log.stalled = !wake.IsClosed(progress) // nothing was accepted meanwhile
			timeout = nil
		}
	}

	s.log.bytes += len(text)
	if n := len(s.log.texts); n > 0 && s.log.texts[n-1].Run == run.Run &&
		s.log.texts[n-1].Token == run.Token && len(s.log.texts[n-1].Text)+len(text) <= maxLogChunkBytes {
		s.log.texts[n-1].Text += text
	} else {
		s.log.texts = append(s.log.texts, api.LogText{Run: run.Run, Token: run.Token, Text: text})
	}
	wake.Notify(s.reportSoon)
	return true
}

// nextBatch returns the chunks for the next report, and the runs that have further output pending.
func (l *pendingLog) nextBatch() (texts []api.LogText, incomplete map[string]bool) {
	size, n := 0, 0
	for n < min(len(l.texts), api.MaxReport) && (n == 0 || size+len(l.texts[n].Text) <= maxReportLogBytes) {
		size += len(l.texts[n].Text)
		n++
	}
	incomplete = map[string]bool{}
	for _, text := range l.texts[n:] {
		incomplete[text.Run] = true
	}
	return append(texts, l.texts[:n]...), incomplete
}

// removeSent removes the output that a server has accepted, and wakes blocked writers.
func (l *pendingLog) removeSent(texts []api.LogText) {
	for i := range texts {
		// Keep any text that was appended to the last chunk while the report was in flight.
		l.bytes -= len(texts[i].Text)
		l.texts[i].Text = l.texts[i].Text[len(texts[i].Text):]
	}
	n := len(texts)
	if n > 0 && l.texts[n-1].Text != "" {
		n--
	}
	l.texts = l.texts[n:]
	if len(texts) > 0 {
		l.stalled = false
		l.progress.Notify()
	}
}

package telemetry

import (
	"bytes"
	"io"
	"log/slog"
	"sync/atomic"
	"time"
)

// logWriteTimeout is how long a log call waits for a blocked output.
const logWriteTimeout = time.Second

// output serializes the writes of all log handlers. If the log's reader stops reading, as a frozen
// journald or a pager does, output drops lines until the reader resumes, so that the node keeps running.
type output struct {
	w         io.Writer
	timeout   time.Duration
	writeLock chan struct{} // semaphore, held during a write to w
	stalled   atomic.Bool   // the current write has timed out
	dropped   atomic.Int64
	cfg       Config
	tail      *Tail
}

func newOutput(w io.Writer, cfg Config) *output {
	return &output{w: w, timeout: logWriteTimeout, writeLock: make(chan struct{}, 1), cfg: cfg, tail: newTail(cfg.LogFormat, time.Now())}
}

// Write never returns an error, because a logging failure could not be reported anywhere.
func (o *output) Write(p []byte) (int, error) {
	o.tail.add(p)
	o.write(p)
	return len(p), nil
}

func (o *output) write(p []byte) {
	timer := time.NewTimer(o.timeout)
	defer timer.Stop()
	if !o.acquire(timer.C) {
		o.dropped.Add(1)
		return
	}

	var lines bytes.Buffer // copy p, because the write may outlive this call
	if n := o.dropped.Swap(0); n > 0 {
		slog.New(newHandler(&lines, o.cfg, nil, nil)).Warn("log entries were dropped because the log output was blocked", "lost_writes", n)
	}
	lines.Write(p)
	done := make(chan struct{})
	go func() {
		_, _ = o.w.Write(lines.Bytes())
		o.stalled.Store(false)
		<-o.writeLock
		close(done)
	}()
	select {
	case <-done:
	case <-timer.C:
		o.stalled.Store(true)
	}
}

// acquire takes writeLock. It fails when expired fires, or immediately if the write in progress has
// already timed out.
func (o *output) acquire(expired <-chan time.Time) bool {
	select {
	case o.writeLock <- struct{}{}:
		return true
	default:
	}
	if o.stalled.Load() {
		return false
	}
	select {
	case o.writeLock <- struct{}{}:
		return true
	case <-expired:
		return false
	}
}

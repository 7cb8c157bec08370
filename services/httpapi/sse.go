package httpapi

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/gin-gonic/gin"

	"nekoq/services/errs"
	"nekoq/services/operation"
)

// StreamType is the content type of an event stream.
const StreamType = "text/event-stream"

// Event is one server-sent event.
type Event struct {
	ID   uint64 // the revision to resume after; 0 for none
	Mark string // replaces ID if a revision alone cannot describe the client's position
	Type string // the "event:" line; "" means the default type, message
	Data any    // []byte or json.RawMessage (one line of JSON, sent as is), an EventData, or a value to marshal
}

// EventData appends an event's data as one line of JSON. It is called only when the event is about to be
// written, so that a slow client holds one large event in memory instead of a whole batch.
type EventData func(b []byte) []byte

// flushThresholdBytes is the buffer size above which a stream flushes in the middle of a batch.
const flushThresholdBytes = 64 << 10

// WantsStream reports whether the client asks for an event stream.
func WantsStream(c *gin.Context) bool {
	return strings.Contains(c.GetHeader("Accept"), StreamType)
}

// ResumeFrom returns the revision after which a stream resumes. The Last-Event-ID header, which a
// reconnecting browser sends, overrides the revision parameter.
func ResumeFrom(c *gin.Context) (revision uint64, ok bool, err error) {
	field, v := "Last-Event-ID", c.GetHeader("Last-Event-ID")
	if v == "" {
		field, v = "revision", c.Query("revision")
	}
	if v == "" {
		return 0, false, nil
	}
	revision, err = strconv.ParseUint(v, 10, 64)
	if err != nil {
		return 0, false, errs.Invalid(field, v, "a number from 0 to 18446744073709551615")
	}
	return revision, true, nil
}

// endEvent is the last event of a stream that has nothing more to send. Without it, a browser would reconnect for ever.
const endEvent = "event: end\ndata: {}\n\n"

// Stream sends server-sent events until next fails, the client disconnects or the server drains. next
// blocks until it has at least one event. It must be callable again after its context has ended, because
// Stream interrupts it to send heartbeats without a second goroutine.
//
// The final error is sent as an event of type "error" with a problem document as its data. The client is
// disconnected if one write takes longer than http.stream_write_timeout.
func Stream(c *gin.Context, next func(ctx context.Context) ([]Event, error)) {
	r := requestOf(c.Request.Context())
	if r == nil {
		Fail(c, errs.New(errs.Internal, "internal error"))
		return
	}
	ctx, cancel, err := beginWait(c.Request.Context())
	if err != nil {
		Fail(c, err)
		return
	}
	defer cancel()

	h := c.Writer.Header()
	h.Set("Content-Type", StreamType)
	h.Set("Cache-Control", "no-cache")
	h.Set("X-Accel-Buffering", "no") // nginx would buffer the events
	c.Writer.WriteHeader(http.StatusOK)
	if c.Request.Method == http.MethodHead {
		return // HEAD needs only the headers, and the stream would never end
	}

	out := &eventWriter{c: c, rc: http.NewResponseController(c.Writer), timeout: r.srv.cfg.Load().StreamWriteTimeout}
	defer func() { _ = out.rc.SetWriteDeadline(time.Time{}) }()
	// Send a comment immediately, so that the client and any proxies see that the stream is open.
	out.buf = append(out.buf, ": open\n\n"...)
	if out.flush() != nil {
		return
	}

	// Each iteration waits for events until the next heartbeat is due.
	for {
		heartbeatCtx, stop := context.WithTimeout(ctx, r.srv.cfg.Load().StreamHeartbeat)
		events, err := next(heartbeatCtx)
		heartbeatDue := err != nil && heartbeatCtx.Err() != nil && isContextError(err)
		stop()

		for i := range events {
			if encodeErr := out.add(&events[i]); encodeErr != nil {
				err = errs.New(errs.Internal, "internal error").Wrap(encodeErr)
				break
			}
			if len(out.buf) > flushThresholdBytes && out.flush() != nil {
				return
			}
		}

		switch {
		case ctx.Err() != nil:
			out.sendError(r.problem(context.Cause(ctx), r.path))
			return
		case heartbeatDue:
			out.buf = append(out.buf, ": still here\n\n"...)
		case err == io.EOF: // not errors.Is: a broken connection wraps it
			out.buf = append(out.buf, endEvent...)
			_ = out.flush() // fails only if the client has disconnected
			return
		case err != nil:
			out.sendError(r.problem(err, r.path))
			return
		}

		if r.srv.lag != nil && !r.srv.lag.Lag().IsCurrent() {
			out.buf = append(out.buf, behindComment...)
		}
		if out.flush() != nil {
			return
		}
	}
}

// eventWriter buffers events, so that small ones are written together.
type eventWriter struct {
	c       *gin.Context
	rc      *http.ResponseController
	timeout time.Duration
	buf     []byte
}

func (w *eventWriter) add(e *Event) error {
	start := len(w.buf)
	if e.Mark != "" {
		w.buf = append(append(append(w.buf, "id: "...), e.Mark...), '\n')
	} else if e.ID != 0 {
		w.buf = append(strconv.AppendUint(append(w.buf, "id: "...), e.ID, 10), '\n')
	}
	if e.Type != "" {
		w.buf = append(append(append(w.buf, "event: "...), e.Type...), '\n')
	}

	w.buf = append(w.buf, "data: "...)
	switch d := e.Data.(type) {
	case EventData:
		w.buf = d(w.buf)
	case []byte:
		w.buf = append(w.buf, d...)
	case json.RawMessage:
		w.buf = append(w.buf, d...)
	default:
		data, err := operation.ResponseJSON(d)
		if err != nil {
			w.buf = w.buf[:start]
			return err
		}
		w.buf = append(w.buf, data...)
	}
	w.buf = append(w.buf, "\n\n"...)
	return nil
}

func (w *eventWriter) flush() error {
	_ = w.rc.SetWriteDeadline(time.Now().Add(w.timeout))
	if len(w.buf) > 0 {
		if _, err := w.c.Writer.Write(w.buf); err != nil {
			return err
		}
		if cap(w.buf) > 256<<10 {
			w.buf = nil // an idle watcher must not retain a large buffer
		}
		w.buf = w.buf[:0]
	}
	return w.rc.Flush()
}

func (w *eventWriter) sendError(p *Problem) {
	_ = w.add(&Event{Type: "error", Data: p})
	_ = w.flush()
}

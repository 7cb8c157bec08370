package doors

import (
	"io"
	"net/http"
	"time"

	"nekoq/services/internal/link"
	"nekoq/services/memory"
)

// streamBuffer is how many bytes an HTTP/2 client may send before handlers read them.
const streamBuffer = 256 << 10

// boundStreams charges the request bodies and unread responses of HTTP/2 to the listener's memory share.
// httpConn does that per connection for HTTP/1, but HTTP/2 requests share a connection.
func (d *Door) boundStreams(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor < 2 {
			next.ServeHTTP(w, r)
			return
		}

		s := &stream{ResponseWriter: w, door: d, client: r.RemoteAddr}
		s.memory.Share = d.Memory
		defer s.memory.Set(0)

		account := &memory.Account{Budget: d.Requests}
		defer account.Close()
		r = r.WithContext(memory.NewContext(r.Context(), account))

		if r.ContentLength == 0 {
			r.Body = http.NoBody // as in HTTP/1
		} else {
			body := &http2Body{r.Body, s}
			s.memory.Owner = body
			r.Body = body
		}
		next.ServeHTTP(s, r)
	})
}

// stream is the response writer and memory accounting of one HTTP/2 request.
type stream struct {
	http.ResponseWriter
	door          *Door
	client        string
	received      int64 // bytes of the body
	streamed      bool  // see StreamBody
	memory        link.Reservation
	writeDeadline time.Time // set by the handler
}

type http2Body struct {
	io.ReadCloser
	stream *stream
}

func (b *http2Body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.stream.received += int64(n)
	b.stream.memory.Advance(n)
	if b.stream.memory.IsEvicted() || !b.stream.memory.SetOrRetry(chargedBytes(b.stream.received, b.stream.streamed)) {
		return 0, link.ErrMemoryLimit
	}
	return n, err
}

// ClientName implements link.Owner.
func (b *http2Body) ClientName() string { return b.stream.client }

// Evict implements link.Owner. Closing the body interrupts Read.
func (b *http2Body) Evict(error) { _ = b.Close() }

// Write limits the memory and time that a large write takes, like httpConn.Write.
func (s *stream) Write(b []byte) (int, error) {
	if len(b) <= largeWriteBytes {
		return s.ResponseWriter.Write(b)
	}
	large := largeWrite{client: s.client, setDeadline: http.NewResponseController(s.ResponseWriter).SetWriteDeadline, limit: s.writeDeadline}
	return large.write(s.door, s.ResponseWriter, b)
}

// SetWriteDeadline records t for Write. http.ResponseController calls it.
func (s *stream) SetWriteDeadline(t time.Time) error {
	s.writeDeadline = t
	return http.NewResponseController(s.ResponseWriter).SetWriteDeadline(t)
}

// Flush implements http.Flusher.
func (s *stream) Flush() { _ = s.FlushError() }

// FlushError flushes the response. http.ResponseController calls it.
func (s *stream) FlushError() error { return http.NewResponseController(s.ResponseWriter).Flush() }

// Unwrap exposes the underlying writer's other methods to http.ResponseController.
func (s *stream) Unwrap() http.ResponseWriter { return s.ResponseWriter }

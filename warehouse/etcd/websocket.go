package etcd

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/coder/websocket"
)

// webSocketProxy serves the JSON gateway over WebSockets, as etcd does, and passes other requests
// through. Each text frame holds one request or response message. A streaming method continues until
// either side closes.
type webSocketProxy struct {
	api      http.Handler
	maxBytes int64           // limits one frame, or the body of a plain HTTP request
	ctx      context.Context // ends with the gateway

	mu     sync.Mutex
	closed bool
	wg     sync.WaitGroup
}

func isWebSocketUpgrade(r *http.Request) bool {
	return strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
}

func (s *webSocketProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !isWebSocketUpgrade(r) {
		r.Body = http.MaxBytesReader(w, r.Body, s.maxBytes)
		s.api.ServeHTTP(w, r)
		return
	}
	if !s.trackConn() {
		http.Error(w, "the server is shutting down", http.StatusServiceUnavailable)
		return
	}
	defer s.wg.Done()

	opts := &websocket.AcceptOptions{} // the default rejects cross-origin requests
	token, bearer := protocolToken(r)
	if bearer {
		opts.Subprotocols = []string{"Bearer"}
	}
	c, err := websocket.Accept(w, r, opts)
	if err != nil {
		return // Accept has written the response
	}
	defer func() { _ = c.CloseNow() }()
	c.SetReadLimit(s.maxBytes)

	// The client's frames become the body of one request to the gateway, and its response is sent back as frames.
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	body, frames := io.Pipe()
	defer func() { _ = body.Close() }()
	var reading sync.WaitGroup
	reading.Go(func() {
		defer cancel()
		copyFrames(ctx, c, frames, isClientStream(r))
	})

	out := &frameWriter{ctx: ctx, c: c, header: http.Header{}}
	s.api.ServeHTTP(out, s.gatewayRequest(ctx, r, body, token))
	out.sendRemainder()

	if s.ctx.Err() == nil { // a shutdown does not wait for the closing handshake
		_ = c.Close(websocket.StatusNormalClosure, "")
	}
	cancel()
	_ = body.Close()
	reading.Wait()
}

// trackConn adds a connection to s.wg. It returns false if the proxy is closed.
func (s *webSocketProxy) trackConn() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.wg.Add(1)
	}
	return !s.closed
}

// close rejects new WebSockets and waits for the open ones. The caller must have cancelled s.ctx.
func (s *webSocketProxy) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.wg.Wait()
}

// protocolToken returns the token in "Sec-WebSocket-Protocol: Bearer, TOKEN". That is the only header
// that a browser can set on a WebSocket.
func protocolToken(r *http.Request) (token string, bearer bool) {
	name, token, ok := strings.Cut(r.Header.Get("Sec-WebSocket-Protocol"), ",")
	return strings.TrimSpace(token), ok && strings.TrimSpace(name) == "Bearer"
}

// gatewayRequest returns the POST request that the gateway gets in place of the upgrade request r.
func (s *webSocketProxy) gatewayRequest(ctx context.Context, r *http.Request, body io.ReadCloser, token string) *http.Request {
	out := r.Clone(ctx)
	out.Method, out.Body, out.ContentLength = http.MethodPost, body, -1
	for name := range out.Header {
		if strings.HasPrefix(name, "Sec-Websocket-") {
			out.Header.Del(name)
		}
	}

	out.Header.Del("Upgrade")
	out.Header.Del("Connection")
	out.Header.Set("Content-Type", "application/json")
	if token != "" {
		out.Header.Set("Authorization", "Bearer "+token)
	}
	return out
}

// copyFrames writes the client's messages to dst, one on each line, until the connection closes. Unless
// clientStream is set, it closes dst after the first message, because the gateway waits for the end of
// the body.
func copyFrames(ctx context.Context, c *websocket.Conn, dst *io.PipeWriter, clientStream bool) {
	defer func() { _ = dst.Close() }()
	for {
		_, msg, err := c.Read(ctx)
		if err != nil {
			return
		}
		_, _ = dst.Write(append(msg, '\n')) // fails only when the pipe is closed
		if !clientStream {
			_ = dst.Close()
		}
	}
}

// frameWriter is an http.ResponseWriter that sends each line of a response as one frame.
type frameWriter struct {
	ctx    context.Context
	c      *websocket.Conn
	header http.Header
	buf    []byte
}

func (w *frameWriter) Header() http.Header { return w.header }
func (w *frameWriter) WriteHeader(int)     {}
func (w *frameWriter) Flush()              {}

func (w *frameWriter) Write(b []byte) (int, error) {
	w.buf = append(w.buf, b...)
	for {
		i := bytes.IndexByte(w.buf, '\n')
		if i < 0 {
			return len(b), nil
		}
		line := w.buf[:i]
		if err := w.send(line); err != nil {
			return 0, err
		}
		w.buf = append(w.buf[:0], w.buf[i+1:]...)
	}
}

func (w *frameWriter) send(line []byte) error {
	if len(bytes.TrimSpace(line)) == 0 {
		return nil
	}
	return w.c.Write(w.ctx, websocket.MessageText, line)
}

// sendRemainder sends buffered data that does not end in a newline, which is the response of a unary method.
func (w *frameWriter) sendRemainder() {
	if w.ctx.Err() == nil {
		_ = w.send(w.buf)
	}
}

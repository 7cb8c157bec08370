package grpcserver

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"

	"nekoq/services/doors"
)

// This file serves plain HTTP requests through Options.HTTP. They arrive here because clients such as
// curl and web servers use HTTP/2 automatically. They are streams like any other, and differ only in the
// format of their responses.

// webRequest holds the header fields of a plain HTTP request that are not in stream.fields.
type webRequest struct {
	method, path, authority, contentType, acceptEncoding string
	contentLength                                        int64 // negative if unknown
}

// webMethod treats a plain HTTP request as a streaming method, so that its body is delivered as it arrives.
var webMethod = &method{stream: &grpc.StreamDesc{}}

func newWebRequest(h *requestHeader, noBody bool) *webRequest {
	req := &webRequest{
		method:         h.method,
		path:           h.path,
		authority:      h.authority,
		contentType:    h.contentType,
		acceptEncoding: h.acceptEncoding,
		contentLength:  h.contentLength,
	}
	if noBody {
		req.contentLength = 0
	}
	return req
}

// serveWeb runs Options.HTTP and ends the stream.
func (s *stream) serveWeb() {
	c := s.c
	w := &webWriter{s: s, header: http.Header{}}
	err := c.srv.runRecovering(s.web.method+" "+s.web.path, func() error {
		r, err := s.httpRequest()
		if err != nil {
			http.Error(w, "the path is not valid", http.StatusBadRequest)
			return nil
		}
		c.srv.opts.HTTP.ServeHTTP(w, r)
		return nil
	})
	if err == nil {
		err = w.finish()
	}
	if err != nil { // a truncated response must not look complete
		c.resetStream(s.id, http2.ErrCodeInternal)
	}

	removed, idle := c.finishStream(s)
	s.Cancel(context.Canceled, nil)
	if !removed && c.w.Begin(nil, nil, false /* urgent */) == nil {
		c.w.Buf = s.appendResetIfOpen(appendFrameHeader(c.w.Buf, 0, http2.FrameData, http2.FlagDataEndStream, s.id))
		c.markSent()
		c.w.End(idle)
	}
	c.closeIfDrained(idle)
}

func (s *stream) httpRequest() (*http.Request, error) {
	req := s.web
	u, err := url.ParseRequestURI(req.path)
	if err != nil {
		return nil, err
	}

	header := http.Header{}
	for _, f := range s.fields {
		header.Add(f.Name, f.Value)
	}
	for name, v := range map[string]string{
		"Content-Type": req.contentType, "Accept-Encoding": req.acceptEncoding,
		"Cookie": strings.Join(header["Cookie"], "; "), // a client may split this header (RFC 9113, 8.2.3)
	} {
		if v != "" {
			header.Set(name, v)
		}
	}

	r := &http.Request{
		Method: req.method, URL: u, Proto: "HTTP/2.0", ProtoMajor: 2, Header: header, Body: http.NoBody, ContentLength: req.contentLength,
		Host: req.authority, RemoteAddr: s.c.nc.RemoteAddr().String(), RequestURI: req.path,
	}
	if req.contentLength != 0 {
		r.Body = &webBody{s: s, timeout: time.NewTimer(webBodyTimeout)}
	}
	if state := s.c.srv.opts.TLSState; state != nil {
		r.TLS = state(s.c.nc)
	}
	return r.WithContext(doors.WithConn(s, s.c.nc)), nil
}

// webBodyTimeout limits the time for receiving a whole request body.
const webBodyTimeout = 30 * time.Second

// webBody reads a request body from the stream's input buffer.
type webBody struct {
	s       *stream
	timeout *time.Timer
}

func (b *webBody) Read(p []byte) (int, error) {
	s := b.s
	for {
		s.mu.Lock()
		if in := s.in[s.inOff:]; len(in) > 0 {
			n := copy(p, in)
			s.inOff += n
			s.returnCreditAndUnlock(s.credit - int64(len(s.in)-s.inOff))
			s.c.releasePending(s, n)
			return n, nil
		}
		end := s.inEnd
		s.mu.Unlock()

		if err := s.Err(); err != nil {
			return 0, err
		}
		if end {
			return 0, io.EOF
		}
		select {
		case <-s.dataReady:
		case <-s.Done():
		case <-b.timeout.C:
			b.timeout.Reset(0) // so that later reads time out too
			return 0, os.ErrDeadlineExceeded
		}
	}
}

func (b *webBody) Close() error {
	b.timeout.Stop()
	return nil
}

// webBufferBytes is how much of a response is buffered before it is sent.
const webBufferBytes = 16 << 10

// webWriter is the http.ResponseWriter of a stream. It does not send trailers.
type webWriter struct {
	s          *stream
	header     http.Header
	status     int // 0 until WriteHeader
	headerSent bool
	buf        []byte
	err        error // the client has disconnected or stopped reading
}

// Header implements http.ResponseWriter.
func (w *webWriter) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter. Informational (1xx) responses are not sent.
func (w *webWriter) WriteHeader(status int) {
	if w.status == 0 && status >= 200 {
		w.status = status
	}
}

// Write implements http.ResponseWriter.
func (w *webWriter) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	if w.s.web.method == http.MethodHead {
		return len(b), nil
	}
	if len(w.buf)+len(b) <= webBufferBytes {
		w.buf = append(w.buf, b...)
		return len(b), w.err
	}

	if w.FlushError() == nil {
		w.err = w.s.send(b, false /* buffered */)
	}
	return len(b), w.err
}

// Flush implements http.Flusher.
func (w *webWriter) Flush() { _ = w.FlushError() }

// FlushError is the variant of Flush that http.ResponseController calls.
func (w *webWriter) FlushError() error {
	w.WriteHeader(http.StatusOK)
	if !w.headerSent && w.err == nil {
		w.err = w.sendHeader()
	}
	if len(w.buf) > 0 && w.err == nil {
		w.err = w.s.send(w.buf, false /* buffered */)
	}
	w.buf = w.buf[:0]
	return w.err
}

// finish sends the rest of the response. It sets Content-Length if the whole response is still buffered.
func (w *webWriter) finish() error {
	if !w.headerSent && w.s.web.method != http.MethodHead && w.status != http.StatusNoContent && w.status != http.StatusNotModified {
		w.header.Set("Content-Length", strconv.Itoa(len(w.buf)))
	}
	return w.FlushError()
}

// droppedHeaders are the connection-specific fields that HTTP/2 forbids (RFC 9113, 8.2.2), and the field
// that announces trailers.
var droppedHeaders = map[string]bool{
	"connection": true, "proxy-connection": true, "keep-alive": true, "transfer-encoding": true, "upgrade": true, "trailer": true,
}

func (w *webWriter) sendHeader() error {
	if w.header.Get("Content-Type") == "" && len(w.buf) > 0 {
		w.header.Set("Content-Type", http.DetectContentType(w.buf))
	}
	c := w.s.c
	if err := c.w.Begin(w.s.Done(), nil, false /* urgent */); err != nil {
		return err
	}
	w.headerSent, w.s.headersSent = true, true

	block := appendField(c.enc.beginBlock(nil), ":status", strconv.Itoa(w.status))
	for name, values := range w.header {
		name = strings.ToLower(name)
		for _, v := range values {
			if !droppedHeaders[name] && isValidField(hpack.HeaderField{Name: name, Value: v}) {
				block = appendField(block, name, v)
			}
		}
	}
	c.w.Buf = appendHeaders(c.w.Buf, w.s.id, false /* endStream */, block)
	c.markSent()
	c.w.End(false /* lone */)
	return nil
}

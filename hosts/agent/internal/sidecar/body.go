package sidecar

import (
	"bytes"
	"io"
	"net/http"
	"sync/atomic"

	"nekoq/internal/wake"
)

// maxBufferedBody is the largest request body that is kept for a retry.
const maxBufferedBody = 64 << 10

// isStreamed reports whether the body of a request is too large to buffer, of unknown length, or
// sent only when the instance asks for it.
func isStreamed(req *http.Request) bool {
	return req.ContentLength < 0 || req.ContentLength > maxBufferedBody || expectsContinue(req)
}

// expectsContinue relies on http.Server to reject any other expectation.
func expectsContinue(req *http.Request) bool {
	return req.ContentLength != 0 && req.Header.Get("Expect") != ""
}

// unfinishedUpload returns the body of an HTTP/1 request if the response has begun before its end.
func unfinishedUpload(res *http.Response) *streamedBody {
	if body, ok := res.Request.Body.(*streamedBody); ok && res.ProtoMajor == 1 && !body.eof.Load() {
		return body
	}
	return nil
}

// bufferBody reads a small body into memory, and sets GetBody.
func bufferBody(req *http.Request) error {
	if req.Body == nil || isStreamed(req) {
		return nil
	}

	var content bytes.Buffer
	content.Grow(int(req.ContentLength) + bytes.MinRead)
	if _, err := content.ReadFrom(req.Body); err != nil {
		return err
	}
	req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content.Bytes())), nil }
	return nil
}

// attemptBody returns the body for one attempt at a request.
func attemptBody(req *http.Request) io.ReadCloser {
	switch {
	case req.Body == nil:
		return nil
	case isStreamed(req):
		return &streamedBody{source: req.Body, closed: make(chan struct{}, 1)}
	}
	body, _ := req.GetBody() // from memory
	return body
}

// The states of a streamedBody.
const (
	bodyUnread int32 = iota
	bodyClaimed
	bodyReleased
)

// streamedBody lends a body to one attempt. The first Read claims it. Until then Close leaves it
// open, so that another attempt can have it after a failed connection.
type streamedBody struct {
	source io.ReadCloser
	state  atomic.Int32
	eof    atomic.Bool
	closed chan struct{} // receives when the attempt is done with the body
}

func (b *streamedBody) Read(p []byte) (int, error) {
	if b.eof.Load() {
		return 0, io.EOF
	}
	b.state.CompareAndSwap(bodyUnread, bodyClaimed)
	if b.state.Load() == bodyReleased {
		return 0, http.ErrBodyReadAfterClose
	}

	n, err := b.source.Read(p)
	b.eof.Store(err == io.EOF)
	return n, err
}

func (b *streamedBody) Close() error {
	wake.Notify(b.closed)
	if b.release() {
		return nil
	}
	return b.source.Close()
}

// release ends the loan, unless the attempt has begun to read. It reports whether the body is intact.
func (b *streamedBody) release() bool {
	b.state.CompareAndSwap(bodyUnread, bodyReleased)
	return b.state.Load() == bodyReleased
}

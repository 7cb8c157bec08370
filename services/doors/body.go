package doors

import (
	"context"
	"io"
	"net/http"

	"nekoq/services/internal/link"
	"nekoq/services/memory"
)

// reserveBodies reserves the memory for decoding a large body. It does so when the last byte has
// arrived, so that a slow sender holds none.
func reserveBodies(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength < 0 || r.ContentLength > link.UnreservedBytes {
			r = r.WithContext(r.Context()) // copy, because net/http inspects the type of the original request's body
			r.Body = &reservedBody{ReadCloser: r.Body, ctx: r.Context(), length: r.ContentLength, holder: holderOf(r)}
		}
		next.ServeHTTP(w, r)
	})
}

// holderOf returns the holder to which the body of a request is charged as it arrives.
func holderOf(r *http.Request) *link.Holder {
	if h2, ok := r.Body.(*http2Body); ok {
		return &h2.stream.memory.Holder
	}
	if c, ok := r.Context().Value(connKey{}).(interface{ holder() *link.Holder }); ok {
		return c.holder()
	}
	return new(link.Holder) // nothing is charged
}

// maxStreamedCharge is the maximum memory, in bytes, that a body is charged after StreamBody.
const maxStreamedCharge = 256 << 10

// StreamBody tells the listener that the handler passes the body on in small parts, so that its size
// does not count as memory. The handler calls it before it reads or wraps the body.
func StreamBody(r *http.Request) {
	b, ok := r.Body.(*reservedBody)
	if !ok { // small bodies are not wrapped
		return
	}
	b.skipReserve = true

	if h2, ok := b.ReadCloser.(*http2Body); ok {
		h2.stream.streamed = true
	} else if c, ok := r.Context().Value(connKey{}).(interface{ markBodyStreamed() }); ok {
		c.markBodyStreamed()
	}
}

// chargedBytes returns how many of a request's received bytes may still be in memory.
func chargedBytes(received int64, streamed bool) int64 {
	if streamed {
		return min(received, maxStreamedCharge)
	}
	return received
}

// reservedBody is a request body that reserves memory for decoding when its last byte is read.
type reservedBody struct {
	io.ReadCloser
	ctx          context.Context
	holder       *link.Holder
	length, read int64
	skipReserve  bool // Reserve has been called, or the body is streamed
	reserveErr   error
}

func (b *reservedBody) Read(p []byte) (int, error) {
	if b.reserveErr != nil {
		return 0, b.reserveErr
	}

	b.holder.BeginWait()
	n, err := b.ReadCloser.Read(p)
	b.read += int64(n)
	isComplete := err == io.EOF || b.read == b.length
	if isComplete || err != nil { // net/http replaces the error of an eviction during the trailer
		b.holder.EndWait()
		if b.reserveErr = checkReceived(b.ctx); b.reserveErr != nil {
			return 0, b.reserveErr
		}
	}

	if isComplete && !b.skipReserve {
		b.skipReserve = true
		if b.reserveErr = memory.Reserve(b.ctx, int(b.read)); b.reserveErr != nil {
			return 0, b.reserveErr
		}
	}
	return n, err
}

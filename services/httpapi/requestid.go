package httpapi

import (
	"crypto/rand"
	"encoding/hex"
	"net/http"
	"strconv"
	"sync/atomic"

	"nekoq/internal/ascii"
)

// maxRequestIDBytes limits the length of a client-supplied request ID.
const maxRequestIDBytes = 128

// idSource generates request IDs from a random prefix and a counter.
type idSource struct {
	prefix string
	next   *atomic.Uint64
}

func newIDSource() idSource {
	var b [6]byte
	_, _ = rand.Read(b[:]) // never fails
	return idSource{prefix: hex.EncodeToString(b[:]) + "-", next: new(atomic.Uint64)}
}

func (s idSource) generate() string {
	var buf [40]byte
	b := append(buf[:0], s.prefix...)
	return string(strconv.AppendUint(b, s.next.Add(1), 36))
}

// requestID returns the client's X-Request-Id if it is short and has only safe characters. Otherwise it
// generates an ID, because a bad ID is no reason to reject the request.
func (s *Server) requestID(h http.Header) string {
	if v := h["X-Request-Id"]; len(v) > 0 && isValidRequestID(v[0]) {
		return v[0]
	}
	return s.ids.generate()
}

func isValidRequestID(id string) bool {
	return id != "" && len(id) <= maxRequestIDBytes && ascii.IsAlnumOr(id, "-_.:/+=@")
}

package clientport

import (
	"bytes"
	"context"
	"net"
	"net/http"

	"nekoq/internal/handoff"
)

// HTTP returns the connections of the port that begin with an HTTP request. It must follow Listen, and
// the caller must accept from the result until it closes it.
func (l *Listener) HTTP() net.Listener { return l.http.Load() }

// divert passes a connection on to HTTP if head, its first bytes, begin a request.
func (l *Listener) divert(conn net.Conn, head []byte) bool {
	target := l.http.Load()
	if target == nil || !beginsRequest(head) {
		return false
	}

	if !target.Deliver(context.Background(), &handoff.Conn{Conn: conn, Head: head}) {
		_ = conn.Close()
	}
	return true
}

func beginsRequest(head []byte) bool {
	method, _, _ := bytes.Cut(head, []byte(" "))
	switch string(method) {
	case http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete, http.MethodOptions:
		return true
	}
	return false
}

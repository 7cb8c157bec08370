package scheduling

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"slices"
	"sync/atomic"
	"time"

	"nekoq/services/outgoing"
)

// newTransport keeps up to idlePerHost connections to each target, none if that is negative. Each run has a
// timeout of its own.
func newTransport(guard *outgoing.Guard, idlePerHost int) *http.Transport {
	return guard.Transport(&http.Transport{
		MaxIdleConns: 4000, MaxIdleConnsPerHost: idlePerHost, IdleConnTimeout: time.Minute, ForceAttemptHTTP2: true, TLSHandshakeTimeout: 10 * time.Second,
		DisableCompression: true, // it would add a header
	})
}

var errResend = errors.New("the connection was closed")

// exchange sends one request and its redirects, each at most once, and records how far they came.
type exchange struct {
	transport http.RoundTripper
	names     map[string]string // of headers as the job spells them, by their canonical form
	redirects int               // that may still be followed

	redirected      bool
	sent, responded atomic.Bool // of the last request
}

func (x *exchange) do(r *http.Request, cancel context.CancelCauseFunc) (*http.Response, error) {
	trace := &httptrace.ClientTrace{
		WroteHeaders:         func() { x.sent.Store(true) },
		GotFirstResponseByte: func() { x.responded.Store(true) },
		Got1xxResponse: func(int, textproto.MIMEHeader) error {
			x.responded.Store(false)
			return nil
		},

		// The transport resends what it considers idempotent when a reused connection breaks. Only on_lost may
		// decide that. HTTP/1 writes before it looks at the context, so its connection is closed too.
		GotConn: func(got httptrace.GotConnInfo) {
			if !x.sent.Load() {
				return
			}
			cancel(errResend)
			if conn, ok := got.Conn.(*tls.Conn); !ok || conn.ConnectionState().NegotiatedProtocol != "h2" {
				_ = got.Conn.Close()
			}
		},
	}

	client := http.Client{Transport: x, CheckRedirect: x.checkRedirect}
	return client.Do(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
}

// transportHeaders are those that net/http looks up by their canonical names.
var transportHeaders = []string{"Connection", "Expect", "User-Agent", "Content-Length", "Transfer-Encoding", "Trailer", "Upgrade"}

// RoundTrip implements http.RoundTripper.
func (x *exchange) RoundTrip(r *http.Request) (*http.Response, error) {
	if len(x.names) > 0 {
		r = r.Clone(r.Context())
		for canonical, name := range x.names {
			if values, ok := r.Header[canonical]; ok && !slices.Contains(transportHeaders, canonical) {
				delete(r.Header, canonical)
				r.Header[name] = values
			}
		}
	}

	response, err := x.transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}

	// After 301 and 302 the client would send a GET without the body, and its success would count.
	moved := response.StatusCode == http.StatusMovedPermanently || response.StatusCode == http.StatusFound
	if moved && x.redirects > 0 && response.Header.Get("Location") != "" {
		response.StatusCode = http.StatusTemporaryRedirect
	}
	return response, nil
}

func (x *exchange) checkRedirect(next *http.Request, before []*http.Request) error {
	if x.redirects == 0 {
		return http.ErrUseLastResponse
	}
	x.redirects--
	x.redirected = true
	x.sent.Store(false)
	x.responded.Store(false)

	first := before[0]
	if next.Host = ""; next.URL.Host == first.URL.Host {
		next.Host = first.Host
	}
	outgoing.ConfineSecrets(next, before)
	return nil
}

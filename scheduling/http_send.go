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
		MaxIdleConns: 4000, MaxIdleConnsPerHost: idlePerHost, IdleConnTimeout: time.Minute,
		ForceAttemptHTTP2: true, TLSHandshakeTimeout: 10 * time.Second,
		DisableCompression: true, // compression would add an Accept-Encoding header
	})
}

var errResend = errors.New("the connection was closed")

// exchange sends one request and its redirects, each at most once, and records whether they were sent and
// got a response.
type exchange struct {
	transport http.RoundTripper
	names     map[string]string    // canonical header name → the job's spelling
	redirects int                  // redirects that may still be followed
	secrets   outgoing.SecretNames // headers that no other server may get

	redirected      bool
	sent, responded atomic.Bool // progress of the latest request
}

func (x *exchange) do(r *http.Request, cancel context.CancelCauseFunc) (*http.Response, error) {
	trace := &httptrace.ClientTrace{
		WroteHeaders:         func() { x.sent.Store(true) },
		GotFirstResponseByte: func() { x.responded.Store(true) },
		Got1xxResponse: func(int, textproto.MIMEHeader) error {
			x.responded.Store(false)
			return nil
		},

		// When a reused connection breaks, the transport resends requests that it considers idempotent.
		// Prevent that, because only on_lost may allow a retry. HTTP/1 writes before it checks the
		// context, so close its connection too.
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

// transportHeaders must keep their canonical names, because net/http looks them up.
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

	// Treat 301 and 302 as 307. Otherwise the client would follow with a GET without the body, and the
	// run would appear to succeed.
	moved := response.StatusCode == http.StatusMovedPermanently || response.StatusCode == http.StatusFound
	if moved && x.redirects > 0 && response.Header.Get("Location") != "" {
		response.StatusCode = http.StatusTemporaryRedirect
	}
	return response, nil
}

func (x *exchange) checkRedirect(next *http.Request, via []*http.Request) error {
	if x.redirects == 0 {
		return http.ErrUseLastResponse
	}
	x.redirects--
	x.redirected = true
	x.sent.Store(false)
	x.responded.Store(false)

	first := via[0]
	next.Host = ""
	if next.URL.Host == first.URL.Host {
		next.Host = first.Host
	}
	outgoing.ConfineSecrets(next, via, x.secrets...)
	return nil
}

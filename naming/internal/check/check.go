// Package check probes the health of instances over HTTP, TCP and the gRPC health service.
//
// A Runner performs single probes, and a Debouncer turns their results into a status. The caller schedules them.
package check

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"syscall"
	"time"

	"nekoq/naming/api"
	"nekoq/services/errs"
	"nekoq/services/outgoing"
)

const maxRedirects = 10

// Runner runs checks. It is safe for concurrent use.
type Runner struct{ guard *outgoing.Guard }

// New returns a runner. guard restricts the addresses that checks connect to; nil applies the default rules.
func New(guard *outgoing.Guard) *Runner { return &Runner{guard: guard} }

// httpClient returns the client for one probe. Keep-alives are off, so that each probe also tests that a
// connection can be opened.
func (r *Runner) httpClient(c *api.Check) *http.Client {
	t := r.guard.Transport(&http.Transport{DisableKeepAlives: true, ForceAttemptHTTP2: true, TLSClientConfig: tlsConfig(c)})
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		return r.guard.Dial(ctx, network, resolveLocalhost(c, address))
	}
	if c.Type == "grpc" {
		t.Protocols = new(http.Protocols)
		t.Protocols.SetHTTP2(c.TLS)
		t.Protocols.SetUnencryptedHTTP2(!c.TLS)
	}

	return &http.Client{Transport: t, CheckRedirect: func(next *http.Request, via []*http.Request) error {
		switch {
		case !c.FollowRedirects:
			return http.ErrUseLastResponse
		case len(via) >= maxRedirects:
			return fmt.Errorf("stopped after %d redirects", maxRedirects)
		}
		outgoing.ConfineSecrets(next, via, outgoing.NamesIn(c.SecretHeaders)...)
		return nil
	}}
}

// redactor hides the secrets of a check, which a malformed response may repeat.
func redactor(c *api.Check) *outgoing.Redactor {
	r := new(outgoing.Redactor)
	r.AddURL(c.Target)
	for name, values := range c.Headers {
		r.AddNamed(name, values...)
	}
	for _, name := range outgoing.NamesIn(c.SecretHeaders) {
		for _, value := range c.Headers[name] {
			r.Add(value)
		}
	}
	return r
}

func tlsConfig(c *api.Check) *tls.Config {
	return &tls.Config{
		ServerName:         c.TLSServerName,
		InsecureSkipVerify: c.TLSVerify != nil && !*c.TLSVerify,
	} //nolint:gosec // tls_verify = false says so
}

// Run probes once. instanceAddr is the host:port to use if the check's target names no host. The same
// outcome always produces the same output, so that repeating a check causes no update.
func (r *Runner) Run(ctx context.Context, c *api.Check, instanceAddr string) (status, output string) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(c.Timeout))
	defer cancel()
	var err error
	switch c.Type {
	case "http":
		status, output, err = r.probeHTTP(ctx, c, instanceAddr)
	case "grpc":
		status, output, err = r.probeGRPC(ctx, c, instanceAddr)
	default:
		status, err = api.Passing, r.probeTCP(ctx, c, instanceAddr)
	}
	if err != nil {
		return api.Critical, redactor(c).Text(describeError(outgoing.RedactError(err), time.Duration(c.Timeout)))
	}
	return status, output
}

func (r *Runner) probeTCP(ctx context.Context, c *api.Check, instanceAddr string) error {
	address := cmp.Or(c.Target, instanceAddr)
	conn, err := r.guard.Dial(ctx, "tcp", resolveLocalhost(c, address))
	if err != nil {
		return err
	}
	defer conn.Close()
	if !c.TLS {
		return nil
	}

	config := tlsConfig(c)
	host, _, _ := net.SplitHostPort(address)
	config.ServerName = cmp.Or(config.ServerName, host)
	return tls.Client(conn, config).HandshakeContext(ctx)
}

func (r *Runner) probeHTTP(ctx context.Context, c *api.Check, instanceAddr string) (status, output string, err error) {
	target := c.Target
	if target == "" || target[0] == '/' {
		target = "http://" + instanceAddr + cmp.Or(target, "/")
	}
	req, err := http.NewRequestWithContext(ctx, cmp.Or(c.Method, http.MethodGet), target, strings.NewReader(c.Body))
	if err != nil {
		return "", "", err
	}
	req.Header.Set("User-Agent", "nekoq-check")
	for name, values := range c.Headers {
		req.Header[http.CanonicalHeaderKey(name)] = values
	}
	if host := req.Header.Get("Host"); host != "" {
		req.Host = host
	}

	resp, err := r.httpClient(c).Do(req)
	if err != nil {
		return "", "", err
	}
	defer resp.Body.Close()
	output = "HTTP " + strconv.Itoa(resp.StatusCode)
	switch {
	case resp.StatusCode/100 == 2:
		return api.Passing, output, nil
	case resp.StatusCode == http.StatusTooManyRequests:
		return api.Warning, output, nil
	}
	return api.Critical, output, nil
}

// probeGRPC calls grpc.health.v1.Health/Check. The request and the response have one field each, so they
// are encoded here without a gRPC library.
func (r *Runner) probeGRPC(ctx context.Context, c *api.Check, instanceAddr string) (status, output string, err error) {
	address, service, _ := strings.Cut(cmp.Or(c.Target, instanceAddr), "/")
	message := []byte{}
	if service != "" {
		message = append(binary.AppendUvarint([]byte{1<<3 | 2}, uint64(len(service))), service...)
	}
	frame := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
	scheme := "http://"
	if c.TLS {
		scheme = "https://"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, scheme+address+"/grpc.health.v1.Health/Check", bytes.NewReader(frame))
	if err != nil {
		return "", "", err
	}
	req.Header.Set("Content-Type", "application/grpc")
	req.Header.Set("Te", "trailers")

	resp, err := r.httpClient(c).Do(req)
	if err != nil {
		return "", "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 64))
	if err != nil {
		return "", "", err
	}
	code := cmp.Or(resp.Trailer.Get("Grpc-Status"), resp.Header.Get("Grpc-Status"))
	switch {
	case resp.StatusCode != http.StatusOK:
		return api.Critical, "HTTP " + strconv.Itoa(resp.StatusCode), nil
	case code == "12":
		return api.Critical, "the server has no health service", nil
	case code == "5":
		return api.Critical, "the server does not know the service " + strconv.Quote(service), nil
	case code != "" && code != "0":
		return api.Critical, "gRPC status " + code, nil
	}
	const serving = 1
	if len(body) == 7 && body[5] == 1<<3 && body[6] == serving {
		return api.Passing, "serving", nil
	}
	return api.Critical, "not serving", nil
}

// describeError describes err without the details that differ between attempts, such as the local port.
func describeError(err error, timeout time.Duration) string {
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err
	}

	var network *net.OpError
	var dns *net.DNSError
	switch {
	case errs.Has(err, errs.Forbidden):
		return errs.From(err).Message
	case errors.Is(err, context.DeadlineExceeded) || errors.Is(err, syscall.ETIMEDOUT) || isTimeout(err):
		return "no response within " + timeout.String()
	case errors.Is(err, syscall.ECONNREFUSED):
		return "the connection was refused"
	case errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET):
		return "the connection was closed or reset"
	case errors.As(err, &dns):
		return "the name " + dns.Name + " cannot be resolved"
	case errors.As(err, &network):
		return network.Op + ": " + network.Err.Error()
	}
	return err.Error()
}

func isTimeout(err error) bool {
	var t net.Error
	return errors.As(err, &t) && t.Timeout()
}

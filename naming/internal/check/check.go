// Package check asks instances how they are: over HTTP, TCP and the health service of gRPC.
//
// It runs one check at a time for its caller, who decides when and what the results amount to.
// A Runner is safe for concurrent use. Package naming imports it.
package check

import (
	"bytes"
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

// Runner runs checks.
type Runner struct{ guard *outgoing.Guard }

// New makes a runner. The guard says where checks may connect to; nil has the usual rules.
func New(guard *outgoing.Guard) *Runner { return &Runner{guard: guard} }

// client makes the HTTP client of one run. Connections are not kept: a check also shows that one can
// be opened.
func (r *Runner) client(c *api.Check) *http.Client {
	t := r.guard.Transport(&http.Transport{DisableKeepAlives: true, ForceAttemptHTTP2: true, TLSClientConfig: tlsConfig(c)})
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		return r.guard.Dial(ctx, network, resolveLocalhost(c, address))
	}
	if c.Type == "grpc" {
		t.Protocols = new(http.Protocols)
		t.Protocols.SetHTTP2(c.TLS)
		t.Protocols.SetUnencryptedHTTP2(!c.TLS)
	}

	return &http.Client{Transport: t, CheckRedirect: func(next *http.Request, before []*http.Request) error {
		switch {
		case !c.FollowRedirects:
			return http.ErrUseLastResponse
		case len(before) >= maxRedirects:
			return fmt.Errorf("stopped after %d redirects", maxRedirects)
		}
		outgoing.ConfineSecrets(next, before)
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
	return r
}

func tlsConfig(c *api.Check) *tls.Config {
	return &tls.Config{ServerName: c.TLSServerName, InsecureSkipVerify: c.TLSVerify != nil && !*c.TLSVerify} //nolint:gosec // tls_verify = false says so
}

// Run asks once. at is the address of the instance, host:port, for checks without a target of
// their own. The output says the same for the same result, so that nothing changes while nothing
// changes.
func (r *Runner) Run(ctx context.Context, c *api.Check, at string) (status, output string) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(c.Timeout))
	defer cancel()
	var err error
	switch c.Type {
	case "http":
		status, output, err = r.askHTTP(ctx, c, at)
	case "grpc":
		status, output, err = r.askGRPC(ctx, c, at)
	default:
		status, err = api.Passing, r.dial(ctx, c, at)
	}
	if err != nil {
		return api.Critical, redactor(c).Text(reason(outgoing.RedactError(err), time.Duration(c.Timeout)))
	}
	return status, output
}

func (r *Runner) dial(ctx context.Context, c *api.Check, at string) error {
	address := orElse(c.Target, at)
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
	config.ServerName = orElse(config.ServerName, host)
	return tls.Client(conn, config).HandshakeContext(ctx)
}

func orElse(a, b string) string {
	if a != "" {
		return a
	}
	return b
}

func (r *Runner) askHTTP(ctx context.Context, c *api.Check, at string) (status, output string, err error) {
	target := c.Target
	if target == "" || target[0] == '/' {
		target = "http://" + at + orElse(target, "/")
	}
	req, err := http.NewRequestWithContext(ctx, orElse(c.Method, http.MethodGet), target, strings.NewReader(c.Body))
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

	res, err := r.client(c).Do(req)
	if err != nil {
		return "", "", err
	}
	defer res.Body.Close()
	output = "HTTP " + strconv.Itoa(res.StatusCode)
	switch {
	case res.StatusCode/100 == 2:
		return api.Passing, output, nil
	case res.StatusCode == http.StatusTooManyRequests:
		return api.Warning, output, nil
	}
	return api.Critical, output, nil
}

// askGRPC calls grpc.health.v1.Health/Check. Request and answer have one field each, so it does
// without a library.
func (r *Runner) askGRPC(ctx context.Context, c *api.Check, at string) (status, output string, err error) {
	address, service, _ := strings.Cut(orElse(c.Target, at), "/")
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

	res, err := r.client(c).Do(req)
	if err != nil {
		return "", "", err
	}
	defer res.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(res.Body, 64))
	if err != nil {
		return "", "", err
	}
	code := orElse(res.Trailer.Get("Grpc-Status"), res.Header.Get("Grpc-Status"))
	switch {
	case res.StatusCode != http.StatusOK:
		return api.Critical, "HTTP " + strconv.Itoa(res.StatusCode), nil
	case code == "12":
		return api.Critical, "the server has no health service", nil
	case code == "5":
		return api.Critical, "the server does not know the service " + strconv.Quote(service), nil
	case code != "" && code != "0":
		return api.Critical, "gRPC status " + code, nil
	}
	const serving = 1
	if len(answer) == 7 && answer[5] == 1<<3 && answer[6] == serving {
		return api.Passing, "serving", nil
	}
	return api.Critical, "not serving", nil
}

// reason tells an error without what differs from try to try, such as the own port.
func reason(err error, timeout time.Duration) string {
	var u *url.Error
	if errors.As(err, &u) {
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

package rabbitmq

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"nekoq/internal/sleep"
	"nekoq/mq/amqp/pull"
	"nekoq/services/errs"
)

const (
	dialTimeout      = 10 * time.Second
	requestTimeout   = time.Minute
	maxResponseBytes = 64 << 20

	// An export fails with status 500 while any virtual host is being deleted.
	serverErrorRetries = 5
	serverErrorPause   = 500 * time.Millisecond
)

// broker calls RabbitMQ's management API, and opens AMQP connections.
type broker struct {
	*address
	http *http.Client
}

func newBroker(a *address) *broker {
	transport := &http.Transport{
		DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext, TLSClientConfig: a.tls.Clone(), TLSHandshakeTimeout: dialTimeout,
		IdleConnTimeout: 2 * time.Second, // below the server's, which would race with a request
	}
	return &broker{a, &http.Client{
		Transport: transport, Timeout: requestTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// pathOf joins names into a path.
func pathOf(names ...string) (path string) {
	for _, name := range names {
		path += "/" + url.PathEscape(name)
	}
	return path
}

// get decodes one response into each of the results.
func (b *broker) get(ctx context.Context, path string, results ...any) error {
	body, err := b.request(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}

	for _, result := range results {
		decoder := json.NewDecoder(bytes.NewReader(body))
		decoder.UseNumber()
		if err := decoder.Decode(result); err != nil {
			return errs.New(errs.FailedPrecond, "%s/api%s is not the management API of RabbitMQ 3.10 or newer: %v", b.management, path, err)
		}
	}
	return nil
}

// request returns the response to an idempotent request.
func (b *broker) request(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	for retries := 0; ; retries++ {
		switch status, response, err := b.send(ctx, method, path, body); {
		case err != nil || status < http.StatusMultipleChoices:
			return response, err
		case status != http.StatusInternalServerError || retries == serverErrorRetries || !sleep.For(ctx, serverErrorPause):
			return nil, b.rejection(method, path, status, response)
		}
	}
}

func (b *broker) send(ctx context.Context, method, path string, body []byte) (status int, response []byte, _ error) {
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(b.management.String(), "/")+"/api"+path, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	req.SetBasicAuth(b.user, b.password)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("X-Reason", "moving to NekoQ") // a client sees it when its connection is closed

	resp, err := b.http.Do(req)
	if err == nil {
		defer resp.Body.Close()
		response, err = io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes+1))
	}

	switch {
	case err != nil:
		return 0, nil, unreachable(ctx, "management API at "+b.management.String(), err,
			"check the URL's scheme and port (usually http and 15672), enable the plug-in rabbitmq_management, or set --source-management")
	case len(response) > maxResponseBytes:
		return 0, nil, errs.New(errs.FailedPrecond, "RabbitMQ's response to %s is too large for the limit of %d bytes; delete unused queues and bindings", path, maxResponseBytes)
	}
	return resp.StatusCode, response, nil
}

func (b *broker) rejection(method, path string, status int, body []byte) error {
	var problem struct{ Reason string }
	_ = json.Unmarshal(body, &problem) // the status is enough

	code := errs.FailedPrecond
	switch {
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return errs.New(errs.Unauthenticated, "RabbitMQ rejects the user %q (%.200q); set --source-user to a user with the tag administrator", b.user, problem.Reason)
	case status == http.StatusNotFound:
		code = errs.NotFound
	case status >= http.StatusInternalServerError:
		code = errs.Unavailable
	}
	return errs.New(code, "RabbitMQ's management API at %s responds to %s %s with status %d (%.200q)", b.management, method, path, status, problem.Reason)
}

func unreachable(ctx context.Context, what string, err error, advice string) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		advice = "set --source-ca"
	}
	return errs.New(errs.Unavailable, "cannot reach RabbitMQ's %s: %.200v; if the broker runs, %s", what, err, advice)
}

// connections has one for each of RabbitMQ's virtual hosts that needs it.
type connections map[string]*pull.Conn

func (c connections) open(ctx context.Context, b *broker, host string) error {
	if c[host] != nil {
		return nil
	}
	conn, err := b.dial(ctx, host)
	if err == nil {
		c[host] = conn
	}
	return err
}

func (c connections) drop(host string) {
	if c[host] != nil {
		c[host].Close()
		delete(c, host)
	}
}

func (c connections) close() {
	for host := range c {
		c.drop(host)
	}
}

// dial opens an AMQP connection to the broker that serves the management API.
func (b *broker) dial(ctx context.Context, virtualHost string) (*pull.Conn, error) {
	var cluster struct{ Name string }
	if err := b.get(ctx, "/cluster-name", &cluster); err != nil {
		return nil, err
	}
	addr, err := b.amqpAddress(ctx)
	if err != nil {
		return nil, err
	}

	dialer := &net.Dialer{Timeout: dialTimeout}
	dial := dialer.DialContext
	if b.amqpTLS {
		dial = (&tls.Dialer{NetDialer: dialer, Config: b.tls}).DialContext
	}
	socket, err := dial(ctx, "tcp", addr)
	if err != nil {
		return nil, unreachable(ctx, "AMQP port at "+addr, err, adviceBothURLs)
	}

	conn, err := pull.Open(ctx, socket, virtualHost, b.user, b.password)
	if err == nil && conn.Cluster != cluster.Name {
		conn.Close()
		return nil, errs.New(errs.FailedPrecond, "%s belongs to the cluster %q, but %s to %q; %s", addr, conn.Cluster, b.management, cluster.Name, adviceBothURLs)
	}
	return conn, err
}

const adviceBothURLs = "give its amqp[s] URL together with --source-management"

// amqpAddress never falls back from TLS to a plain port, which would expose the password.
func (b *broker) amqpAddress(ctx context.Context) (string, error) {
	if b.amqp != "" {
		return b.amqp, nil
	}
	var overview struct {
		Node      string
		Listeners []struct {
			Node, Protocol string
			Port           int
		}
	}
	if err := b.get(ctx, "/overview?columns=node,listeners", &overview); err != nil {
		return "", err
	}

	protocol := "amqp"
	if b.amqpTLS {
		protocol = "amqp/ssl"
	}
	for _, l := range overview.Listeners {
		if l.Node == overview.Node && l.Protocol == protocol {
			return net.JoinHostPort(b.management.Hostname(), strconv.Itoa(l.Port)), nil
		}
	}
	// A starting broker serves the management API first.
	return "", errs.New(errs.Unavailable, "RabbitMQ lists no %s listener; %s", protocol, adviceBothURLs)
}

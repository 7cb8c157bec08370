package consul

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"nekoq/services/errs"
)

const (
	// maxValueBytes limits a response that is decoded as a whole, and each element of a streamed list.
	maxValueBytes = 32 << 20
	// maxErrorBytes limits the part of an error response that is read.
	maxErrorBytes = 1 << 10
	// idleTimeout is how long Consul may send nothing. It builds a whole response before it sends the first byte.
	idleTimeout = time.Minute
	// tokenGrace is how long a token that has worked may be unknown. A server that restarts knows no
	// tokens until it has replayed its log, and agents cache that result for 30 s.
	tokenGrace = 45 * time.Second
)

var (
	errIdle     = fmt.Errorf("no response for %v", idleTimeout)
	errTooLarge = errors.New("value too large")
)

// client reads Consul's HTTP API. Unlike Consul's own client, it streams lists and takes no settings from
// the environment. All its reads are consistent: a stale one can be empty while a server starts.
type client struct {
	base  string // scheme and host
	token string
	http  *http.Client

	// unknownSince is nil until the token has worked, and then the zero time while it does.
	unknownSince atomic.Pointer[time.Time]
}

func newClient(base, token string, config *tls.Config) *client {
	return &client{base: base, token: token, http: &http.Client{
		Transport: &http.Transport{TLSClientConfig: config, DisableCompression: true},
		// A redirect would take the token to another host.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// get decodes the response for a path below /v1/, which may have a query. It returns X-Consul-Index, also
// with an errs.NotFound error.
func (c *client) get(ctx context.Context, path string, out any) (index uint64, err error) {
	res, err := c.open(ctx, path)
	if err != nil {
		return res.index, err
	}
	defer res.close()

	return res.index, res.explain(json.NewDecoder(res).Decode(out))
}

// each is like get for a JSON array, but holds only one element in memory. A truncated array is an error.
func each[T any](ctx context.Context, c *client, path string, visit func(*T) error) (index uint64, err error) {
	res, err := c.open(ctx, path)
	if err != nil {
		return res.index, err
	}
	defer res.close()

	decoder := json.NewDecoder(res)
	switch first, err := decoder.Token(); {
	case err != nil || first == nil:
		return res.index, res.explain(err)
	case first != json.Delim('['):
		return 0, res.explain(errors.New("not a list"))
	}

	for decoder.More() {
		var element T
		if err := decoder.Decode(&element); err != nil {
			return 0, res.explain(err)
		}
		if err := visit(&element); err != nil {
			return 0, err
		}
		res.remaining = maxValueBytes
	}

	_, err = decoder.Token()
	return res.index, res.explain(err)
}

// open sends a request. The response is never nil, and must be closed unless there is an error.
func (c *client) open(ctx context.Context, path string) (*response, error) {
	path, query, _ := strings.Cut(path, "?")
	res := &response{ctx: ctx, url: c.base + "/v1/" + path, body: http.NoBody, remaining: maxValueBytes}
	ctx, res.cancel = context.WithCancelCause(ctx)
	res.idle = time.AfterFunc(idleTimeout, func() { res.cancel(errIdle) })

	err := c.send(ctx, strings.TrimPrefix(query+"&consistent", "&"), res)
	if err != nil {
		res.close()
	}
	return res, err
}

func (c *client) send(ctx context.Context, query string, res *response) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, res.url+"?"+query, nil)
	if err != nil {
		return err
	}
	if c.token != "" {
		req.Header.Set("X-Consul-Token", c.token)
	}

	reply, err := c.http.Do(req)
	if err != nil {
		res.broken = cmp.Or(errors.Unwrap(err), err) // without the URL, which explain adds
		return res.explain(err)
	}
	res.body = reply.Body
	res.index, _ = strconv.ParseUint(reply.Header.Get("X-Consul-Index"), 10, 64) // 0 if absent

	switch {
	case reply.Header.Get("X-Consul-Results-Filtered-By-ACLs") == "true":
		return errs.New(errs.Forbidden, "Consul hides a part of %s from this token; %s", res.url, needManagementToken)
	case reply.StatusCode != http.StatusOK && reply.StatusCode != http.StatusNotFound:
		return c.rejection(res, reply.StatusCode)
	case res.index != 0 && reply.Header.Get("X-Consul-KnownLeader") == "false":
		return errs.New(errs.Unavailable, "Consul has no leader, so %s may be incomplete", res.url).Wrap(&statusError{status: reply.StatusCode})
	case reply.StatusCode == http.StatusNotFound:
		return c.rejection(res, reply.StatusCode)
	}

	c.unknownSince.Store(&time.Time{})
	return nil
}

// statusError is the cause of an error for which Consul did respond.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return "status " + strconv.Itoa(e.status) }

const needManagementToken = "set --source-token to a token whose only policy is global-management"

// rejection returns the error for a status other than 200.
func (c *client) rejection(res *response, status int) error {
	body, _ := io.ReadAll(io.LimitReader(res, maxErrorBytes)) // the status is enough without it
	cause := &statusError{status: status, text: strings.TrimSpace(string(body))}
	shown := cause.text
	if c.token != "" {
		shown = strings.ReplaceAll(shown, c.token, "[token]")
	}

	code, remedy := errs.FailedPrecond, ""
	switch {
	case status == http.StatusNotFound:
		code = errs.NotFound
	case isACLNotFound(cause) && c.inTokenGrace():
		code = errs.Unavailable
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		code, remedy = errs.Forbidden, "; "+needManagementToken
	case status == http.StatusTooManyRequests || status >= http.StatusInternalServerError:
		code = errs.Unavailable
	}
	return errs.New(code, "cannot read %s: status %d, %.200q%s", res.url, status, shown, remedy).Wrap(cause)
}

// isACLNotFound reports whether Consul lacks the request's token, or the token or policy that it asks for.
// The status depends on Consul's version.
func isACLNotFound(err error) bool {
	cause, ok := errors.AsType[*statusError](err)
	return ok && strings.Contains(cause.text, "ACL not found")
}

// inTokenGrace records that Consul does not know the token, and reports whether that may pass.
func (c *client) inTokenGrace() bool {
	since := c.unknownSince.Load()
	if since == nil || c.token == "" {
		return false
	}

	if since.IsZero() {
		since = new(time.Now())
		c.unknownSince.Store(since)
	}
	return time.Since(*since) < tokenGrace
}

// response reads a body within maxValueBytes and idleTimeout.
type response struct {
	ctx    context.Context // the caller's
	url    string
	index  uint64
	body   io.ReadCloser
	cancel context.CancelCauseFunc

	idle      *time.Timer
	remaining int
	broken    error // the failure of the connection, if any
	exhausted bool  // the decoder has asked for more than the body has
}

func (r *response) Read(p []byte) (int, error) {
	if r.remaining == 0 {
		return 0, errTooLarge
	}

	r.idle.Reset(idleTimeout)
	n, err := r.body.Read(p[:min(len(p), r.remaining)])
	r.idle.Stop()

	r.remaining -= n
	if err != nil && err != io.EOF {
		r.broken = err
	}
	if err == io.EOF && n > 0 {
		return n, nil // only a further read shows that the decoder lacks something
	}
	r.exhausted = err == io.EOF
	return n, err
}

func (r *response) close() {
	r.idle.Stop()
	_ = r.body.Close()
	r.cancel(nil)
}

// explain converts an error of the connection or the decoder.
func (r *response) explain(err error) error {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	switch {
	case err == nil:
		return nil
	case r.ctx.Err() != nil:
		return r.ctx.Err()
	case untrusted:
		return errs.New(errs.Unauthenticated, "cannot read %s: %v; set --source-ca to Consul's CA, and use a host name from its certificate", r.url, r.broken)
	case errors.Is(err, errTooLarge):
		return errs.New(errs.FailedPrecond, "%s has a value of more than %d MiB of JSON; shrink or delete it in Consul", r.url, maxValueBytes>>20)
	case r.broken != nil || r.exhausted: // the decoder reports some truncations as plain syntax errors
		err = cmp.Or(r.broken, io.ErrUnexpectedEOF)
		return errs.New(errs.Unavailable, "cannot read %s: %.200v", r.url, err).Wrap(err)
	}
	return errs.New(errs.FailedPrecond, "%s is not a response of Consul's HTTP API: %v", r.url, err)
}

package management

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"nekoq/internal/jsonerr"
	"nekoq/mq/amqp"
	"nekoq/mq/internal/permission"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/replica"
)

const (
	defaultMaxBody = 64 << 10
	maxJSONValues  = 20_000
)

// request is an authenticated request that has found its route.
type request struct {
	*http.Request
	*Deps
	ctx   context.Context // carries the caller
	route route
	query url.Values
	host  string // the path's {vhost}, or ""

	topo *topology.Topology // linearizable, from before the handler started
	body []byte
	w    http.ResponseWriter
	sent bool // by sendEarly
}

// run authorizes the request and calls its handler. The read comes first, so that the rules are current too.
func (r *request) run() (result any, err error) {
	err = permission.Guarded(r.ctx, r.Auth, func(ctx context.Context) (err error) {
		r.ctx = ctx
		if r.topo, err = replica.Read(ctx, r.Replica, replica.Linearizable, topology.Read); err != nil {
			return err
		}
		if err := r.authorize(); err != nil {
			return err
		}
		if err := r.topo.CheckVirtualHost(r.host); err != nil {
			return err
		}
		result, err = r.route.handle(r)
		return err
	})
	return result, err
}

// require checks that the caller has all the permissions, and audits a denial.
func (r *request) require(demands ...auth.Demand) error { return auth.Require(r.ctx, r.Auth, demands) }

// may reports whether the caller has all the permissions.
func (r *request) may(demands ...auth.Demand) bool {
	return auth.May(auth.Unconfirmed(r.ctx), r.Auth, demands)
}

// hosts returns the virtual hosts that a list covers: that of the path, or else all that the caller sees.
func (r *request) hosts() (names []string) {
	if r.host != "" {
		return []string{r.host}
	}
	for name, host := range r.topo.VirtualHosts() {
		if !host.Deleting && r.sees(name) {
			names = append(names, name)
		}
	}
	return names
}

// call runs an operation through the gate, which checks its limits and the caller's permissions.
func call[Q, A any](r *request, c *operation.Call[Q, A], req *Q) (*A, error) {
	return callNeeding(r, c, req, nil)
}

// callNeeding is like call, but demands take the place of the operation's own permissions, if there are any.
func callNeeding[Q, A any](r *request, c *operation.Call[Q, A], req *Q, demands []auth.Demand) (*A, error) {
	i := slices.IndexFunc(r.Operations, func(op *operation.Operation) bool { return op.Name == c.Name })
	if i < 0 {
		return nil, errs.New(errs.ServiceOff, "operation %s is not available on this node: its service is disabled", c.Name)
	}

	op := r.Operations[i]
	if len(demands) > 0 {
		op = op.Needing(demands)
	}
	return operation.Typed(r.Gate, c, op)(r.ctx, req)
}

// readBody returns the body, also to a handler that runs again.
func (r *request) readBody() ([]byte, error) {
	if r.body != nil {
		return r.body, nil
	}

	limit := cmp.Or(r.route.maxBody, defaultMaxBody)
	body, err := io.ReadAll(io.LimitReader(r.Body, limit+1))
	if _, known := errors.AsType[*errs.Error](err); err != nil && !known {
		err = errs.New(errs.InvalidArgument, "the request body is incomplete: %v", err)
	}
	if int64(len(body)) > limit {
		err = errs.New(errs.TooLarge, "the request body exceeds the limit of %d bytes", limit)
	}
	if err != nil {
		return nil, err
	}
	r.body = body
	return body, memory.Reserve(r.ctx, len(body))
}

// decode reads a JSON body, which may be empty. It skips unknown fields, because clients send back what they have read.
func (r *request) decode(out any) error {
	body, err := r.readBody()
	if err != nil || len(bytes.TrimSpace(body)) == 0 {
		return err
	}
	if _, err := (&doors.JSONCounter{MaxValues: maxJSONValues, MaxElements: maxJSONValues}).Write(body); err != nil {
		return err
	}
	if err := json.Unmarshal(body, out); err != nil {
		return errs.New(errs.InvalidArgument, "the request body is not the expected JSON: %.500v", jsonerr.Refine(err, body, out))
	}
	return nil
}

// flag reports whether a query parameter is given and not false, so that a misspelt condition still protects.
func (r *request) flag(name string) bool {
	return r.query.Has(name) && !strings.EqualFold(r.query.Get(name), "false")
}

// withChannel runs AMQP methods as the caller, in the path's virtual host.
func (r *request) withChannel(do func(amqp.LocalChannel) error) error {
	listener := r.Node.AMQP()
	if listener == nil {
		return errs.New(errs.Unavailable, "this request needs the node's AMQP listener; set mq.amqp.listen")
	}
	if r.Method == http.MethodDelete && strings.ContainsAny(r.URL.Path, "\r\n") { // AMQP would strip them, and delete another object
		return errs.Invalid("path", r.URL.Path, "names without line breaks; use REST or nekoq mq for the others")
	}
	login, _, _ := r.BasicAuth()
	return listener.WithChannel(r.ctx, r.host, login, do)
}

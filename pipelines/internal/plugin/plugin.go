// Package plugin runs sources, sinks and steps as programs that exchange JSON lines on standard input and
// output. The runtime sends one request at a time, and the program writes one response to each.
// docs/build/pipelines-plugins.md specifies the protocol.
package plugin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"

	"nekoq/mq/cloudevents"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/quota"
	"nekoq/services/errs"
	"nekoq/services/outgoing"
)

// protocolVersion changes only if existing plug-ins would break.
const protocolVersion = 1

// request is a line to a plug-in.
type request struct {
	Type string `json:"type"`
	ID   uint64 `json:"id"`
	*settings
	Position  string            `json:"position,omitempty"`
	Committed string            `json:"committed,omitempty"`
	Limit     int               `json:"limit,omitempty"`
	Records   []json.RawMessage `json:"records,omitempty"`
}

// settings are the fields of open and check.
type settings struct {
	Protocol int               `json:"protocol"`
	Role     string            `json:"role"`
	Pipeline string            `json:"pipeline"`
	Task     int               `json:"task"`
	Token    uint64            `json:"token"`
	Mode     string            `json:"mode"`
	Config   json.RawMessage   `json:"config"`
	Secrets  map[string]string `json:"secrets"`
}

// response is a line from a plug-in.
type response struct {
	Type string `json:"type"`
	ID   uint64 `json:"id"`

	Records  []json.RawMessage `json:"records"`
	Position string            `json:"position"`
	End      bool              `json:"end"`
	Waiting  string            `json:"waiting"`
	Results  []stepResult      `json:"results"`

	Message    string `json:"message"`
	Index      *int   `json:"index"`
	Permanent  bool   `json:"permanent"`
	NeedsReset bool   `json:"needs_reset"`
}

// conn is a started plug-in. One goroutine uses it.
type conn struct {
	env      *connector.Env
	name     string
	process  *process
	redactor outgoing.Redactor // applied before a text is shortened
	lastID   uint64
	broken   error // why the process has ended
}

// open starts a plug-in and sends its first request, which is open or check.
func open(ctx context.Context, env connector.Env, p *api.Plugin, role string, first request) (*conn, *response, error) {
	path, ok := env.Plugins[p.Name]
	if !ok {
		return nil, nil, fmt.Errorf("the runtime has no plug-in %q: start it with --plugin %s=PATH", p.Name, p.Name)
	}

	task := &env.Task
	first.settings = &settings{
		Protocol: protocolVersion, Role: role, Pipeline: task.Pipeline, Task: task.Index, Token: task.Token,
		Mode: cmp.Or(task.Spec.Mode, api.ModeCopyAndFollow), Config: p.Config, Secrets: map[string]string{},
	}
	c := &conn{env: &env, name: p.Name}
	for name, secret := range p.Secrets {
		c.redactor.Add(secret.Value)
		first.Secrets[name] = secret.Value
	}

	var err error
	logger := cmp.Or(env.Logger, slog.New(slog.DiscardHandler)).With("plugin", p.Name, "role", role)
	if c.process, err = startProcess(path, logger, c.redactor.Text); err != nil {
		return nil, nil, fmt.Errorf("plug-in %s: %w; it must be an executable file, and a script needs a #! line", p.Name, err)
	}

	r, err := c.call(ctx, first, "ok")
	if err != nil {
		c.process.stop(exitTimeout)
		return nil, nil, err
	}
	return c, r, nil
}

// call returns a response of the wanted type. If the plug-in reports an error, it returns that along with
// the response. Any other error but quota.ErrFull ends the process.
func (c *conn) call(ctx context.Context, req request, want string) (*response, error) {
	if c.broken != nil {
		return nil, c.broken
	}
	c.lastID++
	req.ID = c.lastID

	var buffer bytes.Buffer
	encoder := json.NewEncoder(&buffer) // also removes the line breaks of records
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(req); err != nil {
		return nil, c.fail("%w", err)
	}
	line, err := c.process.exchange(ctx, buffer.Bytes())
	if errors.Is(err, quota.ErrFull) {
		return nil, err
	}
	if err != nil {
		return nil, c.fail("%w", err)
	}

	r := &response{}
	switch err := json.Unmarshal(line, r); {
	case err != nil:
		return nil, c.fail("%.200q is not a response (%v): logs belong on standard error", c.redactor.Text(string(line)), err)
	case r.ID != req.ID:
		return nil, c.fail("the response to request %d has the id %d: it must repeat the request's id", req.ID, r.ID)
	case r.Type == "error" && r.NeedsReset:
		return r, c.env.NeedsReset("%v", c.reported(r.Message))
	case r.Type == "error" && r.Permanent:
		return r, connector.Permanent(c.reported(r.Message))
	case r.Type == "error":
		return r, c.reported(r.Message)
	case r.Type != want:
		return nil, c.fail("the response to %s has the type %.40q: want %s or error", req.Type, r.Type, want)
	}
	return r, nil
}

func (c *conn) reported(message string) error {
	return fmt.Errorf("plug-in %s: %.900s", c.name, cmp.Or(c.redactor.Text(message), "an error without a message"))
}

// fail ends the process. All later calls return the same error, so the task fails.
func (c *conn) fail(format string, args ...any) error {
	c.process.stop(0)
	c.broken = fmt.Errorf("plug-in %s: %w", c.name, fmt.Errorf(format, args...))
	return c.broken
}

// Close ends the plug-in and the processes that it has started.
func (c *conn) Close() error {
	c.process.stop(exitTimeout)
	return nil
}

func check(ctx context.Context, env connector.Env, p *api.Plugin, role string) []api.Problem {
	c, _, err := open(ctx, env, p, role, request{Type: "check"})
	if err != nil {
		return []api.Problem{{Field: role + ".plugin", Message: err.Error()}}
	}
	_ = c.Close()
	return nil
}

func recordsRequest(records []connector.Record) request {
	events := make([]json.RawMessage, len(records))
	for i := range records {
		events[i] = records[i].JSON()
	}
	return request{Type: "records", Records: events}
}

// recordOf converts an event that a plug-in has written.
func (c *conn) recordOf(event []byte) (connector.Record, error) {
	messages, err := cloudevents.OfJSON(event, false)
	if err != nil {
		return connector.Record{}, c.reported("a record is not a CloudEvent: " + errs.From(err).Message)
	}
	m := &messages[0]
	if len(m.Data) > api.MaxRecordBytes {
		return connector.Record{}, c.reported(fmt.Sprintf("a record has %d bytes of data, and the limit is %d", len(m.Data), api.MaxRecordBytes))
	}
	return connector.Record{Key: m.Key, Headers: m.Headers, Data: m.Data}, nil
}

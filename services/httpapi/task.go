package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
)

// Tasks run long operations for callers who do not wait. services/console has them.
type Tasks interface {
	// Start runs work, which calls begin once it is known what is done and that it may be.
	// From then on it is a task, whose id is answered at once. Work that ends before that is
	// none: then the id is "".
	Start(by auth.Principal, subject string, work func(ctx context.Context, begin operation.Begin) (result json.RawMessage, err error)) (id string, err error)
}

// tasksPath is where tasks are asked about.
const tasksPath = "/v1/system/tasks/"

// respondAsync is the preference of a caller who does not wait (RFC 7240, 4.1).
const respondAsync = "respond-async"

// begunTask is the answer to such a caller.
type begunTask struct {
	ID string `json:"task" doc:"Task ID. Get its status at /v1/system/tasks/{task}."`
}

// serveTask lets the handler go on as a task. What is refused before the operation begins is
// answered like any other request.
func (s *Server) serveTask(c *gin.Context, r *request, h gin.HandlerFunc) {
	var out recorder
	subject := shorten(c.Request.Method + " " + c.Request.URL.RequestURI())

	// The task outlives the request's account, so it has its own in the same budget.
	account := &memory.Account{}
	if ofRequest := memory.FromContext(c.Request.Context()); ofRequest != nil {
		account.Budget = ofRequest.Budget
	}

	id, err := s.tasks.Start(r.principal, subject, func(ctx context.Context, begin operation.Begin) (json.RawMessage, error) {
		defer account.Close()
		out = recorder{header: http.Header{}, status: http.StatusOK}
		s.handleApart(operation.WithBegin(memory.NewContext(ctx, account), begin), c, r, h, &out)
		return out.result()
	})

	answer := c.Writer.Header()
	switch {
	case id != "":
		answer.Set("Location", tasksPath+url.PathEscape(id))
		answer.Set("Preference-Applied", respondAsync)
		WriteJSON(c, http.StatusAccepted, begunTask{id})
	case out.header == nil:
		Fail(c, err)
	default:
		for name, values := range out.header {
			answer[name] = values
		}
		c.Writer.WriteHeader(out.status)
		_, _ = c.Writer.Write(out.body.Bytes())
	}
}

// handleApart runs a handler with a request and an answer of its own, which outlive those of
// the caller.
func (s *Server) handleApart(ctx context.Context, c *gin.Context, r *request, h gin.HandlerFunc, out *recorder) {
	own := &request{srv: s, route: r.route, parent: ctx, path: r.path, id: r.id, principal: r.principal, start: r.start, in: r.in, out: out.header}
	apart := gin.CreateTestContextOnly(out, s.engine)
	apart.Params = slices.Clone(c.Params)
	apart.Request = c.Request.WithContext(own)
	defer func() {
		if p := recover(); p != nil {
			_ = s.panicked(apart, own, p)
		}
		own.end()
	}()
	h(apart)
	apart.Writer.WriteHeaderNow()
}

// recorder keeps an answer.
type recorder struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (r *recorder) Header() http.Header         { return r.header }
func (r *recorder) WriteHeader(status int)      { r.status = status }
func (r *recorder) Write(b []byte) (int, error) { return r.body.Write(b) }

// result gives the JSON of an answer, or the error that it is.
func (r *recorder) result() (json.RawMessage, error) {
	if r.status < http.StatusBadRequest {
		return bytes.TrimSpace(r.body.Bytes()), nil
	}
	var p Problem
	if err := json.Unmarshal(r.body.Bytes(), &p); err != nil {
		return nil, errs.New(errs.Internal, "internal error").Wrap(err)
	}
	return nil, errs.New(errs.Code(p.Code), "%s", p.Detail)
}

// prefersTask tells whether the caller does not want to wait: RFC 7240 lets several
// preferences stand in one line, each with parameters.
func (s *Server) prefersTask(h http.Header) bool {
	for _, line := range h["Prefer"] {
		for one := range strings.SplitSeq(line, ",") {
			name, _, _ := strings.Cut(one, ";")
			if strings.EqualFold(strings.TrimSpace(name), respondAsync) {
				return s.tasks != nil
			}
		}
	}
	return false
}

// documentTask adds to a long operation that it can go on as a task.
func documentTask(s *Server, doc *huma.Operation) {
	doc.Parameters = append(doc.Parameters, &huma.Param{
		Name: "Prefer", In: "header", Description: "With respond-async, the operation runs in the background and the response is a task.", Schema: &huma.Schema{Type: "string"},
	})
	doc.Responses["202"] = JSON[begunTask](s, "Accepted: the operation continues as the task at Location")
	doc.Responses["202"].Headers = map[string]*huma.Param{"Location": {Description: "URL of the task.", Schema: &huma.Schema{Type: "string"}}}
}

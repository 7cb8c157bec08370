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

// Tasks runs long operations in the background. services/console implements it.
type Tasks interface {
	// Start runs work, which calls begin once the request is decoded and authorized. At that point the
	// work becomes a task, and Start returns its ID without waiting further. If work returns without
	// calling begin, there is no task and id is "".
	Start(caller auth.Principal, subject string, work func(ctx context.Context, begin operation.Begin) (result json.RawMessage, err error)) (id string, err error)
}

// tasksPath is the prefix of a task's status URL.
const tasksPath = "/v1/system/tasks/"

// respondAsync is the Prefer value that requests a background task (RFC 7240, 4.1).
const respondAsync = "respond-async"

// begunTask is the body of the 202 response. The type's name appears in the OpenAPI document.
type begunTask struct {
	ID string `json:"task" doc:"Task ID. Get its status at /v1/system/tasks/{task}."`
}

// serveTask runs the handler as a background task and responds with 202. A request that is rejected
// before the operation begins gets its normal error response.
func (s *Server) serveTask(c *gin.Context, r *request, h gin.HandlerFunc) {
	var out responseRecorder
	subject := truncate(c.Request.Method + " " + c.Request.URL.RequestURI())

	// The task outlives the request's memory account, so it needs its own account in the same budget.
	account := &memory.Account{}
	if reqAccount := memory.FromContext(c.Request.Context()); reqAccount != nil {
		account.Budget = reqAccount.Budget
	}

	id, err := s.tasks.Start(r.principal, subject, func(ctx context.Context, begin operation.Begin) (json.RawMessage, error) {
		defer account.Close()
		out = responseRecorder{capturedResponse{header: http.Header{}, status: http.StatusOK}}
		s.runDetached(operation.WithBegin(memory.NewContext(ctx, account), begin), c, r, h, &out)
		return out.result()
	})

	header := c.Writer.Header()
	switch {
	case id != "":
		header.Set("Location", tasksPath+url.PathEscape(id))
		header.Set("Preference-Applied", respondAsync)
		WriteJSON(c, http.StatusAccepted, begunTask{id})
	case out.header == nil:
		Fail(c, err)
	default:
		out.send(c)
	}
}

// runDetached runs h with its own request state and response writer, which outlive the HTTP request.
func (s *Server) runDetached(ctx context.Context, c *gin.Context, r *request, h gin.HandlerFunc, out *responseRecorder) {
	taskReq := &request{
		srv: s, route: r.route, parent: ctx, path: r.path, id: r.id, principal: r.principal,
		start: r.start, reqHeader: r.reqHeader, respHeader: out.header,
	}
	taskCtx := gin.CreateTestContextOnly(out, s.engine)
	taskCtx.Params = slices.Clone(c.Params)
	taskCtx.Request = c.Request.WithContext(taskReq)
	defer func() {
		if p := recover(); p != nil {
			_ = s.handlePanic(taskCtx, taskReq, p)
		}
		taskReq.end()
	}()
	h(taskCtx)
	taskCtx.Writer.WriteHeaderNow()
}

// responseRecorder is an http.ResponseWriter that stores a task's response.
type responseRecorder struct{ capturedResponse }

func (r *responseRecorder) Header() http.Header    { return r.header }
func (r *responseRecorder) WriteHeader(status int) { r.status = status }

func (r *responseRecorder) Write(b []byte) (int, error) {
	r.body = append(r.body, b...)
	return len(b), nil
}

// result returns the recorded JSON body, or converts a recorded problem document to an error.
func (r *responseRecorder) result() (json.RawMessage, error) {
	if r.status < http.StatusBadRequest {
		return bytes.TrimSpace(r.body), nil
	}
	var p Problem
	if err := json.Unmarshal(r.body, &p); err != nil {
		return nil, errs.New(errs.Internal, "internal error").Wrap(err)
	}
	return nil, errs.New(errs.Code(p.Code), "%s", p.Detail)
}

// prefersTask reports whether the client asked for a background task and the server supports that. RFC
// 7240 allows several preferences in one line, each with parameters.
func (s *Server) prefersTask(h http.Header) bool {
	for _, line := range h["Prefer"] {
		for preference := range strings.SplitSeq(line, ",") {
			name, _, _ := strings.Cut(preference, ";")
			if strings.EqualFold(strings.TrimSpace(name), respondAsync) {
				return s.tasks != nil
			}
		}
	}
	return false
}

// documentTask documents the Prefer header and the 202 response of a long operation.
func documentTask(s *Server, doc *huma.Operation) {
	doc.Parameters = append(doc.Parameters,
		headerParam("Prefer", "With respond-async, the operation runs in the background and the response is a task."))
	doc.Responses["202"] = JSON[begunTask](s, "Accepted: the operation continues as the task at Location")
	doc.Responses["202"].Headers = map[string]*huma.Param{"Location": {Description: "URL of the task.", Schema: &huma.Schema{Type: "string"}}}
}

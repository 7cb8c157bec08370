package httpapi

import (
	"encoding/json"
	"net/http"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/errs"
)

// ProblemType is the content type of every error.
const ProblemType = "application/problem+json"

// Problem is an RFC 9457 problem document with NekoQ's extension fields.
type Problem struct {
	Type      string          `json:"type" doc:"URI reference of the code's documentation." example:"/docs#code-not_found"`
	Title     string          `json:"title" doc:"Summary of the error code."`
	Status    int             `json:"status" doc:"HTTP status code." example:"404"`
	Detail    string          `json:"detail" doc:"Explanation of this error, with the field, value and limit."`
	Instance  string          `json:"instance,omitempty" doc:"Path of the request."`
	Code      string          `json:"code" doc:"Stable, machine-readable error code." example:"not_found"`
	RequestID string          `json:"request_id,omitempty" doc:"Request ID, also in the X-Request-Id header and the server log."`
	Retryable bool            `json:"retryable" doc:"Whether the request can be retried unchanged."`
	Errors    []ProblemDetail `json:"errors,omitempty" doc:"Details of each individual error."`

	OAuthError       string `json:"error,omitempty" doc:"OAuth error code (RFC 6749, section 5.2). Only at /v1/auth/token."`
	OAuthDescription string `json:"error_description,omitempty" doc:"Copy of detail for OAuth libraries. Only at /v1/auth/token."`
}

// ProblemDetail describes one individual error of a Problem.
type ProblemDetail struct {
	Field string `json:"field,omitempty" doc:"Name of the invalid field, parameter or setting."`
	Value string `json:"value,omitempty" doc:"Rejected value, truncated if long."`
	Limit string `json:"limit,omitempty" doc:"Constraint that the value must satisfy."`
	Help  string `json:"help,omitempty" doc:"Advice on how to fix the error."`
}

// retryAfter returns the default Retry-After value for code in seconds, or "" if waiting does not help.
func retryAfter(code errs.Code) string {
	switch code {
	case errs.TooManyRequests, errs.NoLeader, errs.Unavailable, errs.ShuttingDown, errs.ClockMovedBack:
		return "1"
	case errs.StorageFull:
		return "10"
	}
	return ""
}

// maxEchoedBytes limits how much of a rejected value an error quotes.
const maxEchoedBytes = 200

func itoa(n int64) string { return strconv.FormatInt(n, 10) }

func truncate(v string) string {
	if len(v) <= maxEchoedBytes {
		return v
	}
	return strings.ToValidUTF8(v[:maxEchoedBytes], "") + "... (" + strconv.Itoa(len(v)) + " bytes)"
}

// problemOf converts err to a problem document. Only the *errs.Error in the chain is exposed to the
// client, never its cause.
func problemOf(err error, id, path string) *Problem {
	e := errs.From(err)
	info := errs.InfoOf(e.Code)
	p := &Problem{
		Type: "/docs#code-" + string(e.Code), Title: info.Doc, Status: info.Status, Detail: e.Message,
		Instance: path, Code: string(e.Code), RequestID: id, Retryable: info.Retryable,
	}
	for _, d := range e.Details {
		p.Errors = append(p.Errors, ProblemDetail{Field: d.Field, Value: truncate(d.Value), Limit: d.Limit, Help: d.Help})
	}

	if path == tokenPath {
		p.addOAuthFields()
	}
	return p
}

// problem returns the problem document for err, and records the request's first server-side error for the access log.
func (r *request) problem(err error, path string) *Problem {
	e := r.failedPrecondition(errs.From(err))
	p := problemOf(e, r.id, path)
	if p.Status >= http.StatusInternalServerError && r.cause == nil {
		r.cause = err
	}
	return p
}

// Fail responds with err as a problem document. The handler should return afterwards. If the response has
// already started, Fail only records the error for the access log.
func Fail(c *gin.Context, err error) {
	r := requestOf(c.Request.Context())
	var p *Problem
	if r == nil {
		p = problemOf(err, "", c.Request.URL.Path)
	} else {
		p = r.problem(err, c.Request.URL.Path)
	}
	c.Abort()
	if c.Writer.Written() {
		return
	}
	if r != nil && r.route.writeError != nil {
		setRetryAfter(c.Writer.Header(), p)
		r.route.writeError(c, p)
		return
	}
	writeProblem(c.Writer, p)
}

func setRetryAfter(h http.Header, p *Problem) {
	if after := retryAfter(errs.Code(p.Code)); after != "" {
		h.Set("Retry-After", after)
	}
	for _, d := range p.Errors {
		if d.Field == errs.RetryAfterField && p.Retryable {
			h.Set("Retry-After", d.Value)
		}
	}
}

func writeProblem(w http.ResponseWriter, p *Problem) {
	h := w.Header()
	h.Del("Content-Length")
	h.Del("Content-Encoding")
	h["Content-Type"] = problemTypeHeader
	setRetryAfter(h, p)

	body, err := json.Marshal(p)
	if err != nil { // strings, ints and bools only: cannot happen
		panic(err)
	}
	h["Content-Length"] = []string{strconv.Itoa(len(body) + 1)}
	w.WriteHeader(p.Status)
	_, _ = w.Write(append(body, '\n'))
}

var problemTypeHeader = []string{ProblemType}

func init() { huma.ValidateStrictCasing = true } // a field name in the wrong case is an unknown field

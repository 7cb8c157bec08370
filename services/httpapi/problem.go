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

// Problem is an RFC 9457 problem document with NekoQ's extension members.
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

// ProblemDetail names one thing that was wrong.
type ProblemDetail struct {
	Field string `json:"field,omitempty" doc:"Name of the invalid field, parameter or setting."`
	Value string `json:"value,omitempty" doc:"Rejected value, truncated if long."`
	Limit string `json:"limit,omitempty" doc:"Constraint that the value must satisfy."`
	Help  string `json:"help,omitempty" doc:"Advice on how to fix the error."`
}

// retryAfter is in seconds; "" where waiting alone doesn't help.
func retryAfter(code errs.Code) string {
	switch code {
	case errs.TooManyRequests, errs.NoLeader, errs.Unavailable, errs.ShuttingDown, errs.ClockMovedBack:
		return "1"
	case errs.StorageFull:
		return "10"
	}
	return ""
}

// maxValueShown bounds how much of a refused value is sent back, in bytes.
const maxValueShown = 200

func itoa(n int64) string { return strconv.FormatInt(n, 10) }

func shorten(v string) string {
	if len(v) <= maxValueShown {
		return v
	}
	return strings.ToValidUTF8(v[:maxValueShown], "") + "... (" + strconv.Itoa(len(v)) + " bytes)"
}

// problemOf turns any error into its document. Only the *errs.Error in the
// chain is shown; its cause stays in the server.
func problemOf(err error, id, path string) *Problem {
	e := errs.From(err)
	info := errs.InfoOf(e.Code)
	p := &Problem{
		Type: "/docs#code-" + string(e.Code), Title: info.Doc, Status: info.Status, Detail: e.Message,
		Instance: path, Code: string(e.Code), RequestID: id, Retryable: info.Retryable,
	}
	for _, d := range e.Details {
		p.Errors = append(p.Errors, ProblemDetail{Field: d.Field, Value: shorten(d.Value), Limit: d.Limit, Help: d.Help})
	}

	if path == tokenPath {
		p.addOAuthFields()
	}
	return p
}

// problem makes the document for a request. An error that says no more than
// that the context ended gets the reason why it ended.
func (r *request) problem(err error, path string) *Problem {
	e := r.failedPrecondition(errs.From(err))
	p := problemOf(e, r.id, path)
	if p.Status >= http.StatusInternalServerError && r.cause == nil {
		r.cause = err
	}
	return p
}

// Fail answers err as a problem document. Raw handlers end with it; after the
// answer's first byte it does nothing but note the error for the log.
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

func init() { huma.ValidateStrictCasing = true } // a field in other case is an unknown field

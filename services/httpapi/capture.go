package httpapi

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"

	"github.com/gin-gonic/gin"

	"nekoq/services/auth"
	"nekoq/services/record"
)

// capturedResponse is a handler's response, buffered so that it can be stored under an idempotency key
// before it is sent.
type capturedResponse struct {
	status int
	header http.Header
	body   []byte
	needs  []auth.Demand // the permissions that the request required
}

// capture runs a handler and returns its response instead of sending it.
func capture(c *gin.Context, handle func()) *capturedResponse {
	header := c.Writer.Header()
	before := maps.Clone(header)
	w := &captureWriter{ResponseWriter: c.Writer, capturedResponse: capturedResponse{status: http.StatusOK, header: http.Header{}}}
	c.Writer = w
	defer func() { c.Writer = w.ResponseWriter }()
	handle()

	// Handlers also set headers directly, bypassing the writer, so compare the map with its earlier
	// state. The Connection header applies to this connection only and is not captured.
	for name, values := range header {
		if _, existed := before[name]; !existed && name != "Connection" {
			w.header[name] = values
			delete(header, name)
		}
	}
	return &w.capturedResponse
}

func (r *capturedResponse) send(c *gin.Context) {
	maps.Copy(c.Writer.Header(), r.header)
	c.Writer.WriteHeader(r.status)
	c.Writer.WriteHeaderNow()
	_, _ = c.Writer.Write(r.body) // fails only if the client has disconnected
}

// isFinal reports whether r is the outcome of the operation and should be stored. Malformed requests,
// authorization failures and transient errors are not, so their idempotency key can be used again.
func (r *capturedResponse) isFinal() bool {
	if r.status < http.StatusBadRequest {
		return true
	}
	isOutcome := slices.Contains([]int{http.StatusNotFound, http.StatusConflict, http.StatusGone, http.StatusPreconditionFailed}, r.status)
	return isOutcome && !r.isRetryable()
}

// isRetryable reports whether r is a problem document that invites a retry. Stored, it would be replayed to every retry.
func (r *capturedResponse) isRetryable() bool {
	var problem Problem
	return json.Unmarshal(r.body, &problem) == nil && problem.Retryable
}

// encode returns the stored form: status, body, header lines and permissions.
func (r *capturedResponse) encode() []byte {
	b := record.AppendBytes(record.AppendUints(nil, uint64(r.status)), r.body)

	b = record.AppendUints(b, uint64(len(r.header)))
	for name, values := range r.header {
		b = record.AppendUints(record.AppendBytes(b, name), uint64(len(values)))
		for _, v := range values {
			b = record.AppendBytes(b, v)
		}
	}

	b = record.AppendUints(b, uint64(len(r.needs)))
	for _, d := range r.needs {
		for _, str := range [...]string{string(d.Action), d.Resource.Service, d.Resource.Kind, d.Resource.Name, d.Resource.End} {
			b = record.AppendBytes(b, str)
		}
	}
	return b
}

func decodeResponse(b []byte) (*capturedResponse, error) {
	reader := record.NewReader(b)
	readString := func() string { return string(reader.Bytes()) }
	r := &capturedResponse{status: int(reader.Uint()), body: reader.Bytes(), header: http.Header{}}

	for range reader.Count() {
		name := readString()
		for range reader.Count() {
			r.header[name] = append(r.header[name], readString())
		}
	}
	for range reader.Count() {
		r.needs = append(r.needs, auth.Demand{
			Action:   auth.Action(readString()),
			Resource: auth.Resource{Service: readString(), Kind: readString(), Name: readString(), End: readString()},
		})
	}
	return r, reader.Err("a stored response")
}

// captureWriter is a gin.ResponseWriter that writes into a capturedResponse.
type captureWriter struct {
	gin.ResponseWriter
	capturedResponse
	written bool
}

func (w *captureWriter) WriteHeader(status int) {
	if !w.written {
		w.status = status
	}
}

func (w *captureWriter) Write(b []byte) (int, error) {
	w.written, w.body = true, append(w.body, b...)
	return len(b), nil
}

func (w *captureWriter) WriteString(s string) (int, error) { return w.Write([]byte(s)) }
func (w *captureWriter) WriteHeaderNow()                   { w.written = true }
func (w *captureWriter) Flush()                            {}
func (w *captureWriter) Status() int                       { return w.status }
func (w *captureWriter) Size() int                         { return len(w.body) }
func (w *captureWriter) Written() bool                     { return w.written }

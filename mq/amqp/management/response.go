package management

import (
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"time"

	"nekoq/services/errs"
	"nekoq/services/memory"
)

// object is a JSON object.
type object = map[string]any

// status is a response without a body.
type status int

const (
	created   status = http.StatusCreated
	noContent status = http.StatusNoContent
)

// putStatus returns the response to a PUT.
func putStatus(isNew bool) status {
	if isNew {
		return created
	}
	return noContent
}

func (r *request) respond(result any) (err error) {
	if s, ok := result.(status); ok {
		r.w.WriteHeader(int(s))
		return nil
	}
	if r.Method == http.MethodGet {
		if result, err = r.applyQuery(result); err != nil {
			return err
		}
	}

	body, err := json.Marshal(result)
	if err == nil && r.Method == http.MethodGet { // the response to a change must not fail
		err = memory.FromContext(r.ctx).Cover(int64(len(body)))
	}
	if err == nil {
		writeJSON(r.w, http.StatusOK, body)
	}
	return err
}

// sendEarly writes the response of a handler that must know that it was sent. It has no Content-Length, so the
// client sees its end only when the handler has returned.
func (r *request) sendEarly(result any) error {
	r.sent = true
	setJSONHeaders(r.w.Header())
	control := http.NewResponseController(r.w)
	_ = control.SetWriteDeadline(time.Now().Add(time.Minute)) // net/http clears it after the request
	if err := json.NewEncoder(r.w).Encode(result); err != nil {
		return err
	}
	return control.Flush()
}

// writeError uses RabbitMQ's statuses: 401 also for a missing permission, and 400 for a conflict.
func (l *Listener) writeError(w http.ResponseWriter, hr *http.Request, err error) {
	e := errs.From(err)
	code := errs.InfoOf(e.Code).Status
	name := string(e.Code)
	switch {
	case e == errMethod:
		code = http.StatusMethodNotAllowed
		name = "method_not_allowed"
	case code == http.StatusUnauthorized, code == http.StatusForbidden:
		code = http.StatusUnauthorized
		name = "not_authorised"
		w.Header().Set("WWW-Authenticate", `Basic realm="RabbitMQ Management"`) // some clients answer no other realm
	case code == http.StatusNotFound:
		name = "Object Not Found"
	case code == http.StatusBadRequest, code == http.StatusConflict, code == http.StatusPreconditionFailed, code == http.StatusUnprocessableEntity:
		code = http.StatusBadRequest
		name = "bad_request"
	case e.Code == errs.QuotaExceeded && len(e.Details) > 0 && e.Details[0].Field == "max_queues":
		code = http.StatusBadRequest
		name = "bad_request"
	case code == http.StatusTooManyRequests:
		w.Header().Set("Retry-After", "1")
	case e.Code == errs.Internal:
		l.deps.Logger.Error("amqp management: internal error", "from", hr.RemoteAddr, "error", err)
	}

	response := object{"error": name, "reason": e.Message}
	if code >= http.StatusInternalServerError && strings.HasPrefix(hr.URL.Path, "/api/health/") {
		code = http.StatusServiceUnavailable
		response["status"] = "failed"
	}
	body, _ := json.Marshal(response) // strings always encode
	writeJSON(w, code, body)
}

func setJSONHeaders(h http.Header) {
	h.Set("Content-Type", "application/json")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
}

func writeJSON(w http.ResponseWriter, code int, body []byte) {
	setJSONHeaders(w.Header())
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(code)
	_, _ = w.Write(body)
}

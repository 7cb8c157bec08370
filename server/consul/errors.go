package consul

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"nekoq/services/errs"
)

// Consul's errors have no codes, so its clients match their texts. Some compare the whole body with
// these two, and the explanation is then sent in reasonHeader.
const (
	noLeaderText     = "No cluster leader"
	unknownTokenText = "ACL not found"

	reasonHeader = "X-NekoQ-Reason"
)

func unsupportedError(reason string) error { return errs.New(errs.Unimplemented, "%s", reason) }

// writeError writes err with the status and the words that Consul uses for its cause. Clients retry only
// after status 500, so every server error except 501 is reported as 500.
func (s *Door) writeError(w http.ResponseWriter, hr *http.Request, err error) {
	e := errs.From(err)
	status, text := errs.InfoOf(e.Code).Status, e.Message
	if status >= 500 && status != http.StatusNotImplemented {
		status = http.StatusInternalServerError
	}

	switch {
	case e.Code == errs.NoLeader || (e.Code == errs.DeadlineExceeded && !s.knowsLeader()):
		setReason(w, e)
		text = noLeaderText
	case isDenied(e):
		status, text = http.StatusForbidden, "Permission denied: "+text // clients take 401 to mean that ACLs are disabled
	case e.Code == errs.TooLarge && hr.ContentLength != 0:
		text = "Request is too large: " + text // Terraform and OpenTofu then split their state
		if strings.HasPrefix(hr.URL.Path, "/v1/kv/") {
			text = "Value exceeds a limit. " + text // the words of older Consul versions
		}
	case e.Code == errs.TooManyRequests:
		text = "rate limit exceeded: " + text
	}
	writeText(w, status, text)
}

// writeLoginError is writeError for a credential that was not accepted.
func (s *Door) writeLoginError(w http.ResponseWriter, hr *http.Request, err error) {
	if !errs.Has(err, errs.Unauthenticated) {
		s.writeError(w, hr, err)
		return
	}
	setReason(w, errs.From(err))
	writeText(w, http.StatusForbidden, unknownTokenText)
}

func setReason(w http.ResponseWriter, e *errs.Error) {
	w.Header().Set(reasonHeader, strconv.QuoteToASCII(fmt.Sprintf("%.500s", e.Message)))
}

func writeText(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text)
}

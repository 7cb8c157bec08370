package sidecar

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"nekoq/hosts/agent/internal/relay"
	"nekoq/services/errs"
)

// ServeHTTP forwards a request of the app.
func (r *route) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if err := appConnOf(req).checkCaller(); err != nil {
		w.Header().Set("Connection", "close") // so that the next attempt is checked again
		r.proxyError(w, req, err)
		return
	}
	if err := checkBrowser(req); err != nil {
		writeProblem(w, req, http.StatusForbidden, err)
		return
	}

	if r.telemetry != nil {
		if call := r.telemetry.StartCall(req, r.service); call != nil {
			r.forwardTraced(w, req, call)
			return
		}
	}
	r.forward(w, req)
}

// forwardTraced ends the span with the response. If that breaks off, forward panics.
func (r *route) forwardTraced(w http.ResponseWriter, req *http.Request, call *relay.Call) {
	recorder := &statusRecorder{ResponseWriter: w, status: http.StatusOK}
	status, grpcStatus := 0, ""
	defer func() {
		if status == 0 && req.Context().Err() != nil { // the app has left a stream, which is no failure
			status = recorder.status
		}
		call.End(status, grpcStatus)
	}()

	if req.Header["Upgrade"] != nil {
		recorder.status = http.StatusSwitchingProtocols // which is written to the hijacked connection
	}
	r.forward(recorder, req)

	status = recorder.status
	if req.ProtoMajor == 2 {
		grpcStatus = cmp.Or(w.Header().Get("Grpc-Status"), w.Header().Get(http.TrailerPrefix+"Grpc-Status"))
	}
}

type statusRecorder struct {
	http.ResponseWriter
	status int
}

func (s *statusRecorder) WriteHeader(status int) {
	if status >= http.StatusOK {
		s.status = status
	}
	s.ResponseWriter.WriteHeader(status)
}

func (s *statusRecorder) Unwrap() http.ResponseWriter { return s.ResponseWriter }

var crossOrigin = http.NewCrossOriginProtection()

// checkBrowser keeps web pages from calling a service with the app's token.
func checkBrowser(req *http.Request) error {
	// After DNS rebinding a page has the same origin, but its own name in Host.
	host := (&url.URL{Host: req.Host}).Hostname()
	if _, err := netip.ParseAddr(host); err != nil && host != "" && !strings.EqualFold(strings.TrimSuffix(host, "."), "localhost") {
		return errs.New(errs.Forbidden,
			"Host: %.100q is neither an IP address nor localhost; the sidecar rejects other names to prevent DNS rebinding", req.Host)
	}

	// A WebSocket handshake is a GET, but lets the page read and write.
	if req.Header["Upgrade"] != nil {
		req = &http.Request{Method: http.MethodPost, URL: req.URL, Host: req.Host, Header: req.Header}
	}
	if crossOrigin.Check(req) != nil {
		return errs.New(errs.Forbidden, "Origin: a web page from %.100q may not call the sidecar; an app that forwards a browser's request "+
			"must remove the headers Origin and Sec-Fetch-Site", req.Header.Get("Origin"))
	}
	return nil
}

// proxyError responds to a request for which no instance gave a response.
func (r *route) proxyError(w http.ResponseWriter, req *http.Request, err error) {
	r.logger.Debug("a request through the sidecar failed", "method", req.Method, "error", err)
	if req.ProtoMajor == 1 && isStreamed(req) {
		w.Header().Set("Connection", "close")
		appConnOf(req).abandonUpload()
	}

	if e, ok := errors.AsType[*errs.Error](err); ok {
		writeProblem(w, req, errs.InfoOf(e.Code).Status, e)
		return
	}
	code := errs.OutcomeUnknown
	if isSafe(req.Method) {
		code = errs.Unavailable
	}
	writeProblem(w, req, http.StatusBadGateway,
		errs.New(code, "%s gave no valid response, and may have processed the request: %v", r.service, err))
}

// problem is an RFC 9457 problem document with the members that the cluster's own have.
type problem struct {
	Title     string    `json:"title"`
	Status    int       `json:"status"`
	Detail    string    `json:"detail"`
	Code      errs.Code `json:"code"`
	Retryable bool      `json:"retryable"`
}

// writeProblem responds with an error of the sidecar itself, which Proxy-Status (RFC 9209) tells
// apart from one of the provider.
func writeProblem(w http.ResponseWriter, req *http.Request, status int, err error) {
	e, h := errs.From(err), w.Header()
	h.Set("Proxy-Status", "nekoq-sidecar")

	if req.ProtoMajor == 2 && strings.HasPrefix(req.Header.Get("Content-Type"), "application/grpc") {
		const permissionDenied, unavailable = "7", "14"
		h.Set("Content-Type", "application/grpc")
		h.Set("Grpc-Message", url.PathEscape(e.Message))
		h.Set("Grpc-Status", unavailable)
		if status == http.StatusForbidden {
			h.Set("Grpc-Status", permissionDenied)
		}
		return
	}

	h.Set("Content-Type", "application/problem+json")
	if status == http.StatusServiceUnavailable {
		h.Set("Retry-After", "1")
	}
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(problem{
		Title:     http.StatusText(status),
		Status:    status,
		Detail:    e.Message,
		Code:      e.Code,
		Retryable: e.Retryable(),
	})
}

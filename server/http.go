package server

import (
	"context"
	"net"
	"strconv"

	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// startHTTP adds the routes of the services that are on and opens the port.
func (a *App) startHTTP(ctx context.Context) error {
	operations := a.Operations()
	a.mu.Lock()
	forms := a.forms
	a.mu.Unlock()
	a.http.Serve(operations, forms...)
	a.mountOTLP()
	a.answerOff()
	if a.deps.InProcess {
		return nil
	}
	return a.http.Start(ctx)
}

// portalAddress is what a browser on this machine opens.
func (a *App) portalAddress() string {
	host := a.http.Addr().String()
	if at, ok := a.http.Addr().(*net.TCPAddr); ok && at.IP.IsUnspecified() {
		host = net.JoinHostPort("localhost", strconv.Itoa(at.Port))
	}
	if a.tls.Mode(compHTTP) == tlsdoor.Required {
		return "https://" + host + "/portal/"
	}
	return "http://" + host + "/portal/"
}

// startNative adds the methods of the services that are on and opens the port.
func (a *App) startNative(ctx context.Context) error {
	operation.Serve(a.mux, a.newGate(), a.Operations())
	return a.native.start(ctx)
}

// answerOff answers for the services that this node does not serve.
func (a *App) answerOff() {
	answered := map[string]bool{}
	for _, s := range a.services {
		if a.offReason(s.toggle) == "" || answered[s.toggle] {
			continue
		}
		answered[s.toggle] = true
		path := s.path
		if path == "" {
			path = "/v1/" + s.toggle
		}
		a.http.Off(path, errs.New(errs.ServiceOff, "service %s is disabled on node %s (services.%s = false); use another node, or enable it",
			s.toggle, a.cfg.Node.ID, s.toggle))
	}
}

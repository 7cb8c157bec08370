package server

import (
	"context"
	"strings"
	"sync"

	"nekoq/server/internal/apidoc"
	"nekoq/services/errs"
	"nekoq/services/httpapi"
	"nekoq/services/lifecycle"
)

func newHTTP(n *node) (*httpapi.Server, error) {
	s, err := httpapi.New(n.cfg.HTTP, httpapi.Deps{
		Door: n.inbound.Door(compHTTP), Auth: n.auth, Identify: n.authn.HTTP, Authorities: n.certs.TLS.Bundle,
		Nodes: n.cluster, Tasks: n.tasks, Version: version, Lag: &n.lag,
		Ready: n.graph.Ready, ReadyFor: readiness{n}.ofService, Report: readiness{n}.report, Check: newStreamChecks(n).check,
		Log: n.log, AccessLog: n.telemetry.AccessLog, Tracing: n.telemetry.Tracing, Metrics: n.metrics, Gatherer: n.gatherer,
	})
	if err != nil {
		return nil, err
	}

	s.UseIdempotency(&n.idempotency)
	apidoc.Describe(s)
	return s, nil
}

// drainHTTPOnce returns the Drain hook of the HTTP listener. Later calls wait for the first one, and return its result.
func drainHTTPOnce(n *node) func(context.Context) error {
	limit := finishLimit{timeout: n.cfg.HTTP.DrainTimeout, setting: "http.drain_timeout"}
	var once sync.Once
	var err error
	return func(ctx context.Context) error {
		once.Do(func() { err = n.shutdown.drain(ctx, limit, n.http.Drain) })
		return err
	}
}

func httpComponent(n *node, needs []string, drain func(context.Context) error) lifecycle.Component {
	return lifecycle.Component{
		Name: compHTTP, Needs: needs, Drain: drain, Stop: n.http.Stop,
		Failed: n.http.Failed(), DrainTimeout: n.shutdown.hookTimeout(),
		Start: func(ctx context.Context) error {
			addRoutes(n)
			if n.deps.InProcess {
				return nil
			}
			return n.http.Start(ctx)
		},
	}
}

// addRoutes adds the routes of the running services, and makes the paths of disabled ones return service_off.
func addRoutes(n *node) {
	n.http.Serve(n.catalog.operations(), n.catalog.forms()...)
	for _, s := range n.catalog.all() {
		if s.routes != nil {
			s.routes(n.http)
		}
	}

	seen := map[string]bool{}
	for _, s := range n.services {
		if n.disabledBy(s.toggle) == "" || seen[s.toggle] {
			continue
		}
		seen[s.toggle] = true

		paths := s.paths
		if paths == nil {
			paths = []string{"/v1/" + s.toggle}
		}
		for _, path := range paths {
			n.http.Off(path, errs.New(errs.ServiceOff,
				"service %s is disabled on node %s (services.%s = false); use another node, or enable it", s.toggle, n.cfg.Node.ID, s.toggle))
		}
	}
}

// readiness serves the variants of /readyz.
type readiness struct{ *node }

// ofService returns nil if the service with the given toggle can serve requests.
func (r readiness) ofService(ctx context.Context, name string) error {
	var names []string
	for _, s := range r.services {
		if s.toggle == "" || s.name != s.toggle {
			continue
		}
		names = append(names, s.name)
		if s.name != name {
			continue
		}

		if off := r.disabledBy(s.toggle); off != "" {
			return errs.New(errs.ServiceOff, "service %s is disabled: %s", name, off)
		}
		if s.ready == nil {
			return r.graph.Ready(ctx)
		}

		for _, c := range r.graph.Snapshot() {
			if (c.Name == compHTTP || c.Name == name) && c.State != lifecycle.StateReady && c.State != lifecycle.StateStarted {
				return errs.New(errs.Unavailable, "%s is %s", c.Name, c.State)
			}
		}
		if err := r.checkCurrent(); err != nil {
			return err
		}
		return s.ready(ctx, r.node)
	}

	return errs.Invalid("service", name, "one of "+strings.Join(names, ", "))
}

// report returns the body of /readyz?verbose, with one line for each component.
func (r readiness) report(ctx context.Context) string {
	var b strings.Builder
	ready := "ready"
	if err := r.graph.Ready(ctx); err != nil {
		ready = "not ready: " + errs.From(err).Message
	}
	b.WriteString(ready + "\n")

	for _, s := range r.graph.Snapshot() {
		b.WriteString(s.Name + ": " + string(s.State))
		switch {
		case s.OffReason != "":
			b.WriteString(" (" + s.OffReason + ")")
		case s.Error != "":
			b.WriteString(" (" + s.Error + ")")
		}
		if len(s.Needs) > 0 {
			b.WriteString(", needs " + strings.Join(s.Needs, ", "))
		}
		b.WriteByte('\n')
	}
	return b.String()
}

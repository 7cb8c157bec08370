package server

import (
	"context"
	"time"

	"nekoq/services/lease"
	"nekoq/services/lifecycle"
)

// The names of the platform's components. Users see them in /readyz?verbose.
const (
	compTelemetry = "telemetry"
	compData      = "data"
	compSecrets   = "secrets"
	compState     = "state"
	compReplica   = "replica"
	compLease     = "lease"
	compSessions  = "sessions"
	compSystem    = "system"
	compConsensus = "consensus"
	compTLS       = "tls"
	compHTTP      = "http"
	compNative    = "native"
)

// stages names the enabled components that a service's late component can wait for.
type stages struct {
	core      []string // everything that must run before a listener opens
	listeners []string // the services' own listeners
}

// addComponents builds the lifecycle graph. Components start concurrently as their needs allow, and drain and
// stop in the reverse order.
func addComponents(n *node) {
	add := n.graph.Add
	repl := &replication{node: n, failed: make(chan error, 1)}
	store := &storage{node: n, registry: newRegistry(n.services), dirFailed: make(chan error, 1), stateFailed: make(chan error, 1)}

	add(lifecycle.Component{Name: compTelemetry, Stop: n.telemetry.Shutdown})
	add(store.dataComponent())
	add(store.stateComponent())
	add(secretsComponent(n))
	add(repl.replicaComponent())

	// The replica exists but does not run yet, so these components can register their leader loops.
	add(leaseComponent(n))
	add(sessionsComponent(n))
	add(systemComponent(n))
	var enabled []string
	for _, s := range n.services {
		c := s.component(n)
		add(c)
		if c.Off == "" {
			enabled = append(enabled, c.Name)
		}
	}
	add(repl.consensusComponent(append([]string{compReplica, compLease, compSessions, compSystem}, enabled...)))

	after := stages{core: append([]string{compSystem, compConsensus}, enabled...)}
	if !n.deps.InProcess && n.certs.TLS.IsOn() {
		add(tlsComponent(n))
		after.core = append(after.core, compTLS)
	}

	drainHTTP := drainHTTPOnce(n)
	add(httpComponent(n, after.core, drainHTTP))
	add(clientPortComponent(n, after.core, drainHTTP))
	for _, l := range n.listeners {
		c := l.component(n, after.core)
		add(c)
		if c.Off == "" {
			after.listeners = append(after.listeners, c.Name)
		}
	}

	for _, s := range n.services {
		if s.late != nil {
			add(s.late(n, after))
		}
	}
}

// secretsComponent loads the cluster keys, which encrypt stored secrets. LocalSwitch generates a key at its first
// start. A cluster gets one when it is created, and encrypts nothing without one.
func secretsComponent(n *node) lifecycle.Component {
	return lifecycle.Component{
		Name: compSecrets, Needs: []string{compData}, StartTimeout: time.Minute,
		Start: func(ctx context.Context) (err error) {
			if n.keys, err = n.cfg.Secrets.Open(ctx, n.dir.Secrets(), !n.isCluster()); err != nil {
				return err
			}
			n.dir.ProtectKeyFile(n.log)
			n.catalog.add(running{instance: n.keys})
			n.access.UseKeys(n.keys)
			return nil
		},
	}
}

func leaseComponent(n *node) lifecycle.Component {
	return lifecycle.Component{Name: compLease, Needs: []string{compReplica}, Start: func(context.Context) (err error) {
		n.leases, err = lease.New(lease.Deps{Replica: n.site.LeaseReplica(), Clock: n.clock, Logger: n.log, Metrics: n.metrics}, n.cfg.Lease)
		return err
	}}
}

// tlsComponent provides the server certificate before the listeners open, and keeps it renewed.
func tlsComponent(n *node) lifecycle.Component {
	n.catalog.add(running{attentionRules: n.certs.TLSRules()})
	return lifecycle.Component{Name: compTLS, Needs: []string{compConsensus}, Start: func(ctx context.Context) error {
		if err := n.certs.StartTLS(ctx, n.dir.Path); err != nil {
			return err
		}
		n.background.run(n.certs.TLS.Run)
		return nil
	}}
}

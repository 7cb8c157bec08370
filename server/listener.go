package server

import (
	"cmp"
	"context"
	"net"
	"slices"
	"time"

	"nekoq/internal/wake"
	"nekoq/server/system"
	"nekoq/services/grpclistener"
	"nekoq/services/lifecycle"
)

// removalDrainTimeout is short, because a removed node is about to lose its leader. Requests would wait in vain,
// while their clients keep sending.
const removalDrainTimeout = 400 * time.Millisecond

// listener describes a port on which a service speaks a protocol of its own.
type listener struct {
	name    string   // of its lifecycle component
	setting string   // the key that holds its address; package configs must declare it as a listener
	address string   // read from the setting; "" disables it
	toggle  string   // copied from its service
	needs   []string // other listeners that start before it

	needsPort    bool        // it has no in-process mode, so Deps.InProcess disables it
	needsSockets bool        // it cannot use Deps.Network
	knowsRemoval bool        // it turns clients away once the node was removed; any other listener is drained then
	finishLimit  finishLimit // how long requests in progress may take at shutdown
	// removalTimeout replaces removalDrainTimeout, if a request in progress may be the removal itself.
	removalTimeout time.Duration

	// resolve is set if the address is not simply the value of the setting.
	resolve func() string
	start   func(ctx context.Context) (runningListener, error)
	// ready is set if the listener may not accept clients yet when start returns.
	ready func(ctx context.Context) error
	// clients is set if its clients stay connected. It is called only after start.
	clients func() system.Connections
}

type runningListener interface {
	Addr() net.Addr
	Drain(ctx context.Context) error
	Stop(ctx context.Context) error
	Failed() <-chan error
}

// skippedListener stands in for an optional listener whose port is not available.
type skippedListener struct{ note string }

func (skippedListener) Addr() net.Addr              { return nil }
func (skippedListener) Drain(context.Context) error { return nil }
func (skippedListener) Stop(context.Context) error  { return nil }
func (skippedListener) Failed() <-chan error        { return nil }

func (l listener) component(n *node, needs []string) lifecycle.Component {
	off := n.disabledBy(l.toggle)
	if off == "" && (l.address == "" || (l.needsPort && n.deps.InProcess)) {
		off = l.setting + ` = ""`
	}

	var run runningListener
	failed := make(chan error, 1)
	drained, preventEarlyDrain := make(chan struct{}), func() bool { return true }
	return lifecycle.Component{
		Name: l.name, Needs: slices.Concat(needs, l.needs), Off: off, Setting: l.setting, Ready: l.ready, Failed: failed, DrainTimeout: n.shutdown.hookTimeout(),
		Start: func(ctx context.Context) (err error) {
			if run, err = l.start(ctx); err != nil {
				return err
			}
			n.catalog.addListener(l.name, run)
			n.background.forward(failed, run.Failed())
			if !l.knowsRemoval {
				preventEarlyDrain = context.AfterFunc(n.removed, func() {
					defer close(drained)
					ctx, cancel := context.WithTimeout(n.background.ctx, cmp.Or(l.removalTimeout, removalDrainTimeout))
					defer cancel()
					_ = run.Drain(ctx) // Stop closes what remains
				})
			}
			return nil
		},
		Drain: func(ctx context.Context) error {
			if preventEarlyDrain() {
				return n.shutdown.drain(ctx, l.finishLimit, run.Drain)
			}
			wake.Wait(ctx, drained)
			return ctx.Err()
		},
		Stop: func(ctx context.Context) error { return run.Stop(ctx) },
	}
}

// grpcDeps returns the limits and authentication that the gRPC listeners share.
func grpcDeps(n *node) grpclistener.Deps {
	return grpclistener.Deps{
		Door: n.inbound.Door(grpclistener.Name), Identify: n.access.Identify, CertificateUser: n.authn.CertificateUser,
		ByCertificate: n.access.ByCertificate, Logger: n.log,
	}
}

// Package lifecycle starts and stops the components of a process in dependency order. It tracks their
// states and enforces the deadlines of their hooks.
//
// A component starts once all its dependencies have started. They need not be ready, since a cluster node
// becomes ready only when other nodes are running too. Shutdown has two passes, each with dependents
// first: all components drain, and then all stop. Independent components start, drain and stop in
// parallel.
//
// One goroutine fills a Graph; after Start its methods are safe for concurrent use. The hooks of
// different components run concurrently. The hooks of one component run in sequence, except that Ready,
// and any hook that was abandoned after its deadline, may overlap with Drain and Stop.
package lifecycle

import (
	"context"
	"time"
)

// Component is a service or a listener. Each of its hooks may be nil:
//
//   - Start returns once the component has started. If it fails, it must clean up itself.
//   - Ready is polled after Start. It returns nil if the component is serving, or the reason why not.
//   - Drain stops accepting new work and waits for running work.
//   - Stop shuts the component down.
//
// A hook's context ends when the hook returns or its deadline passes, so background work needs its own context.
type Component struct {
	Name  string
	Needs []string
	// Off, if not empty, disables the component and gives the reason, such as "services.naming = false".
	// If an enabled component needs a disabled one, Plan returns an error that names the dependency
	// chain.
	Off string
	// Setting is the configuration key that enables the component, or "" if it is always enabled.
	Setting string

	Start func(ctx context.Context) error
	Ready func(ctx context.Context) error
	Drain func(ctx context.Context) error
	Stop  func(ctx context.Context) error
	// Failed, if not nil, is watched while the component runs. An error received from it fails the
	// component and stops the whole graph in reverse order.
	Failed <-chan error
	// A zero timeout selects the graph's default.
	StartTimeout, DrainTimeout, StopTimeout time.Duration
}

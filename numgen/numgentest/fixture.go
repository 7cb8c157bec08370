// Package numgentest provides numgen's conformance suite, which runs against every kind of replica, and a
// fixture with a local replica.
//
// A fixture belongs to one test. Only tests import the package.
package numgentest

import (
	"context"
	"path/filepath"
	"testing"

	"nekoq/numgen"
	"nekoq/services/clock"
	"nekoq/services/replica/local"
	"nekoq/services/state"
	"nekoq/services/testkit/wait"
	"nekoq/services/watch"
)

// Node is one node's access to the replicated state.
type Node struct {
	Replica numgen.Replica
	Events  watch.Source
}

// Local starts a node with a local replica that does not sync to disk. clk timestamps its commands. The
// node stops when the test ends.
func Local(tb testing.TB, clk clock.Clock) Node {
	tb.Helper()
	return At(tb, clk, filepath.Join(tb.TempDir(), "state.db"), state.Volatile)
}

// At is like Local, but uses the given state file and mode.
func At(tb testing.TB, clk clock.Clock, path string, mode state.Mode) Node {
	tb.Helper()
	reg := state.NewRegistry()
	numgen.Register(reg)
	hub := watch.NewHub(watch.Options{})
	m, err := state.Open(state.Options{Path: path, Registry: reg, Events: hub, Mode: mode, Config: state.DefaultConfig()})
	if err != nil {
		tb.Fatal(err)
	}

	r, err := local.New(local.Options{NodeID: "n1", Machine: m, Clock: clk, Config: local.DefaultConfig()})
	if err != nil {
		tb.Fatal(err)
	}
	r.Start()

	tb.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout)
		defer cancel()
		if err := r.Shutdown(ctx); err != nil {
			tb.Error(err)
		}
		hub.Close()
		if err := m.Close(); err != nil {
			tb.Error(err)
		}
	})
	return Node{Replica: r, Events: hub}
}

// Start runs a service on a node. stop is idempotent, and is called automatically when the test ends.
func Start(tb testing.TB, n Node, clk clock.Clock, cfg numgen.Config) (svc *numgen.Service, stop func()) {
	tb.Helper()
	svc, err := numgen.New(numgen.Deps{Replica: n.Replica, Events: n.Events, Clock: clk}, cfg)
	if err != nil {
		tb.Fatal(err)
	}
	if err := svc.Start(tb.Context()); err != nil {
		tb.Fatal(err)
	}

	done := false
	stop = func() {
		if done {
			return
		}
		done = true
		ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout)
		defer cancel()
		if err := svc.Stop(ctx); err != nil {
			tb.Error(err)
		}
	}

	tb.Cleanup(stop)
	return svc, stop
}

// Named overrides a replica's node ID, so that several nodes in a test can share one state.
type Named struct {
	numgen.Replica
	ID string
}

// NodeID returns n.ID.
func (n Named) NodeID() string { return n.ID }

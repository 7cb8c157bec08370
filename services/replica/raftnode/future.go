package raftnode

import (
	"context"
	"reflect"

	"github.com/hashicorp/raft"
)

// await waits until f is resolved or raft has stopped. Use it instead of f.Error, which can block forever:
// raft abandons the futures that are queued between its goroutines when it stops.
//
// Futures have a field for this, ShutdownCh, but raft sets it only on its internal ones. The field is
// exported and their types are not, hence the reflection. A future that is no pointer has already failed.
func (n *Node) await(f raft.Future) error {
	if v := reflect.ValueOf(f); v.Kind() == reflect.Pointer {
		v.Elem().FieldByName("ShutdownCh").Set(reflect.ValueOf(n.raftStopped))
	}
	return f.Error()
}

// awaitContext is like await, but also returns when ctx ends.
func (n *Node) awaitContext(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- n.await(f) }()

	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

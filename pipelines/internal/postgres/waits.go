package postgres

import (
	"slices"
	"strings"
	"sync"
)

// waitKind is a part of a source that can wait independently of the others.
type waitKind int

const (
	waitStandby waitKind = iota
	waitChange
	waitCopy
	waitTables
	waitKinds
)

// waits collects what a source waits for, for its status. It is safe for concurrent use.
type waits struct {
	mu      sync.Mutex
	reasons [waitKinds]string
}

// set replaces a reason. An empty one ends the wait.
func (w *waits) set(kind waitKind, reason string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reasons[kind] = reason
}

func (w *waits) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	reasons := w.reasons
	return strings.Join(slices.DeleteFunc(reasons[:], func(reason string) bool { return reason == "" }), "; ")
}

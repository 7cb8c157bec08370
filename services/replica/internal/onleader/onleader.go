// Package onleader starts and stops the functions that run only while a node is the leader.
//
// Begin and End must not be called concurrently. Add must be called before the first Begin, or the
// function misses the current term.
package onleader

import (
	"context"
	"log/slog"
	"runtime/pprof"
	"sync"

	"nekoq/internal/wake"
)

type loop struct {
	name string
	fn   func(ctx context.Context, term uint64)
}

// Set holds the registered functions. The zero value is ready to use.
type Set struct {
	mu     sync.Mutex
	loops  []loop
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// Add registers fn.
func (s *Set) Add(name string, fn func(ctx context.Context, term uint64)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.loops = append(s.loops, loop{name, fn})
}

// Begin starts every function in its own goroutine for the given term. It does nothing until End has
// completed the previous run.
func (s *Set) Begin(term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cancel != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	for _, l := range s.loops {
		s.wg.Go(func() {
			pprof.Do(ctx, pprof.Labels("leader_loop", l.name), func(ctx context.Context) { l.fn(ctx, term) })
		})
	}
}

// Cancel cancels the context of the running functions without waiting for them.
func (s *Set) Cancel() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cancel != nil {
		s.cancel()
	}
}

// End cancels the running functions and waits for them. If ctx ends first, it logs a warning and returns ctx.Err().
func (s *Set) End(ctx context.Context, log *slog.Logger) error {
	s.Cancel()
	if err := wake.WaitGroup(ctx, &s.wg); err != nil {
		log.Warn("leader tasks did not stop in time")
		return err
	}

	s.mu.Lock()
	s.cancel = nil
	s.mu.Unlock()
	return nil
}

// Package engine runs alerts on the leader. It evaluates rules at an interval, and delivers their
// notifications: signed, with retries, and only while a rule's owner has the permissions for it.
//
// The engine stores nothing. A Source supplies the conditions and keeps the pending notifications in
// its own tables, so a new leader continues where the old one stopped. Package alerts is one source,
// and package scheduling is another. Each runs its own Engine, so either service can be disabled.
//
// An Engine is safe for concurrent use.
package engine

import (
	"context"
	"sync"
	"time"

	"nekoq/internal/leader"
	"nekoq/services/clock"
	"nekoq/services/notify"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// stateRetryDelay is the pause after a failure to read or write the state.
const stateRetryDelay = time.Second

// Engine runs a Source. Every field is required.
type Engine struct {
	Replica replica.Replica
	Events  watch.Source
	Owners  owner.Checker
	Sender  notify.Sender
	Clock   clock.Clock
}

// Source is one kind of alert rule, with its stored notifications.
type Source struct {
	// Evaluate, if set, checks all rules once, and submits commands that queue notifications. If it reports
	// that it is idle, the next evaluation waits for an event of RuleTopic and not for the Interval.
	Evaluate     func(ctx context.Context) (idle bool)
	InitialDelay time.Duration // before the first evaluation of a term
	Interval     time.Duration // between evaluations
	RuleTopic    watch.Topic   // zero if Evaluate is never idle

	// Pending returns the next batch of each queue that is not busy. It is called after each event
	// of PendingTopic, and whenever a batch has finished.
	Pending      func(view *state.View, busy map[uint64]bool) ([]Batch, error)
	PendingTopic watch.Topic

	// OnPending, if set, receives the events of PendingTopic before Pending is called, in the same goroutine.
	OnPending func(events []watch.Event, missed bool)
}

// Run evaluates the rules of src and delivers its notifications until ctx ends with the leadership.
func (e *Engine) Run(ctx context.Context, src Source) {
	var evaluating sync.WaitGroup
	defer evaluating.Wait()

	if src.Evaluate != nil {
		evaluating.Go(func() { e.evaluate(ctx, src) })
	}
	e.dispatch(ctx, src)
}

func (e *Engine) evaluate(ctx context.Context, src Source) {
	loop := leader.Loop{Clock: e.Clock, Events: e.Events, First: leader.Sleep(src.InitialDelay)}
	if src.RuleTopic != 0 {
		loop.Subscriptions = []leader.Subscription{{Topic: src.RuleTopic}}
	}

	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		if idle := src.Evaluate(ctx); idle {
			return leader.Wait()
		}
		return leader.Sleep(src.Interval)
	})
}

// dispatch starts a goroutine for each pending batch. A queue has at most one batch in flight, so its
// notifications stay in order, and a dead endpoint delays no other queue.
func (e *Engine) dispatch(ctx context.Context, src Source) {
	var delivering sync.WaitGroup
	defer delivering.Wait()

	var mu clock.Mutex
	busy := map[uint64]bool{} // by queue

	changes := leader.Subscription{Topic: src.PendingTopic}
	if src.OnPending != nil {
		changes.Handle = src.OnPending
		changes.Buffer = watch.DefaultBuffer
	}

	loop := leader.Loop{
		Clock: e.Clock, Signal: leader.NewSignal(),
		Events: e.Events, Subscriptions: []leader.Subscription{changes},
	}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		// The lock is taken before the view. Otherwise a batch could finish in between, and would be
		// sent again because the view still shows it as pending.
		mu.Lock()
		defer mu.Unlock()

		batches, err := e.readPending(ctx, src, busy)
		if err != nil {
			return leader.Sleep(stateRetryDelay)
		}

		for _, batch := range batches {
			busy[batch.Queue] = true
			delivering.Go(func() {
				e.deliverBatch(ctx, batch)

				mu.Lock()
				delete(busy, batch.Queue)
				mu.Unlock()
				loop.Signal.Notify()
			})
		}
		return leader.Wait()
	})
}

func (e *Engine) readPending(ctx context.Context, src Source, busy map[uint64]bool) ([]Batch, error) {
	view, _, err := e.Replica.View(ctx, replica.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	return src.Pending(view, busy)
}

package engine_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/alerts/engine"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/notify"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
	"nekoq/services/watch"
)

const topic watch.Topic = 1

type emptyReplica struct{ replica.Replica }

func (emptyReplica) View(context.Context, replica.Consistency) (*state.View, replica.Lag, error) {
	return new(state.View), replica.Lag{}, nil
}

type deletedUsers struct{ owner.Authority }

func (deletedUsers) DenyOwner(owner.Owner, []auth.Demand) string { return "was deleted" }

// fixture is a source with its queues in memory. It logs what the engine does, with the virtual time.
type fixture struct {
	hub   *watch.Hub
	start time.Time

	mu           sync.Mutex
	queues       map[uint64][]engine.Delivery
	failedWrites int // how many more calls of Done fail
	log          []string
}

func newFixture() *fixture {
	return &fixture{hub: watch.NewHub(watch.Options{}), start: time.Now(), queues: map[uint64][]engine.Delivery{}}
}

func (f *fixture) logf(format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.log = append(f.log, fmt.Sprintf("%v %s", time.Since(f.start), fmt.Sprintf(format, args...)))
}

// enqueue adds a delivery to a topic, with up to three attempts. Publishing to "dead" fails.
func (f *fixture) enqueue(queue uint64, to string, by owner.Owner) {
	receiver := &engine.Receiver{Owner: by, Decrypt: func() (notify.Destination, error) { return notify.Destination{Topic: to}, nil }}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.queues[queue] = append(f.queues[queue], engine.Delivery{
		Receiver: func(context.Context) (*engine.Receiver, error) { return receiver, nil },
		OnFailure: func(failure engine.Failure) bool {
			if failure.Blocked {
				f.logf("blocked")
			}
			return failure.Attempts < 3
		},
	})
	f.hub.Publish([]watch.Event{{Topic: topic}})
}

func (f *fixture) pending(_ *state.View, busy map[uint64]bool) (batches []engine.Batch, _ error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for queue, deliveries := range f.queues {
		if !busy[queue] && len(deliveries) > 0 {
			done := func(context.Context) error { return f.dequeue(queue) }
			batches = append(batches, engine.Batch{Queue: queue, Deliveries: deliveries[:1], Done: done})
		}
	}
	return batches, nil
}

func (f *fixture) dequeue(queue uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failedWrites > 0 {
		f.failedWrites--
		return errors.New("no quorum")
	}
	f.queues[queue] = f.queues[queue][1:]
	return nil
}

func (f *fixture) publish(_ context.Context, to string, _ notify.Notification) error {
	f.logf("%s", to)
	if to == "dead" {
		return errors.New("unreachable")
	}
	return nil
}

// lead runs the engine for one term.
func (f *fixture) lead(t *testing.T, term time.Duration, evaluate func(context.Context) bool) {
	ctx, cancel := context.WithTimeout(t.Context(), term)
	defer cancel()
	t.Cleanup(f.hub.Close)

	e := engine.Engine{
		Replica: emptyReplica{}, Events: f.hub, Owners: owner.Checker{Authority: deletedUsers{}}, Clock: clock.System(),
		Sender: notify.Sender{Publish: f.publish, Clock: clock.System()},
	}
	e.Run(ctx, engine.Source{
		Evaluate: evaluate, InitialDelay: time.Second, Interval: 10 * time.Second, RuleTopic: topic,
		Pending: f.pending, PendingTopic: topic,
	})
}

func noRules(context.Context) bool { return true }

func TestRetriesDelayOnlyTheirOwnQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture()
		f.enqueue(1, "dead", owner.Owner{})
		f.enqueue(1, "behind", owner.Owner{})
		time.AfterFunc(2*time.Second, func() { f.enqueue(2, "beside", owner.Owner{}) })

		f.lead(t, time.Hour, noRules)
		require.Equal(t, []string{"0s dead", "1s dead", "2s beside", "4s dead", "4s behind"}, f.log)
	})
}

func TestAFailedWriteRepeatsNoNotification(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture()
		f.failedWrites = 2
		f.enqueue(1, "first", owner.Owner{})
		f.enqueue(1, "second", owner.Owner{})

		f.lead(t, time.Hour, noRules)
		require.Equal(t, []string{"0s first", "2s second"}, f.log)
	})
}

func TestTheOwnerIsCheckedBeforeEachAttempt(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture()
		f.enqueue(1, "ops", owner.Owner{User: "alice"})

		f.lead(t, time.Hour, noRules)
		require.Equal(t, []string{"0s blocked", "1s blocked", "4s blocked"}, f.log)
	})
}

func TestAnInterruptedDeliveryStaysPending(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture()
		f.enqueue(1, "dead", owner.Owner{})

		f.lead(t, 2*time.Second, noRules)
		require.Equal(t, []string{"0s dead", "1s dead"}, f.log)
		require.Len(t, f.queues[1], 1)
	})
}

func TestEventsWakeOnlyAnIdleEvaluation(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture()
		for _, at := range []time.Duration{5 * time.Second, 50 * time.Second} {
			time.AfterFunc(at, func() { f.hub.Publish([]watch.Event{{Topic: topic}}) })
		}

		f.lead(t, time.Hour, func(context.Context) (idle bool) {
			f.logf("evaluated")
			return len(f.log) > 1
		})
		require.Equal(t, []string{"1s evaluated", "11s evaluated", "50s evaluated"}, f.log)
	})
}

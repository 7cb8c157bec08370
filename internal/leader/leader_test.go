package leader_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/leader"
	"nekoq/services/clock"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/testkit/virtual"
	"nekoq/services/watch"
)

const topic, otherTopic watch.Topic = 1, 2

// fixture is a loop with one source of each kind.
type fixture struct {
	leader.Loop
	t   *testing.T
	hub *watch.Hub

	mu      sync.Mutex
	changed chan struct{}
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, hub: watch.NewHub(watch.Options{}), changed: make(chan struct{})}
	t.Cleanup(f.hub.Close)
	f.Loop = leader.Loop{
		Clock:         clock.System(),
		Events:        f.hub,
		Subscriptions: []leader.Subscription{{Topic: topic}},
		Signal:        leader.NewSignal(),
		Changed: func() <-chan struct{} {
			f.mu.Lock()
			defer f.mu.Unlock()
			return f.changed
		},
	}
	return f
}

func (f *fixture) change() {
	f.mu.Lock()
	defer f.mu.Unlock()
	close(f.changed)
	f.changed = make(chan struct{})
}

// publish returns once the hub has delivered the event.
func (f *fixture) publish(to watch.Topic, key string) {
	f.hub.Publish([]watch.Event{{Topic: to, Key: []byte(key)}})
	synctest.Wait()
}

// step records at which second a step ran, and why.
type step struct {
	second float64
	wakeup leader.Wakeup
}

// run runs the loop for a minute. The script supplies the first steps, and later ones return Wait.
func (f *fixture) run(script ...func() leader.Next) (steps []step) {
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
	defer cancel()

	start := time.Now()
	f.Run(ctx, func(w leader.Wakeup) leader.Next {
		steps = append(steps, step{time.Since(start).Seconds(), w})
		if len(steps) > len(script) {
			return leader.Wait()
		}
		return script[len(steps)-1]()
	})
	return steps
}

func returns(next leader.Next) func() leader.Next { return func() leader.Next { return next } }

var timer = leader.Wakeup{Timer: true}

func TestSources(t *testing.T) {
	for name, source := range map[string]struct {
		fire func(*fixture)
		want leader.Wakeup
	}{
		"event":    {func(f *fixture) { f.publish(topic, "a") }, leader.Wakeup{Event: true}},
		"snapshot": {func(f *fixture) { f.hub.Reset() }, leader.Wakeup{Event: true}},
		"change":   {(*fixture).change, leader.Wakeup{Changed: true}},
		"signal":   {func(f *fixture) { f.Signal.Notify() }, leader.Wakeup{Signal: true}},
	} {
		virtual.Run(t, name+" during a step is not lost", func(t *testing.T) {
			f := newFixture(t)
			fire := func() leader.Next {
				source.fire(f)
				return leader.Wait()
			}
			require.Equal(t, []step{{}, {0, source.want}, {0, source.want}}, f.run(fire, fire))
		})

		virtual.Run(t, name+" ends a wait and cancels its timeout", func(t *testing.T) {
			f := newFixture(t)
			f.First = leader.WaitAtMost(5 * time.Second)
			time.AfterFunc(time.Second, func() { source.fire(f) })
			require.Equal(t, []step{{1, source.want}}, f.run())
		})

		virtual.Run(t, name+" is held back by a sleep", func(t *testing.T) {
			f := newFixture(t)
			time.AfterFunc(time.Second, func() { source.fire(f) })
			want := source.want
			want.Timer = true
			require.Equal(t, []step{{}, {5, want}}, f.run(returns(leader.Sleep(5*time.Second))))
		})
	}
}

func TestPendingChangesShareOneStep(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		steps := f.run(func() leader.Next {
			for range 3 {
				f.publish(topic, "a")
				f.change()
				f.Signal.Notify()
			}
			return leader.Wait()
		})
		require.Equal(t, []step{{}, {0, leader.Wakeup{Event: true, Changed: true, Signal: true}}}, steps)
	})
}

func TestHandlersGetTheirOwnEventsAndLosses(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var keys string
		var overflowed bool
		f := newFixture(t)
		f.Subscriptions = []leader.Subscription{
			{Topic: otherTopic, Handle: func(_ []watch.Event, missed bool) { overflowed = missed }},
			{Topic: topic, Buffer: 3, Handle: func(events []watch.Event, missed bool) {
				require.False(t, missed)
				keys += string(events[0].Key)
			}},
		}

		f.run(func() leader.Next {
			for _, key := range []string{"a", "b", "c"} {
				f.publish(topic, key)
				f.publish(otherTopic, "x")
			}
			return leader.Again()
		}, leader.Stop)
		require.Equal(t, "abc", keys)
		require.True(t, overflowed)
	})
}

func TestEventsThatAStepReceivedCauseNoFurtherStep(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.Subscriptions = []leader.Subscription{
			{Topic: topic, Handle: func([]watch.Event, bool) { f.publish(otherTopic, "b") }},
			{Topic: otherTopic},
		}
		steps := f.run(func() leader.Next {
			f.publish(topic, "a")
			return leader.Wait()
		})
		require.Equal(t, []step{{}, {0, leader.Wakeup{Event: true}}}, steps)
	})
}

func TestDueTimes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		steps := newFixture(t).run(
			leader.Again,
			returns(leader.WaitAtMost(0)),
			returns(leader.WaitAtMost(-time.Second)),
			returns(leader.WaitAtMost(3*time.Second)),
		)
		require.Equal(t, []step{{}, {}, {}, {}, {3, timer}}, steps)
	})
}

func TestTicksKeepTheirPhaseUntilTheIntervalChanges(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.Interval = 10 * time.Second
		steps := f.run(returns(leader.WaitAtMost(3*time.Second)), leader.Wait, func() leader.Next {
			f.Interval = 20 * time.Second
			return leader.Wait()
		})
		require.Equal(t, []step{{}, {3, timer}, {10, timer}, {30, timer}, {50, timer}}, steps)
	})
}

func TestEveryBeginsAfterOneInterval(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
		defer cancel()

		var seconds []float64
		start := time.Now()
		leader.Every(ctx, clock.System(), 10*time.Second, func() { seconds = append(seconds, time.Since(start).Seconds()) })
		require.Equal(t, []float64{10, 20}, seconds)
	})
}

func TestCancellationEndsTheLoopAndItsTimers(t *testing.T) {
	for name, next := range map[string]leader.Next{
		"again": leader.Again(), "wait": leader.Wait(), "timeout": leader.WaitAtMost(time.Second), "sleep": leader.Sleep(time.Second),
	} {
		virtual.Run(t, name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()

			frozen := fakeclock.New(time.Time{})
			loop := leader.Loop{Clock: frozen, Interval: time.Second}
			loop.Run(ctx, func(leader.Wakeup) leader.Next {
				require.NoError(t, ctx.Err())
				require.Equal(t, 1, frozen.Waiters())
				cancel()
				return next
			})
			require.Zero(t, frozen.Waiters())
		})
	}
}

func TestStopAndAClosedHubEndTheLoop(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.Interval = time.Second
		require.Len(t, f.run(leader.Stop), 1)

		require.Len(t, f.run(func() leader.Next {
			f.hub.Close()
			return leader.Wait()
		}), 1)
	})
}

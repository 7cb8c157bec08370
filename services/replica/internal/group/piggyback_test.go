package group

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/piggyback"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

const holdFor = time.Second

// manualLog is a queue whose batches the test takes. A command is known by its actor, and "publish K" feeds the key K.
type manualLog struct {
	*Queue
	t       *testing.T
	index   uint64 // of the last finished batch
	callers sync.WaitGroup
}

func withManualLog(t *testing.T, test func(*testing.T, *manualLog)) {
	synctest.Test(t, func(t *testing.T) {
		opts := options(2)
		opts.Feeds = func(c *command.Command) []string {
			if key, ok := strings.CutPrefix(c.Actor, "publish "); ok {
				return []string{key}
			}
			return nil
		}

		l := &manualLog{Queue: New(opts), t: t}
		t.Cleanup(l.callers.Wait)
		test(t, l)
	})
}

// start calls propose in the background. The returned channel gets its error.
func (l *manualLog) start(propose func() (replica.Result, error)) <-chan error {
	result := make(chan error, 1)
	l.callers.Go(func() {
		_, err := propose()
		result <- err
	})
	synctest.Wait()
	return result
}

func (l *manualLog) propose(name string, size int) <-chan error {
	cmd := command.Command{Kind: messages, Actor: name, Payload: make([]byte, size)}
	return l.start(func() (replica.Result, error) { return l.Do(l.t.Context(), &cmd) })
}

// hold proposes a command with a ticket, for a node that has seen all finished batches.
func (l *manualLog) hold(name string, size int, ticket *piggyback.Ticket) <-chan error {
	cmd, applied := command.Command{Kind: messages, Actor: name, Payload: make([]byte, size)}, l.index
	return l.start(func() (replica.Result, error) { return l.Piggyback(l.t.Context(), &cmd, ticket, applied) })
}

func (l *manualLog) take() *Batch { return l.Take(func() int64 { return 1 }) }

// finish commits a batch, and returns the names of its commands.
func (l *manualLog) finish(b *Batch) (names []string) {
	require.NoError(l.t, command.ParseBatch(b.Data, func(c *command.Command) error {
		names = append(names, strings.Clone(c.Actor))
		return nil
	}))

	l.index++
	b.Finish(slices.Repeat([]Outcome{{Result: replica.Result{Index: l.index}}}, b.Len()))
	synctest.Wait()
	return names
}

func (l *manualLog) commit() (names []string) {
	require.Positive(l.t, l.Len(), "no command is queued")
	return l.finish(l.take())
}

func TestHeldCommandsSurroundTheNextOne(t *testing.T) {
	withManualLog(t, func(t *testing.T, l *manualLog) {
		first := l.hold("first take of a", 0, piggyback.After("a", holdFor))
		l.hold("second take of a", 0, piggyback.After("a", holdFor))
		l.hold("take of b", 0, piggyback.After("b", holdFor))
		ack := l.hold("ack", 0, piggyback.BeforeAny(holdFor))
		require.Zero(t, l.Len(), "held commands start no batch")

		l.propose("publish a", 0)
		l.propose("other", 0)
		require.Equal(t, []string{"ack", "publish a", "other", "first take of a", "second take of a"}, l.commit())
		require.NoError(t, <-first)
		require.NoError(t, <-ack)

		l.hold("next ack", 0, piggyback.BeforeAny(holdFor))
		l.propose("other", 0)
		require.Equal(t, []string{"next ack", "other"}, l.commit())

		l.propose("publish b", 0)
		require.Equal(t, []string{"publish b", "take of b"}, l.commit())
	})
}

func TestEndOfTheWaitWithdrawsOnlyOptionalCommands(t *testing.T) {
	for name, end := range map[string]func(l *manualLog, take, ack *piggyback.Ticket){
		"deadline": func(*manualLog, *piggyback.Ticket, *piggyback.Ticket) { time.Sleep(holdFor) },
		"End":      func(_ *manualLog, take, ack *piggyback.Ticket) { take.End(); ack.End() },
		"EndHolds": func(l *manualLog, _, _ *piggyback.Ticket) { l.EndHolds() },
		"Close":    func(l *manualLog, _, _ *piggyback.Ticket) { l.Close(errs.New(errs.ShuttingDown, "closed")) },
	} {
		t.Run(name, func(t *testing.T) {
			withManualLog(t, func(t *testing.T, l *manualLog) {
				takeTicket, ackTicket := piggyback.After("a", holdFor), piggyback.BeforeAny(holdFor)
				take, ack := l.hold("take", 0, takeTicket), l.hold("ack", 0, ackTicket)

				end(l, takeTicket, ackTicket)
				synctest.Wait()
				require.Len(t, take, 1, "the take still waits")
				require.ErrorIs(t, <-take, piggyback.ErrWithdrawn)
				require.Equal(t, []string{"ack"}, l.commit())
				require.NoError(t, <-ack)
			})
		})
	}
}

func TestWithdrawalLeavesTheOtherCommandsOfItsKey(t *testing.T) {
	withManualLog(t, func(t *testing.T, l *manualLog) {
		ctx, cancel := context.WithCancel(t.Context())
		l.hold("first", 0, piggyback.After("a", holdFor))
		l.start(func() (replica.Result, error) {
			return l.Piggyback(ctx, &command.Command{Kind: messages, Actor: "cancelled"}, piggyback.After("a", holdFor), 0)
		})
		l.hold("last", 0, piggyback.After("a", holdFor))

		cancel()
		synctest.Wait()
		l.propose("publish a", 0)
		require.Equal(t, []string{"publish a", "first", "last"}, l.commit())
	})
}

func TestCommandInABatchIsNotWithdrawn(t *testing.T) {
	withManualLog(t, func(t *testing.T, l *manualLog) {
		ticket := piggyback.After("a", holdFor)
		take := l.hold("take", 0, ticket)
		l.propose("publish a", 0)
		batch := l.take()

		ticket.End()
		l.EndHolds()
		time.Sleep(2 * holdFor)
		require.Equal(t, []string{"publish a", "take"}, l.finish(batch))
		require.NoError(t, <-take)
	})
}

func TestCommandThatMissedItsFeedIsQueuedAtOnce(t *testing.T) {
	withManualLog(t, func(t *testing.T, l *manualLog) {
		l.hold("take of b", 0, piggyback.After("b", holdFor)) // from now on, the queue notes what is fed
		l.propose("publish a", 0)
		publish := l.take()

		l.hold("during the feed", 0, piggyback.After("a", holdFor))
		require.Equal(t, []string{"during the feed"}, l.commit())

		l.finish(publish)
		l.start(func() (replica.Result, error) {
			return l.Piggyback(t.Context(), &command.Command{Kind: messages, Actor: "lagging"}, piggyback.After("a", holdFor), l.index-1)
		})
		require.Equal(t, []string{"lagging"}, l.commit())

		require.ErrorIs(t, <-l.hold("up to date", 0, piggyback.After("a", holdFor)), piggyback.ErrWithdrawn)
	})
}

func TestHeldCommandsAreLimited(t *testing.T) {
	for name, c := range map[string]struct{ count, size int }{
		"count": {maxHeld, 0},
		"bytes": {2, maxHeldBytes * 2 / 5},
	} {
		t.Run(name, func(t *testing.T) {
			withManualLog(t, func(t *testing.T, l *manualLog) {
				for range 2 { // the second round finds the room of the first free again
					for range c.count {
						l.hold("held", c.size, piggyback.BeforeAny(holdFor))
					}
					require.Zero(t, l.Len())

					take := l.hold("take", c.size, piggyback.After("a", holdFor))
					require.Len(t, take, 1, "the take waits")
					require.ErrorIs(t, <-take, piggyback.ErrWithdrawn)

					l.hold("ack", c.size, piggyback.BeforeAny(holdFor))
					require.Equal(t, append(slices.Repeat([]string{"held"}, c.count), "ack"), l.commit())
				}
			})
		})
	}
}

func TestHeldCommandsDoNotOverfillABatch(t *testing.T) {
	withManualLog(t, func(t *testing.T, l *manualLog) {
		l.hold("take", 0, piggyback.After("a", holdFor))
		l.hold("ack", 0, piggyback.BeforeAny(holdFor))
		l.propose("publish a", command.MaxBatchBytes)

		for _, name := range []string{"ack", "publish a", "take"} {
			require.Equal(t, []string{name}, l.commit())
		}
	})
}

func TestCommandWaitsForItsFollowerOnlyUnderLoad(t *testing.T) {
	for name, tc := range map[string]struct {
		commitTime time.Duration // the first commit takes 1 ms
		want       []string
	}{
		"idle":      {time.Millisecond, []string{"publish a"}},
		"saturated": {20 * time.Millisecond, []string{"publish a", "take"}},
	} {
		t.Run(name, func(t *testing.T) {
			withManualLog(t, func(t *testing.T, l *manualLog) {
				for _, commitTime := range []time.Duration{time.Millisecond, tc.commitTime} {
					l.hold("take", 0, piggyback.After("a", holdFor))
					l.propose("publish a", 0)
					b := l.take()
					time.Sleep(commitTime)
					l.finish(b)
				}

				next := make(chan *Batch, 1)
				l.propose("publish a", 0)
				go func() { next <- l.take() }()
				time.Sleep(100 * time.Microsecond)
				l.hold("take", 0, piggyback.After("a", holdFor))

				require.Equal(t, tc.want, l.finish(<-next))
				if l.Len() > 0 {
					l.commit()
				}
			})
		})
	}
}

package conformance

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/piggyback"
	"nekoq/services/command"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/register"
	"nekoq/services/testkit/wait"
)

const (
	holdFor = time.Second
	// moment is enough for a command to reach the leader, and to be committed.
	moment = 10 * time.Millisecond
)

// Outcome is what Propose has returned.
type Outcome struct {
	replica.Result
	Err error
}

// Hold proposes a command with a ticket in the background, and returns when the leader has had time to receive it.
func Hold(ctx context.Context, r replica.Replica, ticket *piggyback.Ticket, cmd command.Command) <-chan Outcome {
	outcome := make(chan Outcome, 1)
	go func() {
		res, err := r.Propose(piggyback.NewContext(ctx, ticket), cmd)
		outcome <- Outcome{res, err}
	}()
	time.Sleep(moment)
	return outcome
}

// Promptly returns the outcome of a command that has no reason to wait any longer.
func Promptly(t *testing.T, outcome <-chan Outcome) (o Outcome) {
	t.Helper()
	select {
	case o = <-outcome:
	case <-time.After(moment):
		require.FailNow(t, "the command still waits")
	}
	return o
}

func heldCommandsShareTheNextEntry(t *testing.T, g *Group) {
	ctx := wait.Context(t)
	for i, holder := range g.Replicas {
		for j, feeder := range g.Replicas {
			key := fmt.Sprint(i, j)
			after := Hold(ctx, holder, piggyback.After(key, holdFor), register.Append(key, ", after"))
			propose(t, ctx, feeder, register.Put("another key", ""))
			before := Hold(ctx, holder, piggyback.BeforeAny(holdFor), register.Append(key, "before"))
			require.Empty(t, get(t, ctx, feeder, key))

			feed := propose(t, ctx, feeder, register.Put(key, "feed"))
			for _, held := range []Outcome{Promptly(t, before), Promptly(t, after)} {
				require.NoError(t, held.Err)
				require.Equal(t, feed.Index, held.Index)
			}
			require.Equal(t, "before", string(feed.Data))

			own, err := replica.Read(ctx, holder, replica.Stale, func(v *state.View) string { return register.Get(v, key) })
			require.NoError(t, err)
			require.Equal(t, "feed, after", own)
		}
	}
}

func waitsEndOnTime(t *testing.T, g *Group) {
	ctx := wait.Context(t)
	for name, end := range map[string]func(*piggyback.Ticket){
		"deadline": func(ticket *piggyback.Ticket) { time.Sleep(time.Until(ticket.Deadline)) },
		"End":      (*piggyback.Ticket).End,
	} {
		for i, r := range g.Replicas {
			key := fmt.Sprint(name, i)
			ticket := piggyback.After(key, holdFor)
			optional := Hold(ctx, r, ticket, register.Append(key, "withdrawn"))
			end(ticket)
			require.ErrorIs(t, Promptly(t, optional).Err, piggyback.ErrWithdrawn, key)

			ticket = piggyback.BeforeAny(holdFor)
			required := Hold(ctx, r, ticket, register.Append(key, "logged"))
			end(ticket)
			require.NoError(t, Promptly(t, required).Err, key)

			require.Equal(t, "logged", string(propose(t, ctx, r, register.Put(key, "feed")).Data))
			require.Equal(t, "feed", get(t, ctx, r, key))
		}
	}
}

// retriesAreNotWithdrawn checks that a caller who has missed the result of a held command learns it.
func retriesAreNotWithdrawn(t *testing.T, g *Group) {
	ctx := wait.Context(t)
	for i, r := range g.Replicas {
		session, err := state.SessionID(propose(t, ctx, r, state.OpenSession(0)).Data)
		require.NoError(t, err)
		key := fmt.Sprint(i)
		cmd, ticket := register.Append(key, ", after"), piggyback.After(key, holdFor)
		cmd.RequestID = command.RequestID{Session: session, Seq: 1}

		held := Hold(ctx, r, ticket, cmd)
		propose(t, ctx, r, register.Put(key, "feed"))
		first := Promptly(t, held)
		require.NoError(t, first.Err)

		ticket.End()
		retry := propose(t, piggyback.NewContext(ctx, ticket), r, cmd)
		require.Equal(t, first.Data, retry.Data)
		require.Equal(t, "feed, after", get(t, ctx, r, key))
	}
}

func stoppingWithdrawsOptionalCommands(t *testing.T, g *Group) {
	for i, r := range g.Replicas {
		if !r.IsLeader() {
			continue
		}

		optional := Hold(wait.Context(t), r, piggyback.After("k", time.Hour), register.Append("k", "withdrawn"))
		required := Hold(wait.Context(t), r, piggyback.BeforeAny(time.Hour), register.Append("k", "logged"))
		g.Stop(i)
		require.ErrorIs(t, Promptly(t, optional).Err, piggyback.ErrWithdrawn)
		if len(g.Replicas) == 1 { // a leader that has stepped aside may not find its successor in time
			require.NoError(t, Promptly(t, required).Err)
		}
		return
	}
	require.Fail(t, "no replica leads")
}

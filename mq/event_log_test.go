package mq

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/testkit/virtual"
)

// failingLogs is a NATS listener that responds to each change of a stream with err.
type failingLogs struct {
	Network
	err error
}

func (f failingLogs) SetLog(context.Context, *api.Topic) error { return f.err }
func (f failingLogs) DeleteLog(context.Context, string) error  { return f.err }

func TestEventLogIsRevertedOnlyAfterADefiniteRejection(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := startNode(t)
		logs := &eventLogs{node: n.node}
		logs.submitTopic = func(ctx context.Context, set *topology.SetTopic) (*api.Topic, error) {
			topic, _, err := replica.SubmitFor[topology.Topic](ctx, n.replica, topology.KindSetTopic, set)
			return toAPITopic(set.Name, &topic), err
		}

		rejected := errs.New(errs.FailedPrecond, "no room")
		for _, step := range []struct {
			name       string
			streamErr  error
			keep, want uint64
		}{
			{name: "a rejected log is deleted", streamErr: rejected, keep: 1, want: 0},
			{name: "an accepted log is stored", keep: 2, want: 2},
			{name: "a rejected change is reverted", streamErr: rejected, keep: 3, want: 2},
			{name: "an uncertain change stays", streamErr: errs.New(errs.Unavailable, "no response"), keep: 4, want: 4},
		} {
			logs.nats = linkTo(failingLogs{err: step.streamErr})
			spec := topology.TopicSpec{Log: true, KeepMessages: step.keep}
			_, err := logs.set(t.Context(), &topology.SetTopic{Name: "events", Spec: spec, Change: true})
			require.Equal(t, step.streamErr == nil, err == nil, "%s: %v", step.name, err)

			topic, _ := n.topology().GetTopic("events")
			require.Equal(t, step.want, topic.KeepMessages, step.name)
		}
	})
}

func TestOnlyARetryGetsTheSameMessageIDs(t *testing.T) {
	messages := []api.NewMessage{{}, {}, {ID: "own"}, {Headers: api.Headers{{Name: "Nats-Msg-Id", Value: "own"}}}}
	first := withRetryIDs(messages, command.RequestID{Session: 7, Seq: 2, Acked: 1})
	require.Equal(t, first, withRetryIDs(messages, command.RequestID{Session: 7, Seq: 2, Acked: 2}))
	require.Equal(t, messages[2:], first[2:], "a producer's own ID stays")
	require.Equal(t, messages, withRetryIDs(messages, command.RequestID{}))
	require.Empty(t, messages[0].ID, "the request is unchanged")

	next := withRetryIDs(messages, command.RequestID{Session: 7, Seq: 3, Acked: 3})
	other := withRetryIDs(messages, command.RequestID{Session: 8, Seq: 2, Acked: 1})
	distinct := map[string]bool{"": true, first[0].ID: true, first[1].ID: true, next[0].ID: true, other[0].ID: true}
	require.Len(t, distinct, 5)
}

func TestStreamIsDeletedOnlyIfItsLogMayBe(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.submit(topology.KindSetTopic, &topology.SetTopic{Name: "events", Spec: topology.TopicSpec{Log: true}})
		reached := errors.New("the deletion reached the stream")
		logs := &eventLogs{node: n.node, nats: linkTo(failingLogs{err: reached})}

		isLog, err := logs.delete(t.Context(), &topology.Named{Name: "orders"})
		require.NoError(t, err)
		require.False(t, isLog)

		_, err = logs.delete(t.Context(), &topology.Named{Name: "events", IfRevision: new(uint64(1000))})
		require.Error(t, err)
		require.NotErrorIs(t, err, reached)

		_, err = logs.delete(t.Context(), &topology.Named{Name: "events"})
		require.ErrorIs(t, err, reached)
	})
}

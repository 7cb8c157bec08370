package console

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

func begin(t *testing.T, tasks *Tasks, work func(ctx context.Context) (any, error)) string {
	id, err := start(tasks, work)
	require.NoError(t, err)
	return id
}

func start(tasks *Tasks, work func(ctx context.Context) (any, error)) (id string, err error) {
	return tasks.Start(auth.Principal{Name: "me", Door: "http"}, "POST /x", func(ctx context.Context, begin operation.Begin) (json.RawMessage, error) {
		if err := begin(&operation.Operation{Name: "x.y", Summary: "Do it"}, nil); err != nil {
			return nil, err
		}
		answer, err := work(ctx)
		if err != nil {
			return nil, err
		}
		return json.Marshal(answer)
	})
}

func TestTaskReportsProgressAndResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tasks := NewTasks("node-1")
		defer func() { require.NoError(t, tasks.Close(t.Context())) }()
		step := make(chan struct{})
		id := begin(t, tasks, func(ctx context.Context) (any, error) {
			require.Equal(t, "http:me", auth.FromContext(ctx).Actor())
			ReportSize(ctx, func() int64 { return 5 })
			<-step
			Report(ctx, 3, 5)
			<-step
			return map[string]int{"deleted": 5}, nil
		})
		require.Equal(t, "node-1", (&TaskRequest{ID: id}).AnsweringNode())

		for _, want := range []struct {
			state string
			done  int64
		}{{Running, 0}, {Running, 3}, {Done, 5}} {
			synctest.Wait()
			got, err := tasks.Get(t.Context(), &TaskRequest{ID: id})
			require.NoError(t, err)
			require.Equal(t, want.state, got.State)
			require.Equal(t, want.done, got.Done)
			require.EqualValues(t, 5, got.Total)
			if want.state == Running {
				require.Nil(t, got.Ended)
				step <- struct{}{}
				continue
			}
			require.JSONEq(t, `{"deleted":5}`, string(resultOf(t, got)))
		}
	})
}

func resultOf(t *testing.T, got *Task) []byte {
	raw, ok := got.Result.(interface{ MarshalJSON() ([]byte, error) })
	require.True(t, ok, "%+v", got)
	b, err := raw.MarshalJSON()
	require.NoError(t, err)
	return b
}

func TestTaskFailsOrIsCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tasks := NewTasks("n1")
		untilCancelled := func(ctx context.Context) (any, error) { <-ctx.Done(); return nil, ctx.Err() }
		bad := begin(t, tasks, func(context.Context) (any, error) { return nil, errs.New(errs.NotFound, "there is none") })
		long, other := begin(t, tasks, untilCancelled), begin(t, tasks, untilCancelled)

		_, err := tasks.Cancel(t.Context(), &TaskRequest{ID: long})
		require.NoError(t, err)
		synctest.Wait()
		list, err := tasks.List(t.Context(), nil)
		require.NoError(t, err)
		require.Equal(t, []string{other, long, bad}, []string{list.Tasks[0].ID, list.Tasks[1].ID, list.Tasks[2].ID})
		require.Equal(t, []string{Running, Cancelled, Failed}, []string{list.Tasks[0].State, list.Tasks[1].State, list.Tasks[2].State})
		require.Equal(t, &TaskError{Code: errs.NotFound, Detail: "there is none"}, list.Tasks[2].Error)

		// A node that stops ends what runs, and begins nothing.
		require.NoError(t, tasks.Close(t.Context()))
		got, err := tasks.Get(t.Context(), &TaskRequest{ID: other})
		require.NoError(t, err)
		require.Equal(t, Failed, got.State)
		_, err = start(tasks, nil)
		require.True(t, errs.Has(err, errs.ShuttingDown))
	})
}

// Work that ends before it calls begin creates no task, and its caller gets the outcome directly.
func TestRejectedWorkCreatesNoTask(t *testing.T) {
	tasks := NewTasks("n1")
	defer func() { require.NoError(t, tasks.Close(t.Context())) }()
	id, err := tasks.Start(auth.Principal{}, "", func(context.Context, operation.Begin) (json.RawMessage, error) {
		return nil, errs.New(errs.Forbidden, "no")
	})
	require.Empty(t, id)
	require.True(t, errs.Has(err, errs.Forbidden))
	require.Empty(t, tasks.all)
}

func TestTasksAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tasks := NewTasks("n1")
		defer func() { require.NoError(t, tasks.Close(t.Context())) }()
		first := begin(t, tasks, func(context.Context) (any, error) { return nil, nil })
		for range maxEnded {
			begin(t, tasks, func(context.Context) (any, error) { return nil, errors.New("x") })
			synctest.Wait()
		}
		_, err := tasks.Get(t.Context(), &TaskRequest{ID: first})
		require.True(t, errs.Has(err, errs.NotFound))
		require.Len(t, tasks.all, maxEnded)

		// Large results drive out older ones, never the newest.
		large := strings.Repeat("x", maxResultBytes/2)
		for range 4 {
			begin(t, tasks, func(context.Context) (any, error) { return large, nil })
			synctest.Wait()
		}
		require.Len(t, tasks.all, 1)

		for range maxRunning {
			begin(t, tasks, func(ctx context.Context) (any, error) { <-ctx.Done(); return nil, ctx.Err() })
			time.Sleep(time.Millisecond)
		}
		_, err = start(tasks, nil)
		require.True(t, errs.Has(err, errs.TooManyRequests))
		require.ErrorContains(t, err, "user me has 32 of 32")
		require.Contains(t, tasks.Rules()[0].Judge(t.Context())[0].Text, "user me has 32")

		// Another user still has room.
		_, err = tasks.Start(auth.Principal{Name: "root"}, "POST /x", func(_ context.Context, begin operation.Begin) (json.RawMessage, error) {
			return nil, begin(&operation.Operation{Name: "x.y"}, nil)
		})
		require.NoError(t, err)
	})
}

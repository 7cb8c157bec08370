package mysql

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/silence"
	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/wait"
)

func TestLockWaitIsToldFromAnAbandonedSession(t *testing.T) {
	t.Parallel()
	for name, shared := range map[string]func(testing.TB) *pipelinestest.MariaDB{
		"MariaDB": pipelinestest.SharedMariaDB, "MySQL": pipelinestest.SharedMySQL,
	} {
		t.Run(name, func(t *testing.T) {
			ctx := wait.Context(t)
			s, err := newServer(newEnv(api.Spec{}), shared(t).Database(t), nil)
			require.NoError(t, err)
			open := func() (*conn, *thread) {
				c, err := s.open(ctx)
				require.NoError(t, err)
				t.Cleanup(c.close)
				th := &thread{server: s}
				require.NoError(t, th.identify(ctx, c))
				return c, th
			}
			await := func(th *thread, want silence.Activity) {
				t.Helper()
				wait.For(t, "the activity", func() bool { return th.activity(ctx) == want })
			}

			holding, holder := open()
			for _, sql := range []string{"CREATE TABLE t (id int PRIMARY KEY)", "BEGIN", "INSERT INTO t VALUES (1)"} {
				_, err := holding.exec(ctx, sql)
				require.NoError(t, err)
			}
			await(holder, silence.Idle)

			waiting, waiter := open()
			result := make(chan error, 1)
			go func() {
				_, err := waiting.exec(ctx, "INSERT INTO t VALUES (1)")
				result <- err
			}()
			await(waiter, silence.Working)

			waiter.end(ctx) // spares a thread that works
			holder.end(ctx)
			await(holder, silence.Gone)
			require.NoError(t, wait.Receive(t, "the lock", result))
		})
	}
}

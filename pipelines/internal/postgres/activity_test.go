package postgres

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"

	"nekoq/pipelines/internal/silence"
	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func openBackend(t *testing.T, url string) (*pgconn.PgConn, *backend) {
	config, err := parseURL(url, nil)
	require.NoError(t, err)
	config.DialFunc = new(net.Dialer).DialContext
	b := &backend{config: config}

	conn, err := pgconn.ConnectConfig(t.Context(), config)
	require.NoError(t, err)
	t.Cleanup(func() { disconnect(conn) })
	require.NoError(t, b.configure(t.Context(), conn))
	return conn, b
}

func TestLockWaitIsToldFromAnAbandonedSession(t *testing.T) {
	t.Parallel()
	url := pipelinestest.PostgresDatabase(t)
	await := func(b *backend, want silence.Activity) {
		t.Helper()
		wait.For(t, "the activity", func() bool { return b.activity(t.Context()) == want })
	}

	holding, holder := openBackend(t, url)
	require.NoError(t, holding.Exec(t.Context(), "SELECT pg_advisory_lock(1)").Close())
	await(holder, silence.Idle)

	results := make(chan error, 2)
	var waiters []*backend
	for _, url := range []string{url, pipelinestest.PgBouncer(t, url, "pool_mode=transaction")} {
		conn, b := openBackend(t, url)
		b.sinkName = fmt.Sprint("waiter ", len(waiters))
		sql := "BEGIN; SET LOCAL application_name = " + quoteIdentifier(b.sinkName) + "; SELECT pg_advisory_xact_lock(1); COMMIT"
		go func() { results <- conn.Exec(t.Context(), sql).Close() }()
		await(b, silence.Working)
		waiters = append(waiters, b)
	}

	holder.end(t.Context())
	await(holder, silence.Gone)
	for range waiters {
		require.NoError(t, wait.Receive(t, "the lock", results))
	}
	await(waiters[0], silence.Idle)
	await(waiters[1], silence.Unknown)
}

func TestSilentStreamEndsEarlyOnlyIfTheServerIsNotBusy(t *testing.T) {
	for activity, want := range map[silence.Activity]time.Duration{
		silence.Idle: 2 * askInterval, silence.Gone: 2 * askInterval, silence.Working: minSilence, silence.Unknown: minSilence,
	} {
		virtual.Run(t, fmt.Sprint(activity), func(t *testing.T) {
			near, _ := net.Pipe()
			s := &stream{socket: &bufferedSocket{Conn: near, buffer: make([]byte, 1)}, silence: minSilence}
			s.activity = func(context.Context) silence.Activity { return activity }

			var err error
			for err == nil {
				err = s.wait(t.Context(), time.Second)
			}
			require.ErrorContains(t, err, "nothing for "+want.String())
		})
	}
}

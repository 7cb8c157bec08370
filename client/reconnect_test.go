package client

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/services/wire"
)

func TestFailFastReconnectsWhenAsked(t *testing.T) {
	for name, request := range map[string]func(context.Context, *Client) error{
		"read":  func(ctx context.Context, c *Client) error { _, err := c.read(ctx, mRead, nil); return err },
		"write": func(ctx context.Context, c *Client) error { _, err := c.write(ctx, mWrite, nil); return err },
		"stream": func(ctx context.Context, c *Client) error {
			s, err := c.openStream(ctx, mWatch, false /* isWatch */, func() ([]byte, error) { return []byte{0}, nil })
			if err == nil {
				s.close()
			}
			return err
		},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			a := newFakeNode(t, newFakeCluster(), "a")
			c := connect(t, Config{FailFast: true}, a)
			askToReconnect := func() {
				synctest.Wait()
				require.Equal(t, 1, a.srv.Reconnect(func(auth.Principal) bool { return true }))
				synctest.Wait()
			}

			require.NoError(t, c.Ping(t.Context()))
			askToReconnect()
			require.NoError(t, request(t.Context(), c), "the idle connection has closed")

			go func() { _, _ = c.read(t.Context(), mBlock, nil) }()
			askToReconnect()
			require.NoError(t, request(t.Context(), c), "a request keeps the connection open")
		})
	}
}

func TestFailFastReconnectsOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := newFakeNode(t, newFakeCluster(), "a")
		set(&a.before, func(wire.Method) error { return errs.New(errs.ShuttingDown, "the server is stopping") })

		_, err := connect(t, Config{FailFast: true}, a).write(t.Context(), mWrite, nil)
		require.ErrorContains(t, err, "the server is stopping")
		require.EqualValues(t, 2, a.served.Load())
	})
}

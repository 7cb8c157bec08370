package clientport

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/limits"
	"nekoq/services/wire"
)

func TestRootsCLIPassesLimitsAndBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		method := wire.Method(0x7f01)
		respond := func(_ context.Context, _, out []byte) ([]byte, error) { return out, nil }
		mux := wire.NewMux()
		mux.Unary(method, "test", respond)
		mux.Unary(wire.MethodClientsRefuse, "refuse", respond)

		isAuthOff := false
		rates := limits.New(limits.DefaultConfig())
		l := New(mux, wire.ServerOptions{
			Limits: wire.Limits{MaxConns: 1}, Rates: rates,
			Authenticate: func(_ context.Context, _ net.Conn, token []byte) (auth.Principal, error) {
				return auth.Principal{Name: string(token)}, nil
			},
		}, (*doors.Guard)(nil).Door("native"), func() bool { return isAuthOff })
		defer func() { require.NoError(t, l.Drain(t.Context())) }()

		call := func(user, agent string) error {
			socket, err := l.Dial()
			require.NoError(t, err)
			conn, err := wire.NewConn(t.Context(), socket, wire.Options{Token: []byte(user), Agent: agent})
			if err != nil {
				return err
			}
			t.Cleanup(func() { _ = conn.Close() })
			_, err = conn.Call(t.Context(), method, nil)
			return err
		}

		require.NoError(t, call("shop", "app"))
		require.ErrorContains(t, call("shop", cliAgent), "user shop has 1 of 1")
		require.NoError(t, call("root", "app"), "a small user gets in")
		require.True(t, errs.Has(call("pay", "app"), errs.TooManyRequests), "nobody has more to give up")

		rates.Refuse(limits.Refusal{Name: "root", Until: time.Now().Add(time.Hour)})
		require.NoError(t, call("root", cliAgent))

		// Without authentication, the CLI passes the limit, and a block of itself only to lift it.
		isAuthOff = true
		require.NoError(t, call(auth.Anonymous, cliAgent))
		rates.Refuse(limits.Refusal{Name: auth.Anonymous, Until: time.Now().Add(time.Hour)})
		require.ErrorContains(t, call(auth.Anonymous, cliAgent), "an operator has blocked this client")
		method = wire.MethodClientsRefuse
		require.NoError(t, call(auth.Anonymous, cliAgent))
	})
}

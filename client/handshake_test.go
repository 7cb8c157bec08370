package client_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
)

// A port that accepts connections and stays silent, as an HTTP listener does, is distinguished from an
// unreachable one.
func TestHandshakeTimeoutSuggestsWrongPort(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ln := loopback.Listen(t)
		cl, err := client.New(client.Config{
			Endpoints: []string{ln.Addr().String()}, DialTimeout: 100 * time.Millisecond, Timeout: 2 * time.Second,
			Dialer: loopback.For(t).Dial,
		})
		require.NoError(t, err)
		defer cl.Close()
		_, err = cl.KV().Get(t.Context(), "k")
		require.True(t, errs.Has(err, errs.Unavailable), "%v", err)
		require.ErrorContains(t, err, ln.Addr().String()+": connected, but no handshake within")
	})
}

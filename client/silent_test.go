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

// A port that takes connections and says nothing, as an HTTP door does, is told
// from one that cannot be reached.
func TestPortThatIsNoNativeDoor(t *testing.T) {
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

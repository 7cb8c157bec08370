package localswitch_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/services/localswitch"
)

const manifest = "testdata/nekoq.yaml"

// These two tests use synctest directly, as the manual tells users to. It takes two bubbles in one process
// to find a timer or channel that a library passes from one to the next.
func TestKeyExpiresInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := localswitch.ForTest(t).Client()
		lease, err := c.Leases().Grant(t.Context(), time.Minute)
		require.NoError(t, err)
		_, err = c.KV().Put(t.Context(), "trial", nil, client.WithLease(lease.ID))
		require.NoError(t, err)

		time.Sleep(2 * time.Minute)
		_, err = c.KV().Get(t.Context(), "trial")
		require.True(t, errs.Has(err, errs.NotFound), "%v", err)
	})
}

func TestRetriesOfTheManifestRunInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mq := localswitch.ForTestWith(t, localswitch.Options{Manifest: manifest}).Client().MQ()
		_, err := mq.Enqueue(t.Context(), "mail", client.NewMessageOf("", []byte("hello")))
		require.NoError(t, err)

		ctx, cancel := context.WithTimeout(t.Context(), 23*time.Minute)
		defer cancel()
		start := time.Now()
		var minutes []int
		require.NoError(t, mq.Subscribe(ctx, client.Subscription{
			Queue: "mail",
			Handle: func(context.Context, *client.Message) error {
				minutes = append(minutes, int(time.Since(start).Minutes()))
				return errors.New("the mail server is down")
			},
		}))
		require.Equal(t, []int{0, 1, 6, 22}, minutes)
	})
}

func TestInvalidManifestNamesItsLine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "nekoq.yaml")
	require.NoError(t, os.WriteFile(path, []byte("queues:\n  - {name: mail, colour: red}\n"), 0o600))

	_, err := localswitch.Start(t.Context(), localswitch.Options{Manifest: path})
	require.ErrorContains(t, err, "nekoq.yaml: line 2")
}

func TestSetEnvHidesAnotherCluster(t *testing.T) {
	other := localswitch.ForTestWith(t, localswitch.Options{Listen: true})
	t.Setenv("NEKOQ_ENDPOINTS", other.Endpoint())
	for _, name := range []string{"CONTEXT", "TOKEN", "USER", "CA", "CERT", "CERT_KEY"} {
		t.Setenv("NEKOQ_"+name, "production")
	}
	before := os.Environ()

	t.Run("with SetEnv", func(t *testing.T) {
		localswitch.ForTestWith(t, localswitch.Options{Manifest: manifest, SetEnv: true})
		cfg, err := client.ConfigFromEnv()
		require.NoError(t, err)
		require.Empty(t, cfg.Token)

		c, err := client.New(cfg)
		require.NoError(t, err)
		defer c.Close()
		_, err = c.MQ().GetQueue(t.Context(), "mail")
		require.NoError(t, err, "only the test's server has the queue")
	})
	require.ElementsMatch(t, before, os.Environ())
}

func TestSetEnvRejectsAParallelTest(t *testing.T) {
	t.Parallel()
	require.Panics(t, func() { localswitch.ForTestWith(t, localswitch.Options{SetEnv: true}) })
}

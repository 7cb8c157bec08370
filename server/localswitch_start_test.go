package server_test

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/services/localswitch"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// One process serves every service, without a port or a file.
func TestLocalSwitchServesEveryServiceInProcess(t *testing.T) {
	sw := localswitch.ForTest(t)
	ctx := wait.Context(t)
	require.Nil(t, sw.App().HTTPAddr())
	require.Nil(t, sw.App().NativeAddr())
	require.Empty(t, failingServices(t, sw.Handler()))

	w, err := sw.Client().KV().Put(ctx, "greeting", []byte("hello"))
	require.NoError(t, err)
	got, err := sw.Client().KV().Get(ctx, "greeting")
	require.NoError(t, err)
	require.Equal(t, "hello", string(got.Value))
	require.Equal(t, w.Revision, got.ModRevision)
	_, err = sw.Client().KV().Get(ctx, "nothing")
	require.True(t, errs.Has(err, errs.NotFound), err)

	ids, err := sw.Client().Numgen().IDs(ctx, "orders", 3)
	require.NoError(t, err)
	require.Len(t, ids, 3)

	res, err := sw.HTTPClient().Get("http://nekoq/v1/warehouse/kv/greeting?raw=true")
	require.NoError(t, err)
	defer res.Body.Close()
	require.Equal(t, http.StatusOK, res.StatusCode)
}

// A closed client leaves no session in the replicated state, and a client without retries never opens one.
func TestClientSessionsEnd(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		sw, _ := startSwitch(t, "", nil)
		sessions := func() string {
			res, err := sw.HTTPClient().Get("http://nekoq/metrics")
			require.NoError(t, err)
			defer res.Body.Close()
			for lines := bufio.NewScanner(res.Body); lines.Scan(); {
				if n, ok := strings.CutPrefix(lines.Text(), "nekoq_state_sessions "); ok {
					return n
				}
			}
			return "none"
		}
		for _, c := range []struct {
			failFast bool
			during   string
		}{{false, "1"}, {true, "0"}} {
			cl, err := client.New(client.Config{
				Endpoints: []string{"in-process"}, FailFast: c.failFast,
				Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return sw.App().Dial(ctx) },
			})
			require.NoError(t, err)
			_, err = cl.KV().Put(wait.Context(t), "k", []byte("v"))
			require.NoError(t, err)
			require.Equal(t, c.during, sessions())
			require.NoError(t, cl.Close())
			require.Equal(t, "0", sessions())
		}
	})
}

// Two LocalSwitches in one process share no state.
func TestSwitchesAreIndependent(t *testing.T) {
	a, b := localswitch.ForTest(t), localswitch.ForTest(t)
	_, err := a.Client().KV().Put(wait.Context(t), "k", []byte("a"))
	require.NoError(t, err)
	_, err = b.Client().KV().Get(wait.Context(t), "k")
	require.True(t, errs.Has(err, errs.NotFound), err)
}

func TestDataDirIsKept(t *testing.T) {
	dir := t.TempDir()
	for i := range 3 {
		s, err := localswitch.Start(t.Context(), localswitch.Options{DataDir: dir})
		require.NoError(t, err)
		if i > 0 {
			got, err := s.Client().KV().Get(wait.Context(t), fmt.Sprintf("k%d", i-1))
			require.NoError(t, err)
			require.Equal(t, strings.Repeat("v", i-1), string(got.Value))
		}
		_, err = s.Client().KV().Put(wait.Context(t), fmt.Sprintf("k%d", i), []byte(strings.Repeat("v", i)))
		require.NoError(t, err)
		require.NoError(t, s.Stop(wait.Context(t)))
	}
}

// BenchmarkStart is the time from nothing until the first write is done.
func BenchmarkStart(b *testing.B) {
	for b.Loop() {
		s, err := localswitch.Start(b.Context(), localswitch.Options{})
		if err != nil {
			b.Fatal(err)
		}
		if _, err := s.Client().KV().Put(b.Context(), "k", []byte("v")); err != nil {
			b.Fatal(err)
		}
		b.StopTimer()
		if err := s.Stop(b.Context()); err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
	}
}

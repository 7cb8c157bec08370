package silence

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
)

// link has a guard whose connections lead to a function.
type link struct {
	*testing.T
	dial     DialFunc
	warnings atomic.Int32
}

func newLink(t *testing.T, serve func(net.Conn)) *link {
	l := &link{T: t}
	guard := NewGuard(func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go serve(far)
		return near, nil
	})
	l.dial = guard.Dialer(func(error) { l.warnings.Add(1) })
	return l
}

// exchange sends a request on a new connection, and returns how long the response or the error took.
func (l *link) exchange(p Peer, requestBytes int) (time.Duration, error) {
	c, err := l.dial(WithPeer(l.Context(), p), "tcp", "db.invalid:1")
	require.NoError(l, err)
	defer c.Close()

	began := time.Now()
	if _, err = c.Write(make([]byte, requestBytes)); err == nil {
		_, err = c.Read(make([]byte, 1))
	}
	return time.Since(began), err
}

func swallow(c net.Conn) { _, _ = io.Copy(io.Discard, c) }

func respondAfter(delay time.Duration) func(net.Conn) {
	return func(c net.Conn) {
		response := time.AfterFunc(delay, func() { _, _ = c.Write([]byte{1}) })
		defer response.Stop()
		swallow(c)
	}
}

func always(a Activity) func(context.Context) Activity {
	return func(context.Context) Activity { return a }
}

func TestSilentConnectionIsClosed(t *testing.T) {
	unreachable := func(ctx context.Context) Activity {
		<-ctx.Done()
		return Unknown
	}
	for name, test := range map[string]struct {
		peer          Peer
		requestBytes  int
		first, second time.Duration
		ended         int32
	}{
		"nothing is known":       {Peer{}, 1, 30 * time.Second, time.Minute, 0},
		"own limit":              {Peer{Limit: time.Hour}, 1, time.Hour, 2 * time.Hour, 0},
		"unreachable server":     {Peer{Ask: unreachable}, 1, 35 * time.Second, 65 * time.Second, 0},
		"idle session":           {Peer{Ask: always(Idle)}, 1, 20 * time.Second, 20 * time.Second, 2},
		"ended session":          {Peer{Ask: always(Gone)}, 1 << 20, 20 * time.Second, 20 * time.Second, 0},
		"request may be delayed": {Peer{Ask: always(Idle)}, 1 << 20, 30 * time.Second, time.Minute, 2},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			var ended atomic.Int32
			test.peer.End = func(context.Context) { ended.Add(1) }

			l := newLink(t, swallow)
			for _, want := range []time.Duration{test.first, test.second} {
				took, err := l.exchange(test.peer, test.requestBytes)
				require.ErrorContains(t, err, "was silent for "+want.String())
				require.Equal(t, want, took)
			}
			synctest.Wait()
			require.Equal(t, test.ended, ended.Load())
			require.EqualValues(t, 2, l.warnings.Load())

			time.Sleep(extensionTime + time.Second)
			took, _ := l.exchange(test.peer, test.requestBytes)
			require.Equal(t, test.first, took)
		})
	}
}

func TestBlockedWriteEnds(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		_, err := newLink(t, func(net.Conn) {}).exchange(Peer{}, 1)
		require.ErrorContains(t, err, "was silent")
	})
}

func TestWorkingServerIsAwaited(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		l := newLink(t, respondAfter(time.Hour))
		_, err := l.exchange(Peer{Ask: always(Working)}, 1)
		require.NoError(t, err)
		require.Zero(t, l.warnings.Load())
	})
}

func TestSlowServerThatCannotTellGetsThrough(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		l := newLink(t, respondAfter(100*time.Second))
		for _, succeeds := range []bool{false, false, true} {
			_, err := l.exchange(Peer{}, 1)
			require.Equal(t, succeeds, err == nil)
		}
	})
}

func TestSlowUploadAndUnusedConnectionAreNotSilent(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const chunks = 10
		l := newLink(t, func(c net.Conn) {
			for range chunks {
				time.Sleep(defaultLimit - time.Second)
				_, _ = io.CopyN(io.Discard, c, chunkBytes)
			}
			swallow(c)
		})
		c, err := l.dial(t.Context(), "tcp", "db.invalid:1")
		require.NoError(t, err)
		defer c.Close()

		for range 2 {
			_, err = c.Write(make([]byte, chunks*chunkBytes))
			require.NoError(t, err)
			time.Sleep(time.Hour)
		}
		require.Zero(t, l.warnings.Load())
	})
}

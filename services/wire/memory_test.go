package wire

import (
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/internal/link"
	"nekoq/services/testkit/wait"
)

// One listener may use 6.25 MiB of an 8 MiB budget.
func memoryLimitedServer(t *testing.T) (room *link.Share, addr string) {
	t.Helper()
	room = link.NewBudget(8 << 20).Share()
	return room, serveTCP(t, NewServer(testMux(), ServerOptions{Room: room}))
}

func dialTCP(t *testing.T, addr string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// One client stalls in the middle of a large request. Other clients' requests that exceed the remaining
// memory are rejected individually, until it counts as stalled and is disconnected.
func TestPartialRequestsShareMemory(t *testing.T) {
	room, addr := memoryLimitedServer(t)
	large := make([]byte, 4<<20)
	half := dialTCP(t, addr)
	frame := appendRequest(mustCallerHello(t), frameRequest, 1, requestHead{method: mEcho}, large)
	_, err := half.Write(frame[:3<<20])
	require.NoError(t, err)
	wait.For(t, "the partial request to take memory", func() bool { return room.Used() > 13<<18 })

	other, err := NewConn(t.Context(), dialTCP(t, addr), Options{})
	require.NoError(t, err)
	wait.For(t, "a large request to be served", func() bool {
		_, err := other.Call(t.Context(), mEcho, large[:2<<20])
		if err != nil {
			require.ErrorContains(t, err, "doors.memory_bytes")
		}
		return err == nil
	})

	_, err = other.Call(t.Context(), mEcho, make([]byte, 8<<20))
	require.Equal(t, errs.TooManyRequests, errs.CodeOf(err), "%v", err)
	require.ErrorContains(t, err, "doors.memory_bytes")
	_, err = other.Call(t.Context(), mEcho, []byte("small"))
	require.NoError(t, err, "the connection goes on")

	wait.For(t, "the release of its memory", func() bool { return room.Used() <= 1<<18 })
	require.NoError(t, other.Close())
}

// A client that reads no responses fills the listener's share, and its further requests are rejected.
func TestUnreadResponsesShareMemory(t *testing.T) {
	synctest.Test(t, unreadResponsesShareMemory)
}

func unreadResponsesShareMemory(t *testing.T) {
	const requests = 1000
	out := mustCallerHello(t)
	for i := range requests {
		out = appendRequest(out, frameRequest, uint32(i+1), requestHead{method: mEcho}, make([]byte, 60<<10))
	}

	room := link.NewBudget(8 << 20).Share()
	deaf, far := Pipe()
	defer deaf.Close()
	go NewServer(testMux(), ServerOptions{Room: room}).ServeConn(far)
	go func() {
		for piece := range slices.Chunk(out, 60<<10) {
			time.Sleep(time.Microsecond) // in the bubble, each handler ends before the next request arrives
			_, _ = deaf.Write(piece)
		}
	}()

	// A caller that reads before the server has had to reject a request may keep up with all of them.
	time.Sleep(100 * time.Millisecond)
	require.False(t, room.Take(1<<20))

	// The client now reads. It gets errors for the rejected requests and responses for the rest.
	r := newFrameReader(deaf, 1<<20)
	_, err := io.ReadFull(deaf, make([]byte, preambleSize))
	require.NoError(t, err)
	served, refused := 0, 0
	for served+refused < requests {
		fr, err := r.next()
		require.NoError(t, err)
		switch fr.typ {
		case frameResponse:
			served++
		case frameError:
			refused++
		}
	}
	require.Positive(t, served)
	require.Positive(t, refused)
	synctest.Wait()
	require.True(t, room.Take(6<<20))
}

package link

import (
	"bytes"
	"log/slog"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/share"
)

const (
	testBudget = 36 << 20
	// testShare is what one listener can get of it.
	testShare = 28 << 20
)

// client holds memory until it is evicted.
type client struct {
	Holder
	name    string
	size    int64
	evicted chan struct{}
}

func (c *client) ClientName() string { return c.name }

func (c *client) Evict(error) {
	c.Return(c.size)
	close(c.evicted)
}

// waitingClients returns clients of the sizes, which have just stopped.
func waitingClients(t *testing.T, s *Share, sizes ...int64) (all []*client) {
	for i, size := range sizes {
		c := &client{name: "c" + strconv.Itoa(i), size: size, evicted: make(chan struct{})}
		c.Share = s
		c.Owner = c
		require.True(t, c.Take(size))
		c.BeginWait()
		all = append(all, c)
	}
	return all
}

func evictedOf(clients []*client) (names []string) {
	synctest.Wait()
	for _, c := range clients {
		select {
		case <-c.evicted:
			names = append(names, c.name)
		default:
		}
	}
	return names
}

func TestLargestStalledHolderIsEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		b := NewBudget(testBudget)
		b.Log = slog.New(slog.NewTextHandler(&log, nil))
		clients := waitingClients(t, b.Share(), 4<<20, 9<<20, 15<<20)

		healthy := Holder{Share: b.Share()} // of another listener
		require.False(t, healthy.Take(8<<20), "nobody has stalled yet")
		synctest.Wait()
		require.Contains(t, log.String(), "client c2 has 15 MiB")

		<-time.After(StallTime / 2)
		clients[2].Advance(progressBytes)
		clients[1].Advance(100) // a trickle is no progress
		<-time.After(StallTime * 3 / 4)
		require.True(t, healthy.Take(8<<20))
		require.Equal(t, []string{"c1"}, evictedOf(clients))
		require.Contains(t, log.String(), "client=c1")
	})
}

func TestManySmallHoldersYieldToALargeRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewBudget(testBudget).Share()
		var sizes []int64
		for range (testShare + testBudget/8) / (64 << 10) { // they also use the room beyond the limit
			sizes = append(sizes, 64<<10)
		}
		clients := waitingClients(t, s, sizes...)

		healthy := Holder{Share: s}
		require.False(t, healthy.Take(64<<10))
		require.LessOrEqual(t, s.Used(), share.Ceiling(testBudget))
		require.True(t, healthy.TakeOrRetry(2<<20))
		require.Len(t, evictedOf(clients), (testBudget/8+2<<20)/(64<<10))
		require.EqualValues(t, testShare, s.Used())
	})
}

func TestActiveHoldersAreNeverEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewBudget(testBudget).Share()
		clients := waitingClients(t, s, testShare)
		clients[0].EndWait()
		require.False(t, clients[0].Take(1), "it is large")

		late := Holder{Share: s}
		require.False(t, late.TakeOrRetry(8<<20))
		start := time.Now()
		require.False(t, late.TakeOrRetry(8<<20))
		require.Zero(t, time.Since(start), "waiting has just been in vain")
		require.True(t, late.Take(1<<20), "it is small")
		require.Empty(t, evictedOf(clients))
	})
}

func TestOnlyResponsesYieldRequestMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(testBudget)
		clients := waitingClients(t, b.Share(), 8<<20, 2<<20, 1<<20)
		clients[1].IsResponse = true
		clients[2].IsResponse = true

		<-time.After(2 * StallTime)
		require.True(t, b.EvictResponses(1<<20))
		require.Equal(t, []string{"c1"}, evictedOf(clients))
	})
}

package binary_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/numgen/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/wait"
)

// ids records the IDs that one generator issued.
type ids struct {
	name    string
	mu      sync.Mutex
	seen    map[string]string // id to the node that gave it
	unknown int               // numbers of requests whose outcome is not known
}

// Clients request IDs from all nodes while leaders and followers are killed. IDs are unique and increase
// on each node, and gaps in a sequence come only from requests that got no response.
func TestSoakIDsUnderFaults(t *testing.T) {
	parallelUnlessSoaking(t)
	const batch = 7
	c := startCluster(t, 3)
	var all []*ids
	for _, kind := range []string{"id128", "snowflake", "uuidv7", "ulid", "segment", "sequence"} {
		_, err := c.Client.Numgen().Create(t.Context(), api.CreateRequest{Name: "x-" + kind, Kind: kind})
		require.NoError(t, err)
		all = append(all, &ids{name: "x-" + kind, seen: map[string]string{}})
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for _, n := range c.Nodes {
		cl := c.ConnectTo(n.Native)
		for _, x := range all {
			wg.Go(func() { x.take(ctx, t, cl, n.ID, batch) })
		}
	}
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 2))
	for faults, end := 0, time.Now().Add(soak(t, 8*time.Second)); faults < minFaults || time.Now().Before(end); faults++ {
		pause(t.Context(), random(r, time.Second))
		c.injectFault(r)
		c.WaitReady()
	}
	pause(t.Context(), time.Second)
	for _, x := range all {
		wait.For(t, x.name+" has issued IDs", func() bool {
			x.mu.Lock()
			defer x.mu.Unlock()
			return len(x.seen) > 0
		})
	}
	cancel()
	wg.Wait()
	for _, x := range all {
		t.Logf("%s: %d different ids", x.name, len(x.seen))
	}
	sequence := all[len(all)-1]
	highest := uint64(0)
	for id := range sequence.seen {
		highest = max(highest, binary.BigEndian.Uint64([]byte(id)))
	}
	require.LessOrEqual(t, highest, uint64(len(sequence.seen)+sequence.unknown), "the sequence has gaps that no lost answer explains")
}

// take takes ids from one node until ctx ends.
func (x *ids) take(ctx context.Context, t *testing.T, cl *client.Client, node string, n int) {
	var last []byte
	for ctx.Err() == nil {
		short, cancel := context.WithTimeout(ctx, 3*time.Second)
		kind, packed, err := cl.Numgen().Packed(short, x.name, n)
		cancel()
		x.mu.Lock()
		if err != nil && !errs.Has(err, errs.NoLeader) && !errs.Has(err, errs.Unavailable) {
			x.unknown += n
		}
		for err == nil {
			id, rest, ok := kind.Next(packed)
			if !ok {
				break
			}
			if bytes.Compare(id, last) <= 0 {
				t.Errorf("%s on %s: %x came after %x", x.name, node, id, last)
			}
			if first, dup := x.seen[string(id)]; dup {
				t.Errorf("%s: %x came from %s and before from %s", x.name, id, node, first)
			}
			x.seen[string(id)] = node
			last, packed = bytes.Clone(id), rest
		}
		x.mu.Unlock()
		if err == nil {
			pause(ctx, 2*time.Millisecond) // all IDs must fit into memory
		}
	}
}

// pause paces a load, or lets it run before and during a fault. It synchronises nothing.
func pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

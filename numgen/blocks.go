package numgen

import (
	"context"
	"slices"
	"sync"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/numgen/internal/table"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/wire"
)

// A node issues a segment's numbers from the blocks that it has leased, so it must drop them when the counter is set.
// The event of that command makes it do so, but only a moment later. The request that sets the counter therefore
// calls every node, and returns when they have dropped their blocks.

// methodDropBlocks is a call between nodes. Its payload is the name of a generator.
const methodDropBlocks wire.Method = 0x0fa0

// dropTimeout keeps a node that is cut off from holding up the request.
const dropTimeout = 3 * time.Second

// Peers calls the other nodes of a cluster.
type Peers interface {
	// Others returns the IDs of all nodes except this one.
	Others() []string
	Call(ctx context.Context, node string, m wire.Method, payload []byte) ([]byte, error)
}

// ServePeers registers the call between nodes.
func (s *Service) ServePeers(mux *wire.Mux) {
	mux.Unary(methodDropBlocks, "numgen.drop_blocks", func(ctx context.Context, name, dst []byte) ([]byte, error) {
		return dst, replica.WithView(ctx, s.replica, replica.Linearizable, func(v *state.View) error {
			return s.dropBlocks(v, string(name))
		})
	})
}

// dropBlocks drops this node's numbers below the one to which a generator was last set in v.
func (s *Service) dropBlocks(v *state.View, name string) error {
	h := s.cachedHandle(name)
	if h == nil {
		return nil
	}

	floor, err := table.Floor(v, h.element)
	if err != nil {
		return err
	}
	h.skipTo(floor)
	return nil
}

// dropBlocksOnPeers calls dropBlocks on all other nodes, and returns those that may still have their blocks.
func (s *Service) dropBlocksOnPeers(ctx context.Context, name string) (silent []string) {
	if s.peers == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, dropTimeout)
	defer cancel()

	// A node on which the service is off has no blocks. One of an earlier release has, and gives the same error.
	areAllUpgraded := false
	_ = replica.WithView(ctx, s.replica, replica.Stale, func(v *state.View) error { // after an error, such nodes are listed
		areAllUpgraded = v.ClusterVersion() >= clusterversion.DroppedBlocks
		return nil
	})

	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, node := range s.peers.Others() {
		calls.Go(func() {
			_, err := s.peers.Call(ctx, node, methodDropBlocks, []byte(name))
			if err == nil || (areAllUpgraded && errs.Has(err, errs.Unimplemented)) {
				return
			}

			mu.Lock()
			defer mu.Unlock()
			silent = append(silent, node)
		})
	}
	calls.Wait()

	slices.Sort(silent)
	return silent
}

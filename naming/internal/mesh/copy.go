package mesh

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"nekoq/internal/sleep"
	"nekoq/naming/internal/registry"
)

func (m *Mesh) isComplete() bool { return m.state.Load() == stateComplete }

// copyFrom merges the wanted buckets of a peer's table. If the peer's table is complete, this node's
// becomes complete too.
func (m *Mesh) copyFrom(ctx context.Context, peer string, wanted *[registry.Buckets]bool, peerComplete bool) error {
	m.copyMu.Lock()
	defer m.copyMu.Unlock()
	m.mu.Lock()
	isolatedSince := m.isolatedSince
	m.mu.Unlock()

	// After a long isolation, copy all buckets and record their keys: an instance that the peer lacks was
	// removed, and its tombstone has expired.
	var seen map[uint64]bool
	if !isolatedSince.IsZero() && peerComplete {
		seen = map[uint64]bool{}
		for i := range wanted {
			wanted[i] = true
		}
	}
	start := time.Now()
	merged, err := m.readCopy(ctx, peer, wanted, seen)
	if err != nil {
		return err
	}
	if merged > 0 {
		m.log.Info("copied instances from another node", "node", peer, "entries", merged, "took", time.Since(start))
	}

	if seen != nil {
		m.reg.KeepOnly(seen, isolatedSince)
	}
	if peerComplete && !m.isComplete() {
		m.mu.Lock()
		m.markComplete("copied from node " + peer)
		m.mu.Unlock()
	}
	return nil
}

// readCopy streams the wanted buckets from a peer into the registry. If seen is not nil, it receives the
// key hash of every entry.
func (m *Mesh) readCopy(ctx context.Context, peer string, wanted *[registry.Buckets]bool, seen map[uint64]bool) (merged int, err error) {
	if !slices.Contains(wanted[:], true) {
		return 0, nil
	}
	stream, err := m.opts.Peers.StreamBulk(ctx, peer, methodCopy, appendBuckets(nil, wanted))
	if err != nil {
		return 0, err
	}
	defer stream.Close()

	var markSeen func(key uint64)
	if seen != nil {
		markSeen = func(key uint64) { seen[key] = true }
	}
	for {
		chunk, err := stream.Recv(ctx)
		if errors.Is(err, io.EOF) {
			return merged, nil
		}
		if err != nil {
			return merged, err
		}
		n, err := m.reg.Merge(chunk, peer, true /* isCopy */, markSeen)
		if err != nil {
			return merged, err
		}
		merged += n
	}
}

// HandOver pushes the buckets that differ to each voter, until one has acknowledged them all or ctx ends.
// Anti-entropy brings them to the others.
func (m *Mesh) HandOver(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	return m.withAnyVoter(func(peer string) error {
		for {
			if err := m.pushDifferences(ctx, peer); err == nil || !sleep.For(ctx, ackTimeout) {
				return err
			}
		}
	})
}

func (m *Mesh) pushDifferences(ctx context.Context, peer string) error {
	remote, err := m.fetchDigest(ctx, peer)
	if err != nil {
		return err
	}
	if m.advertisedState() == stateOutdated || remote.state == stateOutdated {
		return errors.New("a table is outdated after a long isolation")
	}
	return m.sendBuckets(m.differingBuckets(&remote), func(chunk []byte) error { return m.pushTo(ctx, peer, chunk) })
}

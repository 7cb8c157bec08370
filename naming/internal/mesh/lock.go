package mesh

import (
	"context"
	"slices"
	"sync"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/record"
)

// lockTimeout limits each wait for a peer that hangs, but still responds to pings.
const lockTimeout = 5 * time.Second

// Lock orders the changes that read entries and then replace them: its holder has the changes of all earlier holders
// of the key. The reachable voter with the lowest ID grants it. It needs no quorum and never fails, so each side of a
// partition has its own.
func (m *Mesh) Lock(ctx context.Context, key string) (unlock func()) {
	ctx = context.WithoutCancel(ctx)
	release := m.acquire(ctx, key)
	if self := m.reg.Node(); m.isReadReplica(self) {
		var calls sync.WaitGroup
		for _, peer := range m.reachablePeers() {
			calls.Go(func() {
				if release, ok := m.lockAt(ctx, peer, pushesTo(self)); ok {
					release()
				}
			})
		}
		calls.Wait()
	}

	pos := m.reg.Position()
	return func() {
		defer release()
		for end := m.reg.Position(); pos < end; {
			// It includes other nodes' changes, since a heartbeat there may have superseded one of this node.
			var chunk []byte
			chunk, pos, _ = m.reg.Changes(pos, "", nil, changesChunkBytes)
			if chunk != nil && m.advertisedState() != stateOutdated {
				m.pushToAll(ctx, chunk)
			}
		}
	}
}

// pushesTo is the key that is locked while pushes to a peer are on their way. No holder waits for a read replica,
// so that waits for them instead.
func pushesTo(peer string) string { return "\x00" + peer }

func (m *Mesh) pushToAll(ctx context.Context, chunk []byte) {
	var voters sync.WaitGroup
	for _, peer := range m.reachablePeers() {
		push := func() {
			ctx, cancel := m.whileReachable(ctx, peer)
			defer cancel()
			_ = m.pushTo(ctx, peer, chunk) // the change stream delivers the same entries
		}
		if !m.isReadReplica(peer) {
			voters.Go(push)
			continue
		}

		await := m.enqueue(pushesTo(peer))
		go func() {
			push()
			release := await()
			release()
		}()
	}
	voters.Wait()
}

func (m *Mesh) acquire(ctx context.Context, key string) (release func()) {
	for _, peer := range slices.DeleteFunc(m.reachablePeers(), m.isReadReplica) {
		if self := m.reg.Node(); self < peer && !m.isReadReplica(self) {
			break
		}
		if release, ok := m.lockAt(ctx, peer, key); ok { // it may have just failed, or be too old for the method
			return release
		}
	}
	return m.enqueue(key)()
}

func (m *Mesh) lockAt(ctx context.Context, peer, key string) (release func(), ok bool) {
	ctx, cancel := m.whileReachable(ctx, peer)
	defer cancel()
	stream, err := m.opts.Peers.Stream(ctx, peer, methodLock, withSender(m.reg.Node(), []byte(key)))
	if err != nil {
		return nil, false
	}
	if _, err = stream.Recv(ctx); err != nil {
		stream.Close()
	}
	return stream.Close, err == nil
}

// serveLock holds a lock until the peer closes the stream.
func (m *Mesh) serveLock(ctx context.Context, payload []byte, send func(msg []byte) error) error {
	r := record.NewReader(payload)
	holder := string(r.Bytes())
	key := string(r.Rest())
	release := m.enqueue(key)()
	defer release()

	ctx, cancel := m.whileReachable(ctx, holder)
	defer cancel()
	if err := send(nil); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// enqueue takes a place in the line for a lock of this node. await waits for the predecessor.
func (m *Mesh) enqueue(key string) (await func() (release func())) {
	released := make(chan struct{})
	predecessor, mustWait := m.locks.Swap(key, released)
	return func() func() {
		if mustWait {
			<-predecessor.(chan struct{})
		}
		return func() {
			m.locks.CompareAndDelete(key, released)
			close(released)
		}
	}
}

// whileReachable returns a context that ends when a peer falls silent, or after lockTimeout.
func (m *Mesh) whileReachable(ctx context.Context, peer string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	go func() {
		for sleep.For(ctx, ackTimeout) {
			if m.opts.Peers.Silence(peer) > digestInterval {
				cancel()
			}
		}
	}()
	return ctx, cancel
}

// reachablePeers returns the sorted IDs of the peers that this node has contact with.
func (m *Mesh) reachablePeers() []string {
	others := slices.Sorted(slices.Values(m.opts.Peers.Others()))
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.DeleteFunc(others, func(id string) bool {
		return (m.links[id] != nil && m.links[id].broken.Load()) || m.opts.Peers.Silence(id) > digestInterval
	})
}

package mesh

import (
	"context"
	"slices"
	"sync"
	"time"

	"nekoq/internal/sleep"
)

// lockTimeout limits each wait for a lock or for peers, so that a node that hangs does not stop the others.
const lockTimeout = time.Second

// Lock orders the changes that read entries and then replace them: its holder has the changes of all earlier holders
// of the key. The reachable voter with the lowest ID grants it. It needs no quorum and never fails, so each side of a
// partition has its own.
func (m *Mesh) Lock(ctx context.Context, key string) (unlock func()) {
	ctx = context.WithoutCancel(ctx)
	release := m.acquire(ctx, key)
	if m.isReadReplica(m.reg.Node()) { // no holder waits for it
		withEach(ctx, m.reachablePeers(), m.pullChanges)
	}

	pos := m.reg.Position()
	return func() {
		defer release()
		for end := m.reg.Position(); pos < end; {
			var chunk []byte
			chunk, pos, _ = m.reg.Changes(pos, "", m.opts.Peers.Others(), changesChunkBytes)
			if chunk != nil && m.advertisedState() != stateOutdated {
				withEach(ctx, m.reachableVoters(), func(ctx context.Context, peer string) error { return m.pushTo(ctx, peer, chunk) })
			}
		}
	}
}

func (m *Mesh) acquire(ctx context.Context, key string) (release func()) {
	voters, self := m.reachableVoters(), m.reg.Node()
	if len(voters) == 0 || self < voters[0] && !m.isReadReplica(self) {
		return m.lockLocally(key)
	}

	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	stream, err := m.opts.Peers.Stream(ctx, voters[0], methodLock, []byte(key))
	if err != nil {
		return func() {}
	}
	_, _ = stream.Recv(ctx) // the grant, unless the peer has failed or lacks the method
	return stream.Close
}

// serveLock holds a lock until the peer closes the stream.
func (m *Mesh) serveLock(ctx context.Context, key []byte, send func(msg []byte) error) error {
	defer m.lockLocally(string(key))()
	if err := send(nil); err != nil {
		return err
	}
	sleep.For(ctx, lockTimeout)
	return nil
}

// lockLocally grants a lock in the order of the calls: each waits for its predecessor.
func (m *Mesh) lockLocally(key string) (release func()) {
	released := make(chan struct{})
	if predecessor, ok := m.locks.Swap(key, released); ok {
		<-predecessor.(chan struct{})
	}
	return func() {
		m.locks.CompareAndDelete(key, released)
		close(released)
	}
}

// pullChanges merges what the change stream of a peer has yet to deliver.
func (m *Mesh) pullChanges(ctx context.Context, peer string) error {
	m.mu.Lock()
	req, _ := m.links[peer].resume.Load().(changesRequest)
	m.mu.Unlock()
	stream, err := m.opts.Peers.Stream(ctx, peer, methodChanges, req.append(nil))
	if err != nil {
		return err
	}
	defer stream.Close()

	for {
		msg, err := stream.Recv(ctx)
		if err != nil {
			return err
		}
		c, err := readChanges(msg)
		if err == nil {
			_, err = m.reg.Merge(c.chunk, peer, false /* isCopy */, nil)
		}
		if err != nil || len(c.chunk) < changesChunkBytes {
			return err
		}
	}
}

// withEach calls f for all peers at once. It ignores failures, because the change streams deliver the same entries.
func withEach(ctx context.Context, peers []string, f func(ctx context.Context, peer string) error) {
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for _, peer := range peers {
		calls.Go(func() { _ = f(ctx, peer) })
	}
	calls.Wait()
}

func (m *Mesh) reachableVoters() []string {
	return slices.DeleteFunc(m.reachablePeers(), m.isReadReplica)
}

package raftnode

import (
	"context"
	"encoding/binary"
	"sync"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
)

// A command waits up to memberTimeout for a member, or replicaTimeout for a read replica. After that, commands skip
// the member for memberPause, so that one that hangs or catches up does not delay each of them.
const (
	memberTimeout  = time.Second
	replicaTimeout = 100 * time.Millisecond
	memberPause    = 10 * time.Second
)

// awaitMembers returns when the other members that respond have applied index.
func (n *Node) awaitMembers(ctx context.Context, index uint64) {
	var wg sync.WaitGroup
	for _, s := range n.Servers() {
		if since, found := n.lagging.Load(s.ID); s.ID == n.id || (found && time.Since(since.(time.Time)) < memberPause) {
			continue
		}
		timeout := memberTimeout
		if n.isReplica(s.ID) {
			timeout = replicaTimeout
		}
		wg.Go(func() {
			limited, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			n.awaitMember(limited, s.ID, index)
			if limited.Err() != nil && ctx.Err() == nil {
				n.lagging.Store(s.ID, time.Now())
			}
		})
	}
	wg.Wait()
}

func (n *Node) awaitMember(ctx context.Context, id string, index uint64) {
	delay := backoff.Backoff{Min: 250 * time.Microsecond, Max: 20 * time.Millisecond}
	for {
		resp, err := n.peers.Call(ctx, id, MethodConfirmTerm, nil)
		if err != nil || len(resp) != 16 || binary.BigEndian.Uint64(resp[8:]) >= index || !sleep.For(ctx, delay.Next()) {
			return
		}
	}
}

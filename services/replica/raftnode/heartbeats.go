package raftnode

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/services/clock"
)

// raft sends heartbeats to each follower at random times, and each would wake two nodes. The transport
// therefore delays them, which to raft looks like network latency:
//
//   - A heartbeat waits for the next beat (clock.UntilBeat) if that is near, when the nodes wake up anyway.
//   - In an idle and healthy cluster the followers take turns, so that each gets every second beat. Half of
//     them make a majority with the leader, so it still hears from one at every beat. Nobody can win an
//     election without a vote from that half either. The leader may thus stall for as long as otherwise.

const (
	// turnInterval is the time between the heartbeats to a follower that takes turns: two beats.
	turnInterval = 200 * time.Millisecond
	// idleAfter is the time without a write after which the followers take turns.
	idleAfter = time.Second
)

// heartbeatPacer applies these rules on the leader.
type heartbeatPacer struct{ node *Node }

// delay returns how long a heartbeat of term should wait before it is sent to a follower.
func (p heartbeatPacer) delay(follower raft.ServerID, term uint64) time.Duration {
	if wait, ok := p.untilTurn(string(follower), term); ok {
		return wait
	}
	if wait := clock.UntilBeat(); wait <= p.node.cfg.LeaderLease/7 {
		return wait
	}
	return 0
}

// untilTurn returns the time until a follower's next turn. ok is false if its heartbeat must not wait for that.
func (p heartbeatPacer) untilTurn(follower string, term uint64) (wait time.Duration, ok bool) {
	n := p.node
	if n.raft.Load() == nil || !n.pipelines.isIdle() {
		return 0, false
	}

	voters := n.voterSet(term)
	others := slices.DeleteFunc(slices.Clone(voters.ids), func(id string) bool { return id == n.id })
	if !voters.self || len(others)%2 != 0 || !n.lag.haveResponded(others, turnInterval*5/4) {
		return 0, false
	}

	now := time.Now()
	if slices.Index(others, follower)%2 == 1 { // a read replica has the index -1
		now = now.Add(turnInterval / 2)
	}
	wait = clock.UntilTick(now, turnInterval)

	// Shorter timeouts than the defaults leave no room for turns.
	return wait, n.lag.haveResponded([]string{follower}, n.cfg.LeaderLease/2-wait)
}

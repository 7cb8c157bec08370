package mq

import (
	"math"
	"time"

	"nekoq/internal/backoff"
	"nekoq/mq/internal/table/queuetable"
)

const (
	// turnTimeout is how long messages wait for the node whose turn it is.
	turnTimeout = 25 * time.Millisecond

	// A node that has missed its turn stays out of the rotation for a time that doubles with each miss in a row.
	minRejoinDelay = time.Second
	maxRejoinDelay = 5 * time.Minute

	// noQuota lets a take have as many messages as its workers ask for.
	noQuota = math.MaxUint64
)

// turns is a pool's part in the rotation of its group. The leader learns of a message first, so without
// turns its consumers would win every race.
//
// A node joins the rotation only when a consumer of its own was passed over, which means that it waited
// while another node got messages. A lone or idle consumer therefore costs nothing.
type turns struct {
	node     string
	received uint64 // the deliveries to this pool
	entry    uint64 // the revision of this node's entry; 0 if it has none, or has given it up
	misses   int
	rejoinAt time.Time

	// At the last plan: this node's consumers, and the deliveries to other nodes.
	lastConsumers, lastElsewhere uint64

	awaited      awaitedTurn
	awaitedSince time.Time
}

// awaitedTurn identifies the turn of another node for which messages wait.
type awaitedTurn struct {
	entry     uint64
	available bool // the timeout starts again when blocked messages become available
}

// plan returns how many messages the pool may take now, and how that take changes the rotation. If it must
// leave messages to another node, overdueIn is the time until it may skip that node.
func (t *turns) plan(g *groupState, waiting []*waiter, now time.Time) (quota uint64, change queuetable.TurnChange, overdueIn time.Duration) {
	position := t.locate(g.Rotation, now)
	ahead := g.Rotation
	if position >= 0 {
		ahead = ahead[:position]
	}

	quota = surplus(g.Available, ahead)
	if len(ahead) == 0 || !g.ready {
		t.awaited = awaitedTurn{}
	} else if overdueIn = t.await(awaitedTurn{ahead[0].Revision, g.Available > 0}, now); overdueIn == 0 {
		quota, change.Skip = noQuota, ahead[0].Revision
	}

	passedOver := t.anyPassedOver(waiting, g.Taken)
	change.Join = passedOver && position < 0 && !now.Before(t.rejoinAt)
	change.Rejoin = passedOver || len(g.Rotation) > 1 // it would be passed over next, and need a command to join
	if position >= 0 || change.Join || change.Skip != 0 {
		change.Node, change.Consumers = t.node, uint64(len(waiting))
		if g.caughtUp && len(g.Rotation) > 1 && t.lastElsewhere == g.Taken-t.received {
			// Within a turn, a held take leaves before the consumer that was just served has asked again.
			change.Consumers = max(change.Consumers, t.lastConsumers)
		}
		t.lastConsumers, t.lastElsewhere = change.Consumers, g.Taken-t.received

		for _, w := range waiting {
			change.Credit = min(change.Credit+w.worker.MaxMessages, queuetable.MaxTake)
		}
	}
	return quota, change, overdueIn
}

// isFirst reports whether no other node is ahead of this one.
func (t *turns) isFirst(rotation queuetable.Rotation) bool {
	return len(rotation) == 0 || rotation[0].Node == t.node
}

// surplus returns how many messages the nodes ahead have no credit for. A backlog thus waits for no turn.
func surplus(available uint64, ahead queuetable.Rotation) uint64 {
	if len(ahead) == 0 {
		return noQuota
	}
	for _, turn := range ahead {
		available -= min(available, turn.Credit)
	}
	return available
}

// locate returns this node's position or -1, and notices if another node has skipped it.
func (t *turns) locate(rotation queuetable.Rotation, now time.Time) int {
	position := rotation.Index(t.node)
	switch {
	case position >= 0:
		if t.entry != 0 && t.entry != rotation[position].Revision { // it has used a turn
			t.misses = 0
		}
		t.entry = rotation[position].Revision
	case t.entry != 0:
		t.rejoinAt = now.Add(backoff.Delay(minRejoinDelay, maxRejoinDelay, t.misses))
		t.entry = 0
		t.misses++
	}
	return position
}

// await returns the time that is left for a turn.
func (t *turns) await(turn awaitedTurn, now time.Time) time.Duration {
	if t.awaited != turn {
		t.awaited, t.awaitedSince = turn, now
	}
	return max(turnTimeout-now.Sub(t.awaitedSince), 0)
}

// anyPassedOver reports whether other nodes have got messages since the pool first saw one of the waiters.
func (t *turns) anyPassedOver(waiting []*waiter, taken uint64) (passedOver bool) {
	elsewhere := taken - t.received
	for _, w := range waiting {
		if !w.seen {
			w.seen, w.takenElsewhere = true, elsewhere
		}
		passedOver = passedOver || (w.takenElsewhere != elsewhere && !w.deadline.IsZero())
	}
	return passedOver
}

// record notes the result of a take.
func (t *turns) record(change *queuetable.TurnChange, taken *queuetable.Taken) {
	t.received += uint64(len(taken.Slots))
	switch {
	case change.Join:
		t.entry = taken.Token // a distant node may be skipped before it sees its entry
	case change.Consumers == 0, len(taken.Slots) > 0 && !change.Rejoin:
		t.entry = 0
	}
}

package queuetable

import (
	"encoding/binary"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Under the strategy at-least-once, a dead letter that could not be forwarded has a Cause and a dueRetry timer.
// It is not in DeadOrder, so neither limits nor retention drop it.

func retriesDead(tx *state.Tx, queue *topology.Queue) bool {
	return tx.AtLeastVersion(clusterversion.AMQPManagement) && queue.Forwards() &&
		queue.EffectiveArguments().GetString("x-dead-letter-strategy") == "at-least-once"
}

// countIfRetried adds the size of a new dead letter with a Cause to its group, since DeadBytes omits it. The
// letter records that, because older ones were not counted.
func (d *DeadLetter) countIfRetried(tx *state.Tx, count *Count, size uint64) {
	if d.Cause != "" && tx.AtLeastVersion(clusterversion.VirtualHostLimits) {
		d.RetriedBytes = size
		count.RetriedBytes += size
	}
}

// scheduleRetry sets a timer. Its key has the time of death, so that it does not outlast a redrive.
func (d *DeadLetter) scheduleRetry(tx *state.Tx, group uint64, id stored.ID, now uint64) {
	key := binary.BigEndian.AppendUint64(deadKey(group, id), d.Time)
	tx.Put(Due, DueKey(nextRetry(d.Time, now), dueRetry, key), nil)
}

// retryDead forwards a dead letter by its queue's current arguments, which a policy may have corrected.
func (t *transferOp) retryDead(timer []byte) error {
	group := stored.ReadGroup(timer)
	id := stored.ReadID(timer[stored.PrefixBytes:])
	key := deadKey(group, id)
	queue := topology.QueueOf(t.tx, group)
	letter, _, err := statetable.Read[DeadLetter](t.tx, Dead, key)
	if err != nil || letter.Cause == "" || letter.Time != binary.BigEndian.Uint64(timer[len(key):]) || queue.AMQP == nil {
		return err
	}
	if !queue.Forwards() {
		letter.scheduleRetry(t.tx, group, id, t.wall)
		return nil
	}

	f := newForward(t.tx, target{group: group, queue: &queue}, id, &letter, letter.Cause)
	entry, m, err := f.read(t.tx)
	if err != nil {
		return err
	}
	t.cost += targetCost + int(entry.Bytes)

	owed, problem := t.publishDead(f, &m, true /* retries */)
	if problem == "" {
		t.tx.DeleteFound(Dead, key)
		letter.release(t.tx, id)
		count := t.counts.get(t.tx, group)
		count.Dead--
		count.RetriedBytes -= letter.RetriedBytes
		count.Forwarded++
		return nil
	}

	if !slices.Equal(owed, letter.Owed) {
		letter.Owed = owed
		t.tx.Put(Dead, key, record.Encode(&letter))
	}
	letter.scheduleRetry(t.tx, group, id, t.wall)
	return nil
}

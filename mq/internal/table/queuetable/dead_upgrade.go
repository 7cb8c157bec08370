package queuetable

import (
	"cmp"
	"encoding/binary"
	"strings"

	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Before cluster version 7, the default limits apply to all dead letters, and none is marked as expendable. The
// timers from that time stay, since a dueDead timer looks up the limits when it fires.

// dueClassify continues to find the expendable ones among those dead letters. Its key is where it starts in DeadOrder.
const dueClassify byte = 0x6a

// noByteLimit is a limit that no disk reaches.
const noByteLimit = 1 << 50

func onKeptDeadLetters(tx *state.Tx) {
	hasDeadLetters := false
	for _, number := range ListNonEmptyGroups(tx) {
		count := StoredCount(tx, number)
		hasDeadLetters = hasDeadLetters || count.DeadListed > 0
		if g, exists := topology.Of(tx).GetGroupByNumber(number); exists {
			pinDeadLimits(tx, &g, &count)
		}
	}

	if hasDeadLetters {
		tx.Put(Due, DueKey(0, dueClassify, nil), nil)
	}
}

// pinDeadLimits makes the default limits a queue's own, if one of its groups is past half of its budget. That queue
// may rely on them, and would soon reject publishes. Its stamp stays, because its actor owns a private queue.
func pinDeadLimits(tx *state.Tx, g *topology.NamedGroup, count *Count) {
	queue, _ := topology.Of(tx).GetQueue(g.Queue)
	if isLossy(&queue, &g.Group) || shareOfBudget(count.budgeted(&queue)) < DeadBudgetWarning {
		return
	}

	queue.QueueOptions = withDefaultLimits(&queue)
	queue.DeadMaxBytes = cmp.Or(queue.DeadMaxBytes, noByteLimit)
	queue.PinnedDeadLimits = true
	tx.Put(topology.Queues, []byte(g.Queue), record.Encode(&queue))
}

// classifyDead adds a batch of the older dead letters to DeadExpendable, if they belong there.
func (r *dueRunner) classifyDead(from []byte) (err error) {
	rows := 0
	r.tx.Scan(DeadOrder, from, nil, func(key, row []byte) bool {
		if rows == MaxRowsPerCommand || (rows > 0 && r.tx.OverBudget()) {
			r.tx.Put(Due, DueKey(r.now, dueClassify, key), nil)
			return false
		}
		rows++

		err = r.classifyLetter(key, row)
		return err == nil
	})
	return err
}

// classifyLetter is classifyDead for one row of DeadOrder.
func (r *dueRunner) classifyLetter(key, row []byte) error {
	group := stored.ReadGroup(key)
	if !topology.GroupExists(r.tx, group) {
		return nil
	}

	_, id := splitDeadOrderKey(key)
	letter, _, err := statetable.Read[DeadLetter](r.tx, Dead, deadKey(group, id))
	r.tx.Spend(len(letter.Message))
	if isOlder := letter.Revision == 0; err != nil || !isOlder || !letter.seemsExpendable() {
		return err
	}

	size, _ := binary.Uvarint(row)
	r.tx.Put(DeadExpendable, deadOrderKey(group, letter.Time, id), binary.AppendUvarint(nil, size))
	count := r.counts.get(r.tx, group)
	count.Expendable++
	count.ExpendableBytes += size

	letter.Expendable = true
	queue := topology.QueueOf(r.tx, group)
	expires := deadRulesOf(r.tx, &queue, group).expires(r.tx, &letter, r.now)
	count.scheduleDead(r.tx, group, expires)
	return nil
}

// seemsExpendable tells Expendable from the reason, for a dead letter that is older than that field or comes from a
// backup. If its last delivery has the same reason, a consumer may have worded it, and the dead letter is kept.
func (d *DeadLetter) seemsExpendable() bool {
	reason, _, _ := strings.Cut(d.Reason, notForwarded)
	if n := len(d.History); n > 0 && d.History[n-1].Reason == reason {
		return false
	}
	return reason == reasonExpired || reason == reasonMaxLength
}

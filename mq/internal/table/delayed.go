package table

import (
	"slices"

	"nekoq/services/errs"
	"nekoq/services/state"
)

// DelayedFor indexes the delayed messages of each group in publish order. A full group can thus drop its
// oldest delayed message without changing the row of Delayed that it shares with other groups. An owner
// is the number of a group, or of the topic if no group waits for the message.

func delayedKey(owner uint64, id ID) []byte { return id.append(groupPrefix(owner)) }

func indexDelayed(tx *state.Tx, owner uint64, count *Count, id ID) {
	tx.Put(DelayedFor, delayedKey(owner, id), nil)
	count.DelayedListed++
}

func isDelayedFor(tx *state.Tx, owner uint64, id ID) bool {
	_, listed := tx.Get(DelayedFor, delayedKey(owner, id))
	return listed
}

func (d *DelayedMessage) subtractFrom(count *Count) {
	count.Delayed--
	count.Bytes -= uint64(len(d.Message))
	if d.Listed {
		count.DelayedListed--
	}
}

// release removes a due or cancelled message from DelayedFor and from its owners' counters. It returns
// the groups that were still waiting for it.
func (d *DelayedMessage) release(tx *state.Tx, changed *countCache, id ID) (groups []uint64) {
	owners := d.Groups
	if d.Listed {
		owners = append(slices.Clip(owners), d.Number)
	}

	for _, owner := range owners {
		if d.Listed {
			if !isDelayedFor(tx, owner, id) {
				continue
			}
			tx.DeleteFound(DelayedFor, delayedKey(owner, id))
		}
		if !ownerExists(tx, owner) {
			continue
		}

		d.subtractFrom(changed.get(tx, owner))
		if owner != d.Number {
			groups = append(groups, owner)
		}
	}
	return groups
}

// dropDelayed drops a delayed message from one group. If no other group waits for it, the message is
// deleted, unless its topic retains messages for replay and is within the limits for unrouted messages.
func dropDelayed(tx *state.Tx, group uint64, count *Count, id ID) error {
	d, present, err := readRow[DelayedMessage](tx, Delayed, id.append(nil))
	if err != nil {
		return err
	}
	if !present {
		return errs.Damaged("a delayed message", "%d-%d is indexed but missing", id.Revision, id.Place)
	}

	tx.DeleteFound(DelayedFor, delayedKey(group, id))
	d.subtractFrom(count)
	count.Dropped++
	for _, other := range slices.Backward(d.Groups) { // groups evict in order, so the last is most likely to still have it
		if isDelayedFor(tx, other, id) {
			return nil
		}
	}

	size := uint64(len(d.Message))
	topic, _ := topology(tx).topicByNumber(d.Number)
	if unrouted := storedCount(tx, d.Number); topic.Keeps() && unrouted.fitsUnrouted(size) {
		indexDelayed(tx, d.Number, &unrouted, id)
		unrouted.Delayed++
		unrouted.Bytes += size
		unrouted.write(tx, d.Number)
		return nil
	}

	tx.DeleteFound(Delayed, id.append(nil))
	tx.Delete(Due, dueKey(d.At, dueDelivery, id.append(nil)))
	tx.Spend(len(d.Message))
	return nil
}

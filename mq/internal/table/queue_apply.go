package table

import (
	"encoding/binary"
	"reflect"

	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

func applySetQueue(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[SetQueue](cmd.Payload)
	if err != nil {
		return nil, err
	}
	return setQueue(tx, cmd, &p)
}

func applySetQueueV2(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[SetQueueV2](cmd.Payload)
	if err != nil {
		return nil, err
	}
	return setQueue(tx, cmd, &p.SetQueue)
}

func setQueue(tx *state.Tx, cmd *command.Command, p *SetQueue) ([]byte, error) {
	queue, exists, err := readRow[Queue](tx, Queues, []byte(p.Name))
	if err != nil {
		return nil, err
	}
	if exists {
		if err := checkChange("queue", p.Name, queue.Revision, reflect.DeepEqual(queue.QueueSpec, p.Spec), p.Change, p.IfRevision); err != nil {
			return nil, err
		}
		if reflect.DeepEqual(queue.QueueSpec, p.Spec) {
			return record.Encode(&queue), nil
		}
	} else if p.IfRevision != nil && *p.IfRevision != 0 {
		return nil, notFound("queue", p.Name)
	}

	queue.QueueSpec = p.Spec
	queue.stamp(tx, cmd)
	row := record.Encode(&queue)
	tx.Put(Queues, []byte(p.Name), row)
	if !exists {
		putGroup(tx, cmd, p.Name, DefaultGroup)
	}
	recheckDead(tx, p.Name)
	emitTopology(tx, "queue", p.Name, state.SetAction(exists), p.Name)
	return row, nil
}

func applySetGroup(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[SetGroup](cmd.Payload)
	if err != nil {
		return nil, err
	}
	if _, err := readExisting[Queue](tx, Queues, []byte(p.Queue), "queue", p.Queue); err != nil {
		return nil, err
	}
	group, exists, err := readRow[Group](tx, Groups, GroupKey(p.Queue, p.Name))
	if err != nil {
		return nil, err
	}
	if exists && (p.Paused == nil || *p.Paused == group.Paused) {
		return record.Encode(&group), nil
	}
	if exists {
		group.Paused = *p.Paused
		group.stamp(tx, cmd)
		row := record.Encode(&group)
		tx.Put(Groups, GroupKey(p.Queue, p.Name), row)
		emitGroup(tx, "group", p.Queue, p.Name, pauseAction(group.Paused))
		emitReady(tx, group.Number)
		return row, nil
	}

	// The default group serves consumers that name no group. If it is unused, a named group replaces it,
	// because it would otherwise collect messages that are never consumed.
	if defaultGroup, unused := unusedDefaultGroup(tx, p.Queue); unused {
		dropGroup(tx, p.Queue, DefaultGroup, defaultGroup)
	}
	group = putGroup(tx, cmd, p.Queue, p.Name)
	if p.Paused != nil && *p.Paused {
		group.Paused = true
		tx.Put(Groups, GroupKey(p.Queue, p.Name), record.Encode(&group))
	}
	return record.Encode(&group), nil
}

// unusedDefaultGroup returns the number of a queue's default group, and reports whether that group exists
// and is unused, so that a new named group may replace it.
func unusedDefaultGroup(tx *state.Tx, queue string) (number uint64, unused bool) {
	defaultGroup, present := topology(tx).GetGroup(queue, DefaultGroup)
	if q, _ := topology(tx).GetQueue(queue); q.AMQP != nil || ConsumerCount(tx, defaultGroup.Number) > 0 {
		return defaultGroup.Number, false // AMQP clients cannot name another group
	}

	count := storedCount(tx, defaultGroup.Number)
	return defaultGroup.Number, present && defaultGroup.Consumer == nil && count.Taken == 0 && count.Messages == 0 && count.Delayed == 0
}

// dropGroup deletes a group that has no AMQP consumers left. The leader's loop deletes its messages later,
// because there may be millions.
func dropGroup(tx *state.Tx, queue, name string, number uint64) {
	tx.Delete(Groups, GroupKey(queue, name))
	tx.Delete(Webhooks, GroupKey(queue, name))
	dropRotation(tx, number)
	scheduleTrim(tx, number)
	if _, isConsumer := tx.Get(Positions, groupPrefix(number)); isConsumer {
		tx.DeleteFound(Positions, groupPrefix(number))
	}
	emitReady(tx, number) // wake waiting consumers, so that they notice the deletion
	emitGroup(tx, "group", queue, name, state.Deleted)
}

func pauseAction(paused bool) string {
	if paused {
		return "pause"
	}
	return "resume"
}

// AMQP clients may declare a queue for each request, which would use up the 4 bytes of a number within
// weeks. The groups of their queues therefore cycle through a range of their own, as process IDs do. An old
// receipt cannot match a message of a later group, because its token is a store revision.
const (
	firstCyclicNumber = 3 << 30
	cyclicNumbers     = 1<<30 - 1 // the last number belongs to the default exchange

	// minReuseDistance is the least number of steps between a deletion and the reuse of its number. Timers,
	// forwarded dead letters and requests in flight may briefly refer to a deleted group.
	minReuseDistance = 1 << 20
)

const cycleKey = "cycle" // in Numbers: the offset of the next cyclic number

func cycleOffset(tx *state.Tx) uint64 {
	if row, ok := tx.Get(Numbers, []byte(cycleKey)); ok {
		return binary.BigEndian.Uint64(row)
	}
	return 0
}

// nextCyclicNumber allocates the number of a declared queue's default group.
func nextCyclicNumber(tx *state.Tx) uint64 {
	offset := cycleOffset(tx)
	for numberInUse(tx, firstCyclicNumber+offset) {
		offset = (offset + 1) % cyclicNumbers
	}
	tx.Put(Numbers, []byte(cycleKey), binary.BigEndian.AppendUint64(nil, (offset+1)%cyclicNumbers))
	return firstCyclicNumber + offset
}

func numberInUse(tx *state.Tx, number uint64) bool {
	_, leaving := tx.Get(Leaving, groupPrefix(number))
	_, retired := tx.Get(RetiredNumbers, groupPrefix(number))
	return leaving || retired || groupExists(tx, number)
}

// retireNumber prevents the reuse of a deleted group's number in the rare cases where it would be unsafe.
func retireNumber(tx *state.Tx, number uint64, count *Count) {
	distance := (number - firstCyclicNumber + cyclicNumbers - cycleOffset(tx)) % cyclicNumbers
	if count.Delayed+count.Prepared > 0 || distance < minReuseDistance {
		tx.Put(RetiredNumbers, groupPrefix(number), nil)
	}
}

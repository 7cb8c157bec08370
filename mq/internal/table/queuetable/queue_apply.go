package queuetable

import (
	"encoding/binary"
	"reflect"
	"slices"

	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

func applySetQueue(tx *state.Tx, cmd *command.Command, p topology.SetQueue) ([]byte, error) {
	return applySetQueueV2(tx, cmd, topology.SetQueueV2{SetQueue: p})
}

func applySetQueueV2(tx *state.Tx, cmd *command.Command, p topology.SetQueueV2) ([]byte, error) {
	queue, exists, err := statetable.Read[topology.Queue](tx, topology.Queues, []byte(p.Name))
	if err != nil {
		return nil, err
	}

	// Programs create their queues at every start, which must still work after an operator has slowed one down.
	if !p.Change && p.Limits.IsZero() {
		p.Limits = queue.Limits
	}
	changesLimits := queue.Limits != p.Limits

	switch {
	case !p.Change && p.DedupeWindow == 0:
		p.DedupeWindow = queue.DedupeWindow
	case p.DedupeWindow == topology.DefaultDedupeWindow: // the same definition as one without a window
		p.DedupeWindow = 0
	}

	// Nor do programs know the limits that the upgrade has given their queue.
	if !p.Change {
		p.Spec.QueueOptions = queue.WithPinnedDeadLimits(p.Spec.QueueOptions)
	}

	if exists {
		isEqual := reflect.DeepEqual(queue.QueueSpec, p.Spec) && !changesLimits && queue.DedupeWindow == p.DedupeWindow
		if err := topology.CheckChange("queue", p.Name, queue.Revision, isEqual, p.Change, p.IfRevision); err != nil {
			return nil, err
		}
		if isEqual {
			return record.Encode(&queue), nil
		}
	} else if p.IfRevision != nil && *p.IfRevision != 0 {
		return nil, topology.NotFound("queue", p.Name)
	} else if err := topology.CheckNewQueue(tx, p.Name); err != nil {
		return nil, err
	}
	if err := topology.CheckNewLimits(tx, p.Name, p.Limits); err != nil {
		return nil, err
	}

	queue.PinnedDeadLimits = queue.PinnedDeadLimits && queue.QueueOptions == p.Spec.QueueOptions
	queue.QueueSpec = p.Spec
	queue.Limits = p.Limits
	queue.DedupeWindow = p.DedupeWindow
	queue.Touch(tx, cmd)
	row := record.Encode(&queue)
	tx.Put(topology.Queues, []byte(p.Name), row)
	if !exists {
		topology.PutGroup(tx, cmd, p.Name, topology.DefaultGroup)
	}
	recheckDead(tx, p.Name)
	if changesLimits {
		topology.EmitLimits(tx, p.Name, state.SetAction(exists), p.Limits)
		wakeGroups(tx, p.Name)
	} else {
		topology.Emit(tx, "queue", p.Name, state.SetAction(exists), p.Name)
	}
	return row, nil
}

func applySetGroup(tx *state.Tx, cmd *command.Command, p topology.SetGroup) ([]byte, error) {
	if _, err := topology.ReadExisting[topology.Queue](tx, topology.Queues, []byte(p.Queue), "queue", p.Queue); err != nil {
		return nil, err
	}
	group, exists, err := statetable.Read[topology.Group](tx, topology.Groups, topology.GroupKey(p.Queue, p.Name))
	if err != nil {
		return nil, err
	}
	if exists && (p.Paused == nil || *p.Paused == group.Paused) {
		return record.Encode(&group), nil
	}
	if exists {
		group.Paused = *p.Paused
		group.Touch(tx, cmd)
		row := record.Encode(&group)
		tx.Put(topology.Groups, topology.GroupKey(p.Queue, p.Name), row)
		topology.EmitGroup(tx, "group", p.Queue, p.Name, pauseAction(group.Paused))
		EmitReady(tx, group.Number)
		return row, nil
	}

	// The default group serves consumers that name no group. If it is unused, a named group replaces it,
	// because it would otherwise collect messages that are never consumed.
	isSpared := slices.Contains(p.Spared, topology.DefaultGroup)
	if defaultGroup, unused := UnusedDefaultGroup(tx, p.Queue); unused && !isSpared {
		DropGroup(tx, p.Queue, topology.DefaultGroup, defaultGroup)
	}
	group = topology.PutGroup(tx, cmd, p.Queue, p.Name)
	if p.Paused != nil && *p.Paused {
		group.Paused = true
		tx.Put(topology.Groups, topology.GroupKey(p.Queue, p.Name), record.Encode(&group))
	}
	return record.Encode(&group), nil
}

// UnusedDefaultGroup returns the number of a queue's default group, and reports whether that group exists
// and is unused, so that a new named group may replace it.
func UnusedDefaultGroup(tx *state.Tx, queue string) (number uint64, unused bool) {
	defaultGroup, present := topology.Of(tx).GetGroup(queue, topology.DefaultGroup)
	if q, _ := topology.Of(tx).GetQueue(queue); q.AMQP != nil || ConsumerCount(tx, defaultGroup.Number) > 0 {
		return defaultGroup.Number, false // AMQP clients cannot name another group
	}

	count := StoredCount(tx, defaultGroup.Number)
	return defaultGroup.Number, present && defaultGroup.Consumer == nil && count.Taken == 0 && count.Messages == 0 && count.Delayed == 0
}

// DropGroup deletes a group that has no AMQP consumers left. The leader's loop deletes its messages later,
// because there may be millions.
func DropGroup(tx *state.Tx, queue, name string, number uint64) {
	ReleaseBytes(tx, number)
	tx.Delete(topology.Groups, topology.GroupKey(queue, name))
	tx.Delete(topology.Webhooks, topology.GroupKey(queue, name))
	tx.Delete(Rotations, stored.GroupPrefix(number))
	tx.Delete(Paces, stored.GroupPrefix(number))
	tx.Delete(Suspensions, stored.GroupPrefix(number))
	forgetRestores(tx, number, "")
	scheduleTrim(tx, number)
	tx.Delete(Positions, stored.GroupPrefix(number))
	EmitReady(tx, number) // wake waiting consumers, so that they notice the deletion
	topology.EmitGroup(tx, "group", queue, name, state.Deleted)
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
	CyclicNumbers     = 1<<30 - 1 // the last number belongs to the default exchange

	// minReuseDistance is the least number of steps between a deletion and the reuse of its number. Timers,
	// forwarded dead letters and requests in flight may briefly refer to a deleted group.
	minReuseDistance = 1 << 20
)

const CycleKey = "cycle" // in Numbers: the offset of the next cyclic number

func cycleOffset(tx *state.Tx) uint64 {
	if row, ok := tx.Get(topology.Numbers, []byte(CycleKey)); ok {
		return binary.BigEndian.Uint64(row)
	}
	return 0
}

// NextCyclicNumber allocates the number of a declared queue's default group.
func NextCyclicNumber(tx *state.Tx) uint64 {
	offset := cycleOffset(tx)
	for numberInUse(tx, firstCyclicNumber+offset) {
		offset = (offset + 1) % CyclicNumbers
	}
	tx.Put(topology.Numbers, []byte(CycleKey), binary.BigEndian.AppendUint64(nil, (offset+1)%CyclicNumbers))
	return firstCyclicNumber + offset
}

func numberInUse(tx *state.Tx, number uint64) bool {
	_, leaving := tx.Get(topology.Leaving, stored.GroupPrefix(number))
	_, retired := tx.Get(RetiredNumbers, stored.GroupPrefix(number))
	return leaving || retired || topology.GroupExists(tx, number)
}

// retireNumber prevents the reuse of a deleted group's number in the rare cases where it would be unsafe.
func retireNumber(tx *state.Tx, number uint64, count *Count) {
	distance := (number - firstCyclicNumber + CyclicNumbers - cycleOffset(tx)) % CyclicNumbers
	if count.Delayed+count.Prepared > 0 || distance < minReuseDistance {
		tx.Put(RetiredNumbers, stored.GroupPrefix(number), nil)
	}
}

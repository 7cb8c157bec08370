package table

import (
	"reflect"

	"nekoq/services/command"
	"nekoq/services/errs"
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

func applyDeleteQueue(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Named](cmd.Payload)
	if err != nil {
		return nil, err
	}
	queue, err := readExisting[Queue](tx, Queues, []byte(p.Name), "queue", p.Name)
	if err != nil {
		return nil, err
	}
	if err := checkChange("queue", p.Name, queue.Revision, true /* equal */, false /* change */, p.IfRevision); err != nil {
		return nil, err
	}

	deleteQueue(tx, p.Name)
	return record.Encode(&queue), nil
}

// deleteQueue deletes an existing queue with its groups, consumers and bindings.
func deleteQueue(tx *state.Tx, name string) {
	for _, group := range topology(tx).GroupsOf(name) {
		dropConsumers(tx, group.Number)
		dropGroup(tx, name, group.Name, group.Number)
	}
	unbindQueue(tx, name)
	if queue, _ := topology(tx).GetQueue(name); queue.exclusive() {
		tx.DeleteFound(Owned, queueKey(queue.AMQP.Owner, name))
	}

	emitTopology(tx, "queue", name, state.Deleted, name)
	tx.Delete(Queues, []byte(name))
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

func applyDeleteGroup(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Named](cmd.Payload)
	if err != nil {
		return nil, err
	}
	group, err := readExisting[Group](tx, Groups, GroupKey(p.Name, p.Group), "group", p.Name+"/"+p.Group)
	if err != nil {
		return nil, err
	}
	if queue, _ := topology(tx).GetQueue(p.Name); queue.AMQP != nil && p.Group == DefaultGroup {
		return nil, errs.New(errs.Conflict, "queue %q was declared over AMQP and needs its default group; purge or delete the queue instead", p.Name)
	}

	dropConsumers(tx, group.Number)
	dropGroup(tx, p.Name, p.Group, group.Number)
	if len(topology(tx).GroupsOf(p.Name)) == 0 {
		putGroup(tx, cmd, p.Name, DefaultGroup)
	}
	return record.Encode(&group), nil
}

func putGroup(tx *state.Tx, cmd *command.Command, queue, name string) Group {
	return putNumberedGroup(tx, cmd, queue, name, nextNumber(tx))
}

func putNumberedGroup(tx *state.Tx, cmd *command.Command, queue, name string, number uint64) Group {
	group := Group{Number: number}
	group.stamp(tx, cmd)
	tx.Put(Groups, GroupKey(queue, name), record.Encode(&group))
	emitGroup(tx, "group", queue, name, state.Created)
	return group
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

package table

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

func applySetTopic(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[SetTopic](cmd.Payload)
	if err != nil {
		return nil, err
	}
	topic, exists, err := readRow[Topic](tx, Topics, []byte(p.Name))
	if err != nil {
		return nil, err
	}
	if exists {
		if err := checkChange("topic", p.Name, topic.Revision, reflect.DeepEqual(topic.TopicSpec, p.Spec), p.Change, p.IfRevision); err != nil {
			return nil, err
		}
		if reflect.DeepEqual(topic.TopicSpec, p.Spec) {
			return record.Encode(&topic), nil
		}
		if topic.Log != p.Spec.Log {
			return nil, errs.New(errs.FailedPrecond, "kind: topic %q cannot be changed to or from an event log; create another topic", p.Name).
				With(errs.Detail{Field: "kind", Value: p.Name})
		}
	} else if p.IfRevision != nil && *p.IfRevision != 0 {
		return nil, notFound("topic", p.Name)
	}
	if err := checkAlternates(tx, p.Name, p.Spec.Alternate); err != nil {
		return nil, err
	}
	if err := checkAgainstStreams(tx, &p, &topic); err != nil {
		return nil, err
	}

	topic.TopicSpec = p.Spec
	if !exists {
		topic.Number = nextNumber(tx)
	}
	topic.stamp(tx, cmd)
	row := record.Encode(&topic)
	tx.Put(Topics, []byte(p.Name), row)
	emitTopology(tx, "topic", p.Name, state.SetAction(exists), topology(tx).queuesBoundTo(p.Name)...)
	if topic.Stream != nil {
		openStream(tx, &topic).enforceLimits(uint64(cmd.Time) / 1e6)
	}
	return row, nil
}

// checkChange rejects a change to an existing object if ifRevision does not match, or if the definition
// is not equal and change is not set.
func checkChange(kind, name string, revision uint64, equal, change bool, ifRevision *uint64) error {
	if ifRevision != nil && *ifRevision != revision {
		return errs.New(errs.RevisionMismatch, "if_revision: %s %q is at revision %d, not %d", kind, name, revision, *ifRevision).
			With(errs.Detail{Field: "if_revision", Value: fmt.Sprint(*ifRevision), Limit: fmt.Sprint(revision)})
	}
	if !equal && !change {
		return errs.New(errs.AlreadyExists,
			"%s %q already exists with a different definition; update it instead (over REST, pass its revision, %d, as if_revision)",
			kind, name, revision).
			With(errs.Detail{Field: "name", Value: name})
	}
	return nil
}

// checkAlternates rejects a chain of alternate topics that has a missing topic or leads back to name.
func checkAlternates(r state.Reader, name, alternate string) error {
	for next := alternate; next != ""; {
		if next == name {
			return errs.New(errs.Conflict, "alternate: the alternate topics of %q form a cycle", name).
				With(errs.Detail{Field: "alternate", Value: alternate})
		}
		topic, exists, err := readRow[Topic](r, Topics, []byte(next))
		if err != nil {
			return err
		}
		if !exists {
			return errs.New(errs.NotFound, "alternate: topic %q not found; create it first", next).With(errs.Detail{Field: "alternate", Value: next})
		}
		next = topic.Alternate
	}
	return nil
}

func applyDeleteTopic(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Named](cmd.Payload)
	if err != nil {
		return nil, err
	}
	topic, err := readExisting[Topic](tx, Topics, []byte(p.Name), "topic", p.Name)
	if err != nil {
		return nil, err
	}
	if err := topology(tx).CheckDeletion(&p, &topic); err != nil {
		return nil, err
	}

	queues := topology(tx).queuesBoundTo(p.Name)
	deleteRange(tx, Bindings, []byte(p.Name+"\x00"), []byte(p.Name+"\x01"))
	tx.Delete(Topics, []byte(p.Name))
	tx.Delete(Unrouted, topicKey(topic.Number))
	tx.Delete(StreamStates, topicKey(topic.Number))
	tx.Put(Leaving, topicKey(topic.Number), nil) // the leader's loop deletes its retained messages
	emitTopology(tx, "topic", p.Name, state.Deleted, queues...)
	return record.Encode(&topic), nil
}

// CheckDeletion returns the reason why an existing topic cannot be deleted, or nil.
func (t *Topology) CheckDeletion(p *Named, topic *Topic) error {
	if err := checkChange("topic", p.Name, topic.Revision, true /* equal */, false /* change */, p.IfRevision); err != nil {
		return err
	}
	if referrer := t.topicWithAlternate(p.Name); referrer != "" {
		return errs.New(errs.Conflict, "topic %q is the alternate of %q; change that topic first", p.Name, referrer).
			With(errs.Detail{Field: "name", Value: p.Name})
	}
	return nil
}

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

	for _, group := range topology(tx).groupsOf(p.Name) {
		dropGroup(tx, p.Name, group.Name, group.Number)
	}
	for _, b := range slices.Collect(topology(tx).BindingsOfQueue(p.Name)) {
		tx.DeleteFound(Bindings, b.key())
	}
	tx.Delete(Queues, []byte(p.Name))
	emitTopology(tx, "queue", p.Name, state.Deleted, p.Name)
	return record.Encode(&queue), nil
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
		emitTopology(tx, "group", p.Queue+"/"+p.Name, pauseAction(group.Paused), p.Queue)
		emitReady(tx, group.Number)
		return row, nil
	}

	// The default group serves consumers that name no group. If it is unused, a named group replaces it,
	// because it would otherwise collect messages that are never consumed.
	if defaultGroup, unused := topology(tx).unusedDefaultGroup(tx, p.Queue); unused {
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

	dropGroup(tx, p.Name, p.Group, group.Number)
	if len(topology(tx).groupsOf(p.Name)) == 0 {
		putGroup(tx, cmd, p.Name, DefaultGroup)
	}
	return record.Encode(&group), nil
}

func putGroup(tx *state.Tx, cmd *command.Command, queue, name string) Group {
	group := Group{Number: nextNumber(tx)}
	group.stamp(tx, cmd)
	tx.Put(Groups, GroupKey(queue, name), record.Encode(&group))
	emitTopology(tx, "group", queue+"/"+name, state.Created, queue)
	return group
}

// dropGroup deletes a group. The leader's loop deletes its messages later, because there may be millions.
func dropGroup(tx *state.Tx, queue, name string, number uint64) {
	tx.Delete(Groups, GroupKey(queue, name))
	tx.Delete(Webhooks, GroupKey(queue, name))
	tx.Put(Leaving, groupPrefix(number), nil)
	if _, isConsumer := tx.Get(Positions, groupPrefix(number)); isConsumer {
		tx.DeleteFound(Positions, groupPrefix(number))
	}
	emitReady(tx, number) // wake waiting consumers, so that they notice the deletion
	emitTopology(tx, "group", queue+"/"+name, state.Deleted, queue)
}

func applyBind(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	b, err := record.Decode[Binding](cmd.Payload)
	if err != nil {
		return nil, err
	}
	topic, err := readExisting[Topic](tx, Topics, []byte(b.Topic), "topic", b.Topic)
	if err != nil {
		return nil, err
	}
	if _, err := readExisting[Queue](tx, Queues, []byte(b.Queue), "queue", b.Queue); err != nil {
		return nil, err
	}
	if topic.Log {
		return nil, errs.New(errs.Conflict, "topic %q is an event log, which consumers read by position; queues cannot be bound to it", b.Topic).
			With(errs.Detail{Field: "topic", Value: b.Topic})
	}
	if row, bound := tx.Get(Bindings, b.key()); bound {
		return row, nil
	}

	b.stamp(tx, cmd)
	row := record.Encode(&b)
	tx.Put(Bindings, b.key(), row)
	clearConsumerFilters(tx, cmd, &b)
	emitTopology(tx, "binding", b.Topic+" → "+b.Queue, state.Created, b.Queue)
	return row, nil
}

func applyUnbind(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	b, err := record.Decode[Binding](cmd.Payload)
	if err != nil {
		return nil, err
	}
	row, bound := tx.Get(Bindings, b.key())
	if !bound {
		return nil, errs.New(errs.NotFound,
			"queue %q is not bound to topic %q with key %q; GET /v1/mq/bindings lists the bindings", b.Queue, b.Topic, b.Pattern).
			With(errs.Detail{Field: "key", Value: b.Pattern})
	}

	tx.Delete(Bindings, b.key())
	clearConsumerFilters(tx, cmd, &b)
	emitTopology(tx, "binding", b.Topic+" → "+b.Queue, state.Deleted, b.Queue)
	return row, nil
}

// stamp records cmd as the last change.
func (s *Stamp) stamp(tx *state.Tx, cmd *command.Command) {
	s.Revision, s.Updated, s.Actor = tx.Next(), time.Unix(0, tx.Time()).UTC(), cmd.Actor
	if s.Created == 0 {
		s.Created = s.Revision
	}
}

// emitTopology reports a topology change to watchers and to the audit log.
func emitTopology(tx *state.Tx, kind, name, action string, queues ...string) {
	tx.Emit(TopicTopology, []byte(name), TopologyEvent{Kind: kind, Name: name, Deleted: action == state.Deleted, Queues: queues})

	n := state.Note{Kind: "queue", Name: []byte(name), Action: action, Detail: kind}
	switch {
	case kind == "topic" || kind == "binding":
		n.Kind = "topic"
	case kind == "group" && strings.HasSuffix(name, "/"):
		return // the default group is implicit, so it is not audited
	}
	if n.Kind == n.Detail {
		n.Detail = ""
	}
	tx.Note(n)
}

func pauseAction(paused bool) string {
	if paused {
		return "pause"
	}
	return "resume"
}

// auditBulkAction records an action on count messages of a group in the audit log.
func auditBulkAction(tx *state.Tx, queue, group, action string, count uint64) {
	if count > 0 {
		tx.Note(state.Note{
			Kind:   "queue",
			Name:   []byte(strings.TrimSuffix(queue+"/"+group, "/")),
			Action: action,
			Detail: fmt.Sprintf("%d messages", count),
		})
	}
}

// nextNumber allocates the number of a new group or topic. Numbers are never reused, because rows of a
// deleted group or topic may still exist.
func nextNumber(tx *state.Tx) uint64 {
	key := []byte("next")
	number := uint64(1)
	if row, ok := tx.Get(Numbers, key); ok {
		number = binary.BigEndian.Uint64(row)
	}
	tx.Put(Numbers, key, binary.BigEndian.AppendUint64(nil, number+1))
	return number
}

// readRow reads a row that may be missing.
func readRow[T any, P record.Pointer[T]](r state.Reader, t state.TableID, key []byte) (row T, exists bool, err error) {
	stored, exists := r.Get(t, key)
	if !exists {
		return row, false, nil
	}
	row, err = record.Decode[T, P](stored)
	return row, true, err
}

// readExisting reads a row, and returns a NotFound error if it is missing.
func readExisting[T any, P record.Pointer[T]](r state.Reader, t state.TableID, key []byte, kind, name string) (T, error) {
	row, exists, err := readRow[T, P](r, t, key)
	if err == nil && !exists {
		err = notFound(kind, name)
	}
	return row, err
}

func notFound(kind, name string) error {
	return errs.New(errs.NotFound, "%s %q not found", kind, name).With(errs.Detail{Field: kind, Value: name})
}

func deleteRange(tx *state.Tx, t state.TableID, start, end []byte) {
	var keys [][]byte
	tx.Scan(t, start, end, func(k, _ []byte) bool {
		keys = append(keys, k)
		return true
	})
	for _, key := range keys {
		tx.DeleteFound(t, key)
	}
}

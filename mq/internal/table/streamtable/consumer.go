package streamtable

import (
	"reflect"
	"slices"
	"strings"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// SetConsumer is the payload of KindSetConsumer, which writes the queue, the group and the bindings
// of a consumer at once. The result is the Group.
type SetConsumer struct {
	Consumer   topology.Consumer
	Queue      string
	Spec       topology.QueueSpec
	StartTime  uint64 // Unix milliseconds: a new consumer gets no older messages
	IfRevision uint64 // the higher of the queue's and the group's revision; 0 if neither exists
}

// Fields defines the stored encoding.
func (s *SetConsumer) Fields(c *record.Codec) {
	s.Consumer.Fields(c)
	c.String(&s.Queue)
	s.Spec.Fields(c)
	s.Spec.QueueOptions.Fields(c)
	c.Uint(&s.StartTime)
	c.Uint(&s.IfRevision)
}

func applySetConsumer(tx *state.Tx, cmd *command.Command, p SetConsumer) ([]byte, error) {
	topo := topology.Of(tx)
	k := &p.Consumer
	_, groupName, _ := strings.Cut(k.Name, ":")
	queue, queueExists := topo.GetQueue(p.Queue)
	group, groupExists := topo.GetGroup(p.Queue, groupName)
	prev, exists := topo.FindConsumer(k.Stream, k.Name)

	topic, _ := topo.GetTopic(k.Stream)
	if topic.Number != k.Topic || topo.QueueFor(k.Stream, k.Name) != p.Queue || max(queue.Revision, group.Revision) != p.IfRevision {
		return nil, errs.New(errs.RevisionMismatch, "consumer %q or its stream was changed concurrently; try again", k.Name)
	}
	if err := checkConsumer(topo, &topic, &p, exists); err != nil {
		return nil, err
	}
	patterns, err := patternsFor(tx, &p, groupName, exists)
	if err != nil {
		return nil, err
	}
	refill := exists && len(k.Filters) > 0 && !slices.Equal(topo.FiltersOf(k.Stream, &prev), k.Filters)

	if !queueExists || !reflect.DeepEqual(queue.QueueSpec, p.Spec) {
		queue.QueueSpec = p.Spec
		queue.Touch(tx, cmd)
		tx.Put(topology.Queues, []byte(p.Queue), record.Encode(&queue))
	}
	topology.Emit(tx, "queue", p.Queue, state.SetAction(queueExists), p.Queue)

	if !groupExists {
		if defaultGroup, unused := queuetable.UnusedDefaultGroup(tx, p.Queue); unused {
			queuetable.DropGroup(tx, p.Queue, topology.DefaultGroup, defaultGroup)
		}
		group = topology.PutGroup(tx, cmd, p.Queue, groupName)
	}
	group.Touch(tx, cmd)
	k.Created = group.Updated
	if exists && group.Consumer != nil {
		k.Created = group.Consumer.Created
	}
	group.Consumer = k
	tx.Put(topology.Groups, topology.GroupKey(p.Queue, groupName), record.Encode(&group))

	setBindings(tx, cmd, k.Stream, p.Queue, patterns)
	initPosition(tx, &p, group.Number, exists, refill)
	queuetable.EmitReady(tx, group.Number)
	return record.Encode(&group), nil
}

// checkConsumer enforces the stream's consumer limit, and rejects overlapping filters on a work-queue stream.
func checkConsumer(t *topology.Topology, topic *topology.Topic, p *SetConsumer, exists bool) error {
	s := topic.Stream
	k := &p.Consumer
	if s == nil || (s.MaxConsumers == 0 && s.Retention != topology.RetainWorkQueue) {
		return nil
	}
	others := slices.DeleteFunc(t.GroupsBoundTo(s.Name), func(g topology.NamedGroup) bool { return g.ConsumerName(s.Name) == k.Name })
	if !exists && s.MaxConsumers > 0 && uint64(len(others)) >= s.MaxConsumers {
		return s.LimitError(errs.QuotaExceeded, "maximum consumers limit reached", "max_consumers", s.MaxConsumers)
	}
	if s.Retention != topology.RetainWorkQueue {
		return nil
	}

	for _, g := range others {
		overlaps := func(filter string) bool { return topology.OverlapsAny(k.Filters, filter) }
		if (!exists && len(k.Filters) == 0) || slices.ContainsFunc(t.FiltersOf(s.Name, &g), overlaps) {
			return errs.New(errs.Conflict, "filter_subject: on a workqueue stream each subject has one consumer, and this one overlaps with %q",
				g.ConsumerName(s.Name)).
				With(errs.Detail{Field: "filter_subject", Value: g.ConsumerName(s.Name)})
		}
	}
	return nil
}

// patternsFor returns the sorted binding patterns that a consumer's queue needs to cover the filters of
// all its groups.
func patternsFor(tx *state.Tx, p *SetConsumer, group string, exists bool) ([]string, error) {
	t := topology.Of(tx)
	k := &p.Consumer
	var current, wanted []string
	for _, b := range t.BindingsOf(k.Stream, p.Queue) {
		current = append(current, b.Pattern)
	}
	current = slices.Compact(current)
	if len(k.Filters) == 0 {
		return current, nil
	}

	filters := slices.Clone(k.Filters)
	unfiltered := ""
	_, replacesOwn := queuetable.UnusedDefaultGroup(tx, p.Queue)
	for _, g := range t.GroupsOf(p.Queue) {
		switch {
		case g.Name == group || (g.Name == topology.DefaultGroup && replacesOwn):
		case g.Consumer != nil && g.Consumer.Stream == k.Stream && len(g.Consumer.Filters) > 0:
			filters = append(filters, g.Consumer.Filters...)
		default:
			unfiltered = g.ConsumerName(k.Stream)
		}
	}
	for _, filter := range filters {
		wanted = append(wanted, topology.PatternOf(k.Stream, filter))
	}
	slices.Sort(wanted)
	wanted = slices.Compact(wanted)

	// A group without filters receives whatever the bindings match, so a new group must not change the bindings.
	if exists || unfiltered == "" || len(current) == 0 {
		return wanted, nil
	}
	isNew := func(pattern string) bool { return !slices.Contains(current, pattern) }
	if current[0] != "" && slices.ContainsFunc(wanted, isNew) {
		return nil, errs.New(errs.InvalidArgument,
			"filter_subject: %q shares the bindings of the queue %q with %q, and they do not cover this filter; use a consumer name without a colon",
			k.Name, p.Queue, unfiltered)
	}
	return current, nil
}

// setBindings adds and deletes bindings until the queue is bound to the topic with exactly the given patterns.
func setBindings(tx *state.Tx, cmd *command.Command, topic, queue string, patterns []string) {
	current := topology.Of(tx).BindingsOf(topic, queue)
	for _, b := range current {
		if !slices.Contains(patterns, b.Pattern) {
			tx.DeleteFound(topology.Bindings, b.RowKey())
			topology.Emit(tx, "binding", topic+" → "+queue, state.Deleted, queue)
		}
	}

	for _, pattern := range patterns {
		if !slices.ContainsFunc(current, func(b topology.Binding) bool { return b.Pattern == pattern }) {
			b := topology.Binding{Topic: topic, Queue: queue, Pattern: pattern}
			b.Touch(tx, cmd)
			tx.Put(topology.Bindings, b.RowKey(), record.Encode(&b))
			topology.Emit(tx, "binding", topic+" → "+queue, state.Created, queue)
		}
	}
}

// initPosition stores the Position of a consumer that was just created or updated, and starts a backfill
// if the consumer is new or refill is set. An existing group that had no Position continues with the
// messages it already has.
func initPosition(tx *state.Tx, p *SetConsumer, group uint64, exists, refill bool) {
	key := stored.GroupPrefix(group)
	pos := queuetable.Position{Next: p.Consumer.Start, StartTime: p.StartTime}
	if _, hasPosition := tx.Get(queuetable.Positions, key); exists && hasPosition {
		pos = stored.MustRead[queuetable.Position](tx, queuetable.Positions, key)
	} else if exists {
		pos = queuetable.Position{Next: stored.ID{Revision: tx.Next()}}
	}

	if !exists || refill {
		pos.FillFrom, pos.FillUntil = pos.Next, tx.Next()
	}
	queuetable.SetPosition(tx, group, &pos)
}

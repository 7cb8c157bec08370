package streamtable

import (
	"reflect"
	"slices"
	"strings"

	"nekoq/internal/vhost"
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

// setConsumerOp is one KindSetConsumer, with the rows as they were before it.
type setConsumerOp struct {
	*SetConsumer
	tx  *state.Tx
	cmd *command.Command

	topic       topology.Topic
	queue       topology.Queue
	queueExists bool
	groupName   string
	group       topology.Group
	groupExists bool
	previous    topology.NamedGroup // the consumer, if isUpdate
	isUpdate    bool
}

func beginSetConsumer(tx *state.Tx, cmd *command.Command, p *SetConsumer) *setConsumerOp {
	op := &setConsumerOp{SetConsumer: p, tx: tx, cmd: cmd}
	_, op.groupName, _ = strings.Cut(p.Consumer.Name, ":") // without a colon, it is the default group

	topo := topology.Of(tx)
	op.topic, _ = topo.GetTopic(p.Consumer.Stream)
	op.queue, op.queueExists = topo.GetQueue(p.Queue)
	op.group, op.groupExists = topo.GetGroup(p.Queue, op.groupName)
	op.previous, op.isUpdate = topo.FindConsumer(p.Consumer.Stream, p.Consumer.Name)
	return op
}

func applySetConsumer(tx *state.Tx, cmd *command.Command, p SetConsumer) ([]byte, error) {
	op := beginSetConsumer(tx, cmd, &p)
	if err := op.checkUnchanged(); err != nil {
		return nil, err
	}
	if err := op.checkAgainstOthers(); err != nil {
		return nil, err
	}

	if !op.queueExists {
		if err := topology.Of(tx).CheckHostQueues(vhost.Of(p.Queue), 1); err != nil {
			return nil, err
		}
	}

	// These depend on the old groups and bindings.
	patterns, err := op.patterns()
	if err != nil {
		return nil, err
	}
	needsBackfill := !op.isUpdate || op.changesFilters()

	op.putQueue()
	group := op.putGroup()
	setBindings(tx, cmd, p.Consumer.Stream, p.Queue, patterns)

	position := op.position(group.Number)
	if needsBackfill {
		position.FillFrom = position.Next
		position.FillUntil = tx.Next()
	}
	queuetable.SetPosition(tx, group.Number, &position)
	queuetable.EmitReady(tx, group.Number)
	return record.Encode(&group), nil
}

// checkUnchanged rejects a command that was made from an older topology.
func (op *setConsumerOp) checkUnchanged() error {
	consumer := &op.Consumer
	isSameStream := op.topic.Number == consumer.Topic
	isSameQueue := topology.Of(op.tx).QueueFor(consumer.Stream, consumer.Name) == op.Queue
	isSameRevision := max(op.queue.Revision, op.group.Revision) == op.IfRevision
	if isSameStream && isSameQueue && isSameRevision {
		return nil
	}
	return errs.New(errs.RevisionMismatch, "consumer %q or its stream was changed concurrently; try again", consumer.Name)
}

// checkAgainstOthers enforces the stream's consumer limit, and rejects overlapping filters on a work-queue stream.
func (op *setConsumerOp) checkAgainstOthers() error {
	stream := op.topic.Stream
	if stream == nil {
		return nil
	}

	isLimited := !op.isUpdate && stream.MaxConsumers > 0
	if isLimited && uint64(len(op.otherConsumers())) >= stream.MaxConsumers {
		return stream.LimitError(errs.QuotaExceeded, "maximum consumers limit reached", "max_consumers", stream.MaxConsumers)
	}

	if stream.Retention != topology.RetainWorkQueue {
		return nil
	}
	for _, other := range op.otherConsumers() {
		if op.overlaps(&other) {
			name := other.ConsumerName(stream.Name)
			return errs.New(errs.Conflict, "filter_subject: on a workqueue stream each subject has one consumer, and this one overlaps with %q", name).
				With(errs.Detail{Field: "filter_subject", Value: name})
		}
	}
	return nil
}

func (op *setConsumerOp) otherConsumers() []topology.NamedGroup {
	stream := op.topic.Stream.Name
	return slices.DeleteFunc(topology.Of(op.tx).GroupsBoundTo(stream), func(g topology.NamedGroup) bool {
		return g.ConsumerName(stream) == op.Consumer.Name
	})
}

// overlaps reports whether the consumer would share a subject with another one.
func (op *setConsumerOp) overlaps(other *topology.NamedGroup) bool {
	if !op.isUpdate && len(op.Consumer.Filters) == 0 {
		return true
	}
	return slices.ContainsFunc(topology.Of(op.tx).FiltersOf(op.topic.Stream.Name, other), func(filter string) bool {
		return topology.OverlapsAny(op.Consumer.Filters, filter)
	})
}

// changesFilters reports whether an update gives the consumer other filters.
func (op *setConsumerOp) changesFilters() bool {
	if len(op.Consumer.Filters) == 0 {
		return false
	}
	previous := topology.Of(op.tx).FiltersOf(op.Consumer.Stream, &op.previous)
	return !slices.Equal(previous, op.Consumer.Filters)
}

// patterns returns the sorted binding patterns that the queue needs to cover the filters of all its groups.
func (op *setConsumerOp) patterns() ([]string, error) {
	current := op.currentPatterns()
	if len(op.Consumer.Filters) == 0 {
		return current, nil
	}

	filters, unfiltered := op.filtersOfQueue()
	var wanted []string
	for _, filter := range filters {
		wanted = append(wanted, topology.PatternOf(op.Consumer.Stream, filter))
	}
	slices.Sort(wanted)
	wanted = slices.Compact(wanted)

	// A group without filters receives whatever the bindings match, so a new group must not change the bindings.
	mustKeepBindings := !op.isUpdate && unfiltered != "" && len(current) > 0
	if !mustKeepBindings {
		return wanted, nil
	}

	matchesAll := current[0] == ""
	isNew := func(pattern string) bool { return !slices.Contains(current, pattern) }
	if !matchesAll && slices.ContainsFunc(wanted, isNew) {
		return nil, errs.New(errs.InvalidArgument,
			"filter_subject: %q shares the bindings of the queue %q with %q, and they do not cover this filter; use a consumer name without a colon",
			op.Consumer.Name, op.Queue, unfiltered)
	}
	return current, nil
}

func (op *setConsumerOp) currentPatterns() []string {
	var patterns []string
	for _, b := range topology.Of(op.tx).BindingsOf(op.Consumer.Stream, op.Queue) {
		patterns = append(patterns, b.Pattern)
	}
	return slices.Compact(patterns)
}

// filtersOfQueue returns the filters that the queue's groups will have for the stream, and the consumer name of
// a group that has none, or "".
func (op *setConsumerOp) filtersOfQueue() (filters []string, unfiltered string) {
	stream := op.Consumer.Stream
	filters = slices.Clone(op.Consumer.Filters)
	_, isDefaultUnused := queuetable.UnusedDefaultGroup(op.tx, op.Queue)

	for _, g := range topology.Of(op.tx).GroupsOf(op.Queue) {
		switch {
		case g.Name == op.groupName: // its filters are being replaced
		case g.Name == topology.DefaultGroup && isDefaultUnused: // see putGroup
		case g.Consumer != nil && g.Consumer.Stream == stream && len(g.Consumer.Filters) > 0:
			filters = append(filters, g.Consumer.Filters...)
		default:
			unfiltered = g.ConsumerName(stream)
		}
	}
	return filters, unfiltered
}

func (op *setConsumerOp) putQueue() {
	queue := op.queue
	if !op.queueExists || !reflect.DeepEqual(queue.QueueSpec, op.Spec) {
		queue.QueueSpec = op.Spec
		queue.Touch(op.tx, op.cmd)
		op.tx.Put(topology.Queues, []byte(op.Queue), record.Encode(&queue))
	}
	topology.Emit(op.tx, "queue", op.Queue, state.SetAction(op.queueExists), op.Queue)
}

// putGroup stores the consumer in its group. A new group replaces a default group that nobody has used.
func (op *setConsumerOp) putGroup() topology.Group {
	group := op.group
	if !op.groupExists {
		if defaultGroup, unused := queuetable.UnusedDefaultGroup(op.tx, op.Queue); unused {
			queuetable.DropGroup(op.tx, op.Queue, topology.DefaultGroup, defaultGroup)
		}
		group = topology.PutGroup(op.tx, op.cmd, op.Queue, op.groupName)
	}
	group.Touch(op.tx, op.cmd)

	consumer := op.Consumer
	consumer.Created = group.Updated
	if op.isUpdate && group.Consumer != nil {
		consumer.Created = group.Consumer.Created
	}
	group.Consumer = &consumer

	op.tx.Put(topology.Groups, topology.GroupKey(op.Queue, op.groupName), record.Encode(&group))
	return group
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
			topology.MarkBound(tx, topic)
			topology.Emit(tx, "binding", topic+" → "+queue, state.Created, queue)
		}
	}
}

// position returns where in the stream the consumer starts or continues.
func (op *setConsumerOp) position(group uint64) queuetable.Position {
	if !op.isUpdate {
		return queuetable.Position{Next: op.Consumer.Start, StartTime: op.StartTime}
	}

	key := stored.GroupPrefix(group)
	if _, hasPosition := op.tx.Get(queuetable.Positions, key); hasPosition {
		return stored.MustRead[queuetable.Position](op.tx, queuetable.Positions, key)
	}

	// A group that had no Position continues with the messages that it already has.
	return queuetable.Position{Next: stored.ID{Revision: op.tx.Next()}}
}

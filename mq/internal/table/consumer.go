package table

import (
	"cmp"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Consumer holds the settings of a group that a JetStream client has defined. JetStream clients also see
// every other group of a queue that is bound to the topic as a consumer, named after its queue.
type Consumer struct {
	Stream string
	Topic  uint64 // the stream's topic number, which changes if the stream is recreated
	Name   string
	// Filters are subject patterns. The queue's bindings match at least the same messages. Without
	// filters, the bindings alone select the messages.
	Filters       []string
	Start         ID // the lowest message ID that the consumer may receive
	MaxAckPending uint64

	// Non-zero values override the queue's settings for this group.
	HeldFor       uint64
	BackOff       []uint64
	MaxDeliveries uint64

	OwnsQueue bool   // the queue was created for a consumer, and is deleted with its last consumer
	Config    string // the whole configuration as JSON, which appliers do not read
	Created   time.Time
}

// Fields defines the stored encoding.
func (k *Consumer) Fields(c *record.Codec) {
	c.String(&k.Stream)
	c.Uint(&k.Topic)
	c.String(&k.Name)
	record.List(c, &k.Filters, (*record.Codec).String)
	k.Start.Fields(c)
	c.Uint(&k.MaxAckPending)
	c.Uint(&k.HeldFor)
	record.List(c, &k.BackOff, (*record.Codec).Uint)
	c.Uint(&k.MaxDeliveries)
	c.Bool(&k.OwnsQueue)
	c.String(&k.Config)
	c.Time(&k.Created)
}

// accepts reports whether a message of a topic passes the filters. k may be nil.
func (k *Consumer) accepts(topic string, m *Message) bool {
	return k == nil || k.Stream != topic || len(k.Filters) == 0 || overlapsAny(k.Filters, m.Subject(topic))
}

// Tune returns queue with the consumer's overrides applied. k may be nil.
func (k *Consumer) Tune(queue Queue) Queue {
	if k == nil {
		return queue
	}
	if k.HeldFor > 0 {
		queue.HeldFor, queue.BackOff = k.HeldFor, k.BackOff
	}
	queue.MaxDeliveries = cmp.Or(k.MaxDeliveries, queue.MaxDeliveries)
	return queue
}

// filterTargets returns targets without the consumers whose start position or filters exclude m. It does
// not modify targets.
func filterTargets(targets []target, topic string, m *routedMessage) []target {
	rejects := func(to target) bool {
		return to.consumer != nil && (m.id.less(to.consumer.Start) || !to.consumer.accepts(topic, &m.message))
	}
	if !slices.ContainsFunc(targets, rejects) {
		return targets
	}
	return slices.DeleteFunc(slices.Clone(targets), rejects)
}

// ConsumerName returns the name under which JetStream clients of a stream see the group: the name of its
// Consumer if it has one for that stream, the queue's name for a default group, and "queue:group"
// otherwise.
func (g *NamedGroup) ConsumerName(stream string) string {
	switch {
	case g.Consumer != nil && g.Consumer.Stream == stream:
		return g.Consumer.Name
	case g.Name == DefaultGroup:
		return g.Queue
	}
	return g.Queue + ":" + g.Name
}

// queuesBoundTo returns the sorted names of the queues that are bound to a topic.
func (t *Topology) queuesBoundTo(topic string) (queues []string) {
	if bound, ok := t.topics.Get(topic); ok {
		bound.bindings.Scan(func(_ string, b *Binding) bool {
			queues = append(queues, b.Queue)
			return true
		})
	}
	return slices.Compact(queues)
}

// GroupsBoundTo returns the groups of all queues that are bound to a topic.
func (t *Topology) GroupsBoundTo(topic string) (groups []NamedGroup) {
	for _, queue := range t.queuesBoundTo(topic) {
		groups = append(groups, t.GroupsOf(queue)...)
	}
	return groups
}

// InJetStream reports whether the groups of a queue have consumer names. Those of a temporary queue have
// none, so that the permissions of NATS clients need not follow it.
func (t *Topology) InJetStream(queue string) bool { return IsPlainName(queue) && !t.isTemporary(queue) }

// ConsumersOf returns the groups that JetStream clients see as the consumers of a stream.
func (t *Topology) ConsumersOf(stream string) []NamedGroup {
	return slices.DeleteFunc(t.GroupsBoundTo(stream), func(g NamedGroup) bool { return !t.InJetStream(g.Queue) })
}

// BindingsOf returns the bindings of a queue to a topic.
func (t *Topology) BindingsOf(topic, queue string) (bindings []Binding) {
	if bound, ok := t.topics.Get(topic); ok {
		bound.bindings.Ascend(topic+"\x00"+queue+"\x00", func(_ string, b *Binding) bool {
			if b.Queue == queue {
				bindings = append(bindings, *b)
			}
			return b.Queue == queue
		})
	}
	return bindings
}

// IsBoundElsewhere reports whether a queue is bound to a topic other than the given one.
func (t *Topology) IsBoundElsewhere(queue, topic string) bool {
	for b := range t.BindingsOfQueue(queue) {
		if b.Topic != topic {
			return true
		}
	}
	return false
}

// FindConsumer returns the group that backs the named consumer of a stream.
func (t *Topology) FindConsumer(stream, name string) (NamedGroup, bool) {
	base, group, _ := strings.Cut(name, ":")
	for _, queue := range queueNamesFor(stream, base) {
		g, ok := t.groups.Get(string(GroupKey(queue, group)))
		if ok && IsPlainName(stream) && t.InJetStream(queue) && g.ConsumerName(stream) == name && len(t.BindingsOf(stream, queue)) > 0 {
			return g, true
		}
	}
	return NamedGroup{}, false
}

// queueNamesFor returns the candidate names for a consumer's queue, in order of preference. The first is
// the consumer's name. The others start with that name, so that a permission for a prefix covers them.
func queueNamesFor(stream, consumer string) []string {
	const maxName, hashDigits = 128, 13
	hashed := consumer[:min(len(consumer), maxName-1-hashDigits)] + "_" + strconv.FormatUint(xxh3.HashString(stream+"."+consumer), 36)
	if qualified := consumer + "_" + stream; len(qualified) <= maxName {
		return []string{consumer, qualified, hashed}
	}
	return []string{consumer, hashed}
}

// QueueFor returns the queue that a stream's consumer uses or would use, or "" if all candidate names are
// taken. A consumer adopts an existing queue of the same name if that queue has no bindings.
func (t *Topology) QueueFor(stream, name string) string {
	if g, ok := t.FindConsumer(stream, name); ok {
		return g.Queue
	}

	base, _, _ := strings.Cut(name, ":")
	names := slices.DeleteFunc(queueNamesFor(stream, base), t.isTemporary)
	for _, queue := range names {
		isSibling := func(g NamedGroup) bool { return strings.HasPrefix(g.ConsumerName(stream)+":", base+":") }
		if len(t.BindingsOf(stream, queue)) > 0 && slices.ContainsFunc(t.GroupsOf(queue), isSibling) {
			return queue
		}
	}
	for _, queue := range names {
		if _, exists := t.GetQueue(queue); !exists || queue == base && !t.IsBoundElsewhere(queue, "") {
			return queue
		}
	}
	return ""
}

// PatternOf converts a filter subject to a binding pattern that matches at least the same messages.
func PatternOf(topic, filter string) string {
	root, rest, _ := strings.Cut(filter, ".")
	switch {
	case root == "*" || root == ">" || root == topic && rest == ">":
		return ""
	case root == topic:
		return rest
	}
	return filter
}

// FiltersOf returns the subjects that group g receives from the named topic: its consumer's filters, or
// else subjects derived from its queue's bindings.
func (t *Topology) FiltersOf(name string, g *NamedGroup) (filters []string) {
	if k := g.Consumer; k != nil && k.Stream == name && len(k.Filters) > 0 {
		return k.Filters
	}

	topic, _ := t.GetTopic(name)
	for _, b := range t.BindingsOf(name, g.Queue) {
		switch qualified := name + "." + b.Pattern; {
		case b.Pattern == "" || b.Pattern == ">":
			return []string{">"}
		case topic.Stream != nil && !topic.Stream.Captures(qualified) && topic.Stream.Captures(b.Pattern):
			filters = append(filters, b.Pattern)
		default:
			filters = append(filters, qualified)
		}
	}
	return slices.Compact(filters)
}

// SetConsumer is the payload of KindSetConsumer, which writes the queue, the group and the bindings
// of a consumer at once. The result is the Group.
type SetConsumer struct {
	Consumer   Consumer
	Queue      string
	Spec       QueueSpec
	StartTime  uint64 // Unix milliseconds: a new consumer gets no older messages
	IfRevision uint64 // the higher of the queue's and the group's revision; 0 if neither exists
}

// Fields defines the stored encoding.
func (s *SetConsumer) Fields(c *record.Codec) {
	s.Consumer.Fields(c)
	c.String(&s.Queue)
	s.Spec.fields(c)
	s.Spec.QueueOptions.fields(c)
	c.Uint(&s.StartTime)
	c.Uint(&s.IfRevision)
}

func applySetConsumer(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[SetConsumer](cmd.Payload)
	if err != nil {
		return nil, err
	}
	topo, k := topology(tx), &p.Consumer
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
		queue.stamp(tx, cmd)
		tx.Put(Queues, []byte(p.Queue), record.Encode(&queue))
	}
	emitTopology(tx, "queue", p.Queue, state.SetAction(queueExists), p.Queue)

	if !groupExists {
		if defaultGroup, unused := unusedDefaultGroup(tx, p.Queue); unused {
			dropGroup(tx, p.Queue, DefaultGroup, defaultGroup)
		}
		group = putGroup(tx, cmd, p.Queue, groupName)
	}
	group.stamp(tx, cmd)
	k.Created = group.Updated
	if exists && group.Consumer != nil {
		k.Created = group.Consumer.Created
	}
	group.Consumer = k
	tx.Put(Groups, GroupKey(p.Queue, groupName), record.Encode(&group))

	setBindings(tx, cmd, k.Stream, p.Queue, patterns)
	initPosition(tx, &p, group.Number, exists, refill)
	emitReady(tx, group.Number)
	return record.Encode(&group), nil
}

// checkConsumer enforces the stream's consumer limit, and rejects overlapping filters on a work-queue stream.
func checkConsumer(t *Topology, topic *Topic, p *SetConsumer, exists bool) error {
	s, k := topic.Stream, &p.Consumer
	if s == nil || s.MaxConsumers == 0 && s.Retention != RetainWorkQueue {
		return nil
	}
	others := slices.DeleteFunc(t.GroupsBoundTo(s.Name), func(g NamedGroup) bool { return g.ConsumerName(s.Name) == k.Name })
	if !exists && s.MaxConsumers > 0 && uint64(len(others)) >= s.MaxConsumers {
		return s.limitError(errs.QuotaExceeded, "maximum consumers limit reached", "max_consumers", s.MaxConsumers)
	}
	if s.Retention != RetainWorkQueue {
		return nil
	}

	for _, g := range others {
		overlaps := func(filter string) bool { return overlapsAny(k.Filters, filter) }
		if !exists && len(k.Filters) == 0 || slices.ContainsFunc(t.FiltersOf(s.Name, &g), overlaps) {
			return errs.New(errs.Conflict, "filter_subject: on a workqueue stream each subject has one consumer, and this one overlaps with %q",
				g.ConsumerName(s.Name)).
				With(errs.Detail{Field: "filter_subject", Value: g.ConsumerName(s.Name)})
		}
	}
	return nil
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

// patternsFor returns the sorted binding patterns that a consumer's queue needs to cover the filters of
// all its groups.
func patternsFor(tx *state.Tx, p *SetConsumer, group string, exists bool) ([]string, error) {
	t, k := topology(tx), &p.Consumer
	var current, wanted []string
	for _, b := range t.BindingsOf(k.Stream, p.Queue) {
		current = append(current, b.Pattern)
	}
	current = slices.Compact(current)
	if len(k.Filters) == 0 {
		return current, nil
	}

	filters, unfiltered := slices.Clone(k.Filters), ""
	_, replacesOwn := unusedDefaultGroup(tx, p.Queue)
	for _, g := range t.GroupsOf(p.Queue) {
		switch {
		case g.Name == group || g.Name == DefaultGroup && replacesOwn:
		case g.Consumer != nil && g.Consumer.Stream == k.Stream && len(g.Consumer.Filters) > 0:
			filters = append(filters, g.Consumer.Filters...)
		default:
			unfiltered = g.ConsumerName(k.Stream)
		}
	}
	for _, filter := range filters {
		wanted = append(wanted, PatternOf(k.Stream, filter))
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
	current := topology(tx).BindingsOf(topic, queue)
	for _, b := range current {
		if !slices.Contains(patterns, b.Pattern) {
			tx.DeleteFound(Bindings, b.key())
			emitTopology(tx, "binding", topic+" → "+queue, state.Deleted, queue)
		}
	}

	for _, pattern := range patterns {
		if !slices.ContainsFunc(current, func(b Binding) bool { return b.Pattern == pattern }) {
			b := Binding{Topic: topic, Queue: queue, Pattern: pattern}
			b.stamp(tx, cmd)
			tx.Put(Bindings, b.key(), record.Encode(&b))
			emitTopology(tx, "binding", topic+" → "+queue, state.Created, queue)
		}
	}
}

// clearConsumerFilters removes the filters of a queue's consumers after a user has changed the queue's
// bindings to their stream. The filters would otherwise mask the change.
func clearConsumerFilters(tx *state.Tx, cmd *command.Command, b *Binding) {
	for _, g := range topology(tx).GroupsOf(b.Queue) {
		if g.Consumer == nil || g.Consumer.Stream != b.Topic || len(g.Consumer.Filters) == 0 {
			continue
		}
		k := *g.Consumer
		k.Filters, g.Consumer = nil, &k
		g.stamp(tx, cmd)
		tx.Put(Groups, GroupKey(g.Queue, g.Name), record.Encode(&g.Group))
	}
}

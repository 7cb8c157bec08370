package topology

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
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
	Start         stored.ID // the lowest message ID that the consumer may receive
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

// Accepts reports whether a message of a topic passes the filters. k may be nil.
func (k *Consumer) Accepts(topic string, m *stored.Message) bool {
	return k == nil || k.Stream != topic || len(k.Filters) == 0 || OverlapsAny(k.Filters, m.Subject(topic))
}

// Tune returns queue with the consumer's overrides applied. k may be nil.
func (k *Consumer) Tune(queue Queue) Queue {
	if k == nil {
		return queue
	}
	if k.HeldFor > 0 {
		queue.HeldFor = k.HeldFor
		queue.BackOff = k.BackOff
	}
	queue.MaxDeliveries = cmp.Or(k.MaxDeliveries, queue.MaxDeliveries)
	return queue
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

// QueuesBoundTo returns the sorted names of the queues that are bound to a topic.
func (t *Topology) QueuesBoundTo(topic string) (queues []string) {
	if bound, ok := treesOf(t).topics.Get(topic); ok {
		for b := range live(t, bound.bindings, "") {
			queues = append(queues, b.Queue)
		}
	}
	return slices.Compact(queues)
}

// GroupsBoundTo returns the groups of all queues that are bound to a topic.
func (t *Topology) GroupsBoundTo(topic string) (groups []NamedGroup) {
	for _, queue := range t.QueuesBoundTo(topic) {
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
	if bound, ok := treesOf(t).topics.Get(topic); ok {
		bound.bindings.Ascend(topic+"\x00"+queue+"\x00", func(_ string, b *Binding) bool {
			if b.Queue == queue && !t.isDeleted(b) {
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
		g, ok := treesOf(t).groups.Get(string(GroupKey(queue, group)))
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
		if _, exists := t.GetQueue(queue); !exists || (queue == base && !t.IsBoundElsewhere(queue, "")) {
			return queue
		}
	}
	return ""
}

// PatternOf converts a filter subject to a binding pattern that matches at least the same messages.
func PatternOf(topic, filter string) string {
	root, rest, _ := strings.Cut(filter, ".")
	switch {
	case root == "*" || root == ">" || (root == topic && rest == ">"):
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

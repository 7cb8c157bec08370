package topology

import (
	"cmp"
	"crypto/sha256"
	"slices"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/content"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// Stamp records the creation and the last change of a topology row.
type Stamp struct {
	Created  uint64 // store revision
	Revision uint64 // store revision of the last change
	Updated  time.Time
	Actor    string
}

func (s *Stamp) fields(c *record.Codec) {
	c.Uint(&s.Created)
	c.Uint(&s.Revision)
	c.Time(&s.Updated)
	c.String(&s.Actor)
}

// Level is a topic's delivery guarantee.
type Level uint8

const (
	AtLeastOnce Level = iota
	AtMostOnce
	ExactlyOnce
)

// Topic is a row of Topics.
type Topic struct {
	Number uint64
	TopicSpec
	Stamp
	Stream   *Stream   // nil unless a JetStream client has defined it
	Exchange *Exchange // nil unless an AMQP client has declared it
	Policy   ExchangePolicy

	OwnsLevel bool // its name is not plain, but is a first level for MQTT, and has the subjects of that level

	AwaitsDeletion bool // see auto_delete.go

	NeverBound bool // see first_binding.go
}

// TopicSpec is the user's definition of a topic. Durations are in milliseconds, and 0 means none.
type TopicSpec struct {
	Level           Level
	Log             bool   // an event log, whose messages are stored outside the state
	MaxMessageBytes uint64 // includes the headers; 0 leaves it to the node's setting
	DedupeWindow    uint64 // how long a unique ID is remembered
	OrderBy         string // source of the ordering key: "" (none), "key" or "header:NAME"
	Alternate       string // the topic that gets messages that match no binding
	KeepAge         uint64 // the Keep fields limit the messages retained for replay, consumed or not
	KeepBytes       uint64
	KeepMessages    uint64
	Producers       []string // the producer groups that may publish; empty allows all
	Description     string
}

// Keeps reports whether the topic retains messages for replay.
func (s *TopicSpec) Keeps() bool { return s.KeepAge > 0 || s.KeepBytes > 0 || s.KeepMessages > 0 }

func (s *TopicSpec) Fields(c *record.Codec) {
	record.Uint(c, &s.Level)
	c.Bool(&s.Log)
	c.Uint(&s.MaxMessageBytes)
	c.Uint(&s.DedupeWindow)
	c.String(&s.OrderBy)
	c.String(&s.Alternate)
	c.Uint(&s.KeepAge)
	c.Uint(&s.KeepBytes)
	c.Uint(&s.KeepMessages)
	record.List(c, &s.Producers, (*record.Codec).String)
	c.String(&s.Description)
}

// Fields defines the stored encoding.
func (t *Topic) Fields(c *record.Codec) {
	c.Uint(&t.Number)
	t.TopicSpec.Fields(c)
	t.Stamp.fields(c)

	hasFlags := t.OwnsLevel || t.AwaitsDeletion
	if c.More(t.Stream != nil || t.Exchange != nil || hasFlags) {
		record.Optional(c, &t.Stream, record.Struct[Stream])
	}
	if c.More(t.Exchange != nil || hasFlags) {
		record.Optional(c, &t.Exchange, record.Struct[Exchange])
	}
	if t.Exchange != nil && c.More(t.Exchange.HasArguments() || t.Policy.Name != "" || hasFlags) {
		t.Exchange.ArgumentFields(c)
	}
	if c.More(t.Policy.Name != "" || hasFlags) {
		t.Policy.Fields(c)
	}
	if c.More(hasFlags) {
		c.Bool(&t.OwnsLevel)
	}
	if c.More(t.AwaitsDeletion) {
		c.Bool(&t.AwaitsDeletion)
	}
	record.Tagged(c, 110, clusterversion.UnboundTopics, &t.NeverBound, (*record.Codec).Bool)
}

// CheckProducer rejects a producer group that may not publish to the topic.
func (t *Topic) CheckProducer(name, producer string) error {
	if len(t.Producers) == 0 || slices.Contains(t.Producers, producer) {
		return nil
	}
	return errs.New(errs.Forbidden,
		"producer: topic %q accepts messages only from its producer groups, and %q is not one of them", name, producer).
		With(errs.Detail{Field: "producer", Value: producer})
}

// CheckSize rejects a message that exceeds the topic's own limit.
func (t *Topic) CheckSize(name string, size int) error {
	if t.MaxMessageBytes == 0 || uint64(size) <= t.MaxMessageBytes {
		return nil
	}
	return errs.New(errs.TooLarge, "the message has %d bytes including its key and headers, but topic %q accepts at most %d; raise its max_message_bytes",
		size, name, t.MaxMessageBytes)
}

// Queue is a row of Queues.
type Queue struct {
	QueueSpec
	Stamp
	AMQP *AMQPQueue // nil unless an AMQP client has declared it

	Imported bool            // it was declared in RabbitMQ
	Policy   content.Table   // the arguments that policies set; the parsed fields of AMQP include them
	Applied  AppliedPolicies // if zero, Policy is from a migration or a backup

	Limits DeliveryLimits
	Paused bool // no group delivers, whatever its own Paused says

	// DedupeWindow is in milliseconds, 0 for the default, or NoDedupeWindow. It is no part of QueueSpec, so that the
	// declarations of AMQP and JetStream clients keep it.
	DedupeWindow uint64

	// PinnedDeadLimits says that the upgrade to cluster version 7 has filled in QueueOptions, and nobody has changed them since.
	PinnedDeadLimits bool
}

// WithPinnedDeadLimits returns the pinned limits if they only fill in what given leaves out, and otherwise given.
func (q *Queue) WithPinnedDeadLimits(given QueueOptions) QueueOptions {
	filled := QueueOptions{
		DeadMaxMessages: cmp.Or(given.DeadMaxMessages, q.DeadMaxMessages),
		DeadMaxBytes:    cmp.Or(given.DeadMaxBytes, q.DeadMaxBytes),
		DeadRetention:   cmp.Or(given.DeadRetention, q.DeadRetention),
	}
	if q.PinnedDeadLimits && filled == q.QueueOptions {
		return filled
	}
	return given
}

// QueueSpec is the user's definition of a queue. Durations are in milliseconds, and 0 means none.
type QueueSpec struct {
	MaxMessages   uint64 // per group
	MaxBytes      uint64 // per group
	DropOldest    bool   // at a limit, evict the oldest messages instead of rejecting publishes
	TTL           uint64
	HeldFor       uint64   // acknowledgement timeout
	BackOff       []uint64 // overrides HeldFor per delivery attempt; the last value repeats
	MaxDeliveries uint64
	DropDead      bool // drop undeliverable messages instead of keeping dead letters
	Description   string
	QueueOptions
}

// QueueOptions are the parts of a QueueSpec that need cluster version 2.
type QueueOptions struct {
	DeadMaxMessages uint64 // per group; 0 selects the default
	DeadMaxBytes    uint64 // per group; 0 selects the default
	DeadRetention   uint64 // 0 is the default; see also Forever
}

func (o *QueueOptions) Fields(c *record.Codec) {
	c.Uint(&o.DeadMaxMessages)
	c.Uint(&o.DeadMaxBytes)
	c.Uint(&o.DeadRetention)
}

func (s *QueueSpec) Fields(c *record.Codec) {
	c.Uint(&s.MaxMessages)
	c.Uint(&s.MaxBytes)
	c.Bool(&s.DropOldest)
	c.Uint(&s.TTL)
	c.Uint(&s.HeldFor)
	record.List(c, &s.BackOff, (*record.Codec).Uint)
	c.Uint(&s.MaxDeliveries)
	c.Bool(&s.DropDead)
	c.String(&s.Description)
}

// Fields defines the stored encoding.
func (q *Queue) Fields(c *record.Codec) {
	q.QueueSpec.Fields(c)
	q.Stamp.fields(c)

	isThrottled := q.IsThrottled()
	if c.More(q.QueueOptions != QueueOptions{} || q.AMQP != nil || isThrottled) {
		q.QueueOptions.Fields(c)
	}
	if c.More(q.AMQP != nil || isThrottled) {
		record.Optional(c, &q.AMQP, record.Struct[AMQPQueue])
	}
	if c.More(q.Imported || q.IsConfigured() || isThrottled) {
		c.Bool(&q.Imported)
		c.Bytes((*[]byte)(&q.Policy))
	}
	if q.AMQP != nil && c.More(q.IsConfigured() || isThrottled) {
		q.Applied.Fields(c)
		c.Bytes((*[]byte)(&q.AMQP.Settings))
	}
	if c.More(isThrottled) {
		q.ThrottleFields(c)
	}
	record.Tagged(c, 20, clusterversion.QueueDeduplication, &q.DedupeWindow, (*record.Codec).Uint)
	record.Tagged(c, 122, clusterversion.KeptDeadLetters, &q.PinnedDeadLimits, (*record.Codec).Bool)
}

// RetryDelay returns the milliseconds between a failed attempt and the next one, which is also the
// acknowledgement timeout. Attempts count from 1.
func (q *Queue) RetryDelay(attempt uint64) uint64 {
	if n := uint64(len(q.BackOff)); n > 0 {
		return q.BackOff[min(attempt, n)-1]
	}
	return cmp.Or(q.HeldFor, DefaultAckTimeout)
}

// DefaultGroup is the name of the consumer group that is created with a queue.
const DefaultGroup = ""

// Group is a row of Groups: a consumer group. Each group of a queue gets the queue's messages, and its
// consumers share them.
type Group struct {
	Number uint64
	Paused bool
	Stamp
	Consumer *Consumer // nil unless a JetStream client has defined it
}

// Fields defines the stored encoding.
func (g *Group) Fields(c *record.Codec) {
	c.Uint(&g.Number)
	c.Bool(&g.Paused)
	g.Stamp.fields(c)
	if c.More(g.Consumer != nil) {
		record.Optional(c, &g.Consumer, record.Struct[Consumer])
	}
}

// Binding is a row of Bindings: which messages of a topic a queue gets.
type Binding struct {
	Topic, Queue string
	Pattern      string // dot-separated words; * matches one word, and a final > one or more
	Headers      map[string]string
	AnyHeader    bool // one of Headers is enough
	Stamp

	ToTopic string       // replaces Queue in a binding between exchanges
	AMQP    *AMQPBinding // nil unless an AMQP client has made it; then Pattern is the binding key
}

// Fields defines the stored encoding. Topic, Queue and Pattern are also part of the row key.
func (b *Binding) Fields(c *record.Codec) {
	c.String(&b.Topic)
	c.String(&b.Queue)
	c.String(&b.Pattern)
	c.StringMap(&b.Headers)
	c.Bool(&b.AnyHeader)
	b.Stamp.fields(c)
	if c.Since(clusterversion.AMQP, b.ToTopic != "" || b.AMQP != nil) {
		c.String(&b.ToTopic)
		record.Optional(c, &b.AMQP, record.Struct[AMQPBinding])
	}
}

// RowKey returns the binding's row key. Equal bindings have the same key, so binding is idempotent.
func (b *Binding) RowKey() []byte {
	if b.AMQP != nil {
		// No encoded headerMatch starts with 0, so the key differs from that of any other binding.
		arguments := sha256.Sum256(b.AMQP.Arguments)
		return []byte(b.keyPrefix() + b.Pattern + "\x00\x00" + string(arguments[:16]))
	}

	match := ""
	if len(b.Headers) > 0 {
		match = string(record.Encode(&headerMatch{b.Headers, b.AnyHeader}))
	}
	return []byte(b.keyPrefix() + b.Pattern + "\x00" + match)
}

func (b *Binding) destination() string { return cmp.Or(b.ToTopic, b.Queue) }

// keyPrefix returns the start of the keys of all bindings with the same source and destination.
func (b *Binding) keyPrefix() string {
	if b.ToTopic != "" {
		return b.Topic + "\x00\x00" + b.ToTopic + "\x00"
	}
	return b.Topic + "\x00" + b.Queue + "\x00"
}

type headerMatch struct {
	headers map[string]string
	any     bool
}

func (m *headerMatch) Fields(c *record.Codec) {
	c.StringMap(&m.headers)
	c.Bool(&m.any)
}

// GroupKey returns the key of a group's row.
func GroupKey(queue, group string) []byte { return []byte(queue + "\x00" + group) }

// Set is the common form of SetTopic and SetQueue.
type Set[Spec any] struct {
	Name string
	Spec Spec
	// Change allows updating an existing object. Without it, a definition that differs from the stored
	// one is rejected.
	Change     bool
	IfRevision *uint64
}

// SetTopic is the payload of KindSetTopic.
type SetTopic Set[TopicSpec]

// Fields defines the stored encoding.
func (s *SetTopic) Fields(c *record.Codec) {
	c.String(&s.Name)
	s.Spec.Fields(c)
	c.Bool(&s.Change)
	record.Optional(c, &s.IfRevision, (*record.Codec).Uint)
}

// SetQueue is the payload of KindSetQueue.
type SetQueue Set[QueueSpec]

// Fields defines the stored encoding.
func (s *SetQueue) Fields(c *record.Codec) {
	c.String(&s.Name)
	s.Spec.Fields(c)
	c.Bool(&s.Change)
	record.Optional(c, &s.IfRevision, (*record.Codec).Uint)
}

// SetQueueV2 is the payload of KindSetQueueV2.
type SetQueueV2 struct {
	SetQueue
	Limits       DeliveryLimits
	DedupeWindow uint64 // as in Queue; 0 in a creation also matches a queue that has one
}

// Fields defines the stored encoding.
func (s *SetQueueV2) Fields(c *record.Codec) {
	s.SetQueue.Fields(c)
	s.Spec.QueueOptions.Fields(c)
	if c.Since(clusterversion.DeliveryLimits, !s.Limits.IsZero()) {
		s.Limits.Fields(c)
	}
	record.Tagged(c, 21, clusterversion.QueueDeduplication, &s.DedupeWindow, (*record.Codec).Uint)
}

// SetGroup is the payload of KindSetGroup.
type SetGroup struct {
	Queue, Name string
	Paused      *bool    // nil leaves it as it is
	Spared      []string // the groups that a new one must not replace, even if they are unused
}

// Fields defines the stored encoding.
func (s *SetGroup) Fields(c *record.Codec) {
	c.String(&s.Queue)
	c.String(&s.Name)
	record.Optional(c, &s.Paused, (*record.Codec).Bool)
	if c.Since(clusterversion.KeptDefaultGroup, len(s.Spared) > 0) {
		record.List(c, &s.Spared, (*record.Codec).String)
	}
}

// Named is the payload of the commands that delete a topic, queue, group or webhook.
type Named struct {
	Name, Group string
	IfRevision  *uint64
}

// Fields defines the stored encoding.
func (n *Named) Fields(c *record.Codec) {
	c.String(&n.Name)
	c.String(&n.Group)
	record.Optional(c, &n.IfRevision, (*record.Codec).Uint)
}

// Event is the data of a TopicTopology event.
type Event struct {
	Kind      string // topic, queue, group, binding, webhook, vhost
	Name      string
	Group     string // for a group or webhook, whose Name is that of the queue
	Deleted   bool
	Temporary bool // the change concerns only an exclusive or auto-delete queue
	// Queues lists the affected queues. For a topic, these are the queues that are bound to it, or were
	// before its deletion.
	Queues []string
}

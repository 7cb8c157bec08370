package table

import (
	"strings"
	"time"

	"nekoq/services/record"
)

// Stamp is what each row of the topology has of its last change.
type Stamp struct {
	Created  uint64 // store revision
	Revision uint64 // of the last change
	Updated  time.Time
	Actor    string
}

func (s *Stamp) fields(c *record.Codec) {
	c.Uint(&s.Created)
	c.Uint(&s.Revision)
	c.Time(&s.Updated)
	c.String(&s.Actor)
}

// Level is how surely a topic delivers.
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
	Stream *Stream // nil unless a JetStream client has defined it
}

// TopicSpec is what a user says of a topic. Times are milliseconds, 0 is none.
type TopicSpec struct {
	Level           Level
	Log             bool   // an event log, which lies outside the state
	MaxMessageBytes uint64 // of one message with its headers
	DedupeWindow    uint64 // for which a message id counts
	OrderBy         string // what messages are kept in order by: "" nothing, "key", "header:NAME"
	Alternate       string // the topic of what no binding matches
	KeepAge         uint64 // what is kept for replays, whoever has read it
	KeepBytes       uint64
	KeepMessages    uint64
	Producers       []string // the publish groups that may publish; none is everybody
	Description     string
}

// Keeps tells whether the topic keeps messages for replays.
func (s *TopicSpec) Keeps() bool { return s.KeepAge > 0 || s.KeepBytes > 0 || s.KeepMessages > 0 }

func (s *TopicSpec) fields(c *record.Codec) {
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
	t.TopicSpec.fields(c)
	t.Stamp.fields(c)
	if c.More(t.Stream != nil) {
		record.Optional(c, &t.Stream, record.Struct[Stream])
	}
}

// Queue is a row of Queues.
type Queue struct {
	QueueSpec
	Stamp
}

// QueueSpec is what a user says of a queue. Times are milliseconds, 0 is none.
type QueueSpec struct {
	MaxMessages   uint64 // of each group
	MaxBytes      uint64 // of each group
	DropOldest    bool   // make room at a limit; else publishes are refused
	TTL           uint64
	HeldFor       uint64   // how long a worker may hold a message
	BackOff       []uint64 // the same for the first, second, … delivery; the last counts for all further ones
	MaxDeliveries uint64
	DropDead      bool // what can't be delivered is dropped; else it is kept as a dead letter
	Description   string
	QueueOptions
}

// QueueOptions are the parts of a QueueSpec that need cluster version 2.
type QueueOptions struct {
	DeadMaxMessages uint64 // of each group; 0 is the default
	DeadMaxBytes    uint64 // of each group; 0 is the default
	DeadRetention   uint64 // 0 is the default; see also Forever
}

func (o *QueueOptions) fields(c *record.Codec) {
	c.Uint(&o.DeadMaxMessages)
	c.Uint(&o.DeadMaxBytes)
	c.Uint(&o.DeadRetention)
}

func (s *QueueSpec) fields(c *record.Codec) {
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
	q.QueueSpec.fields(c)
	q.Stamp.fields(c)
	if c.More(q.QueueOptions != QueueOptions{}) {
		q.QueueOptions.fields(c)
	}
}

// OwnGroup is the name of the group that a queue has by itself.
const OwnGroup = ""

// Group is a row of Groups: those who share the messages of a queue.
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
	Pattern      string // words parted by dots; * is one word, > at the end is one or more
	Headers      map[string]string
	AnyHeader    bool // one of Headers is enough
	Stamp
}

// Fields is the stored form. Topic, queue and pattern stand in the key too.
func (b *Binding) Fields(c *record.Codec) {
	c.String(&b.Topic)
	c.String(&b.Queue)
	c.String(&b.Pattern)
	c.StringMap(&b.Headers)
	c.Bool(&b.AnyHeader)
	b.Stamp.fields(c)
}

// key makes one row of each binding that says the same.
func (b *Binding) key() []byte {
	match := ""
	if len(b.Headers) > 0 {
		match = string(record.Encode(&headerMatch{b.Headers, b.AnyHeader}))
	}
	return []byte(strings.Join([]string{b.Topic, b.Queue, b.Pattern, match}, "\x00"))
}

type headerMatch struct {
	headers map[string]string
	any     bool
}

func (m *headerMatch) Fields(c *record.Codec) {
	c.StringMap(&m.headers)
	c.Bool(&m.any)
}

// GroupKey is the key of a group's row.
func GroupKey(queue, group string) []byte { return []byte(queue + "\x00" + group) }

// Set is the payload of KindSetTopic, KindSetQueue and KindSetGroup.
type Set[Spec any] struct {
	Name string
	Spec Spec
	// Change says what becomes of one that exists: with it, it gets the new definition; without,
	// another definition is refused.
	Change     bool
	IfRevision *uint64
}

// SetTopic is the payload of KindSetTopic.
type SetTopic Set[TopicSpec]

// Fields defines the stored encoding.
func (s *SetTopic) Fields(c *record.Codec) {
	c.String(&s.Name)
	s.Spec.fields(c)
	c.Bool(&s.Change)
	record.Optional(c, &s.IfRevision, (*record.Codec).Uint)
}

// SetQueue is the payload of KindSetQueue.
type SetQueue Set[QueueSpec]

// Fields defines the stored encoding.
func (s *SetQueue) Fields(c *record.Codec) {
	c.String(&s.Name)
	s.Spec.fields(c)
	c.Bool(&s.Change)
	record.Optional(c, &s.IfRevision, (*record.Codec).Uint)
}

// SetQueueV2 is the payload of KindSetQueueV2.
type SetQueueV2 struct{ SetQueue }

// Fields defines the stored encoding.
func (s *SetQueueV2) Fields(c *record.Codec) {
	s.SetQueue.Fields(c)
	s.Spec.QueueOptions.fields(c)
}

// SetGroup is the payload of KindSetGroup.
type SetGroup struct {
	Queue, Name string
	Paused      *bool // nil leaves it as it is
}

// Fields defines the stored encoding.
func (s *SetGroup) Fields(c *record.Codec) {
	c.String(&s.Queue)
	c.String(&s.Name)
	record.Optional(c, &s.Paused, (*record.Codec).Bool)
}

// Named is the payload of deletions: a topic, a queue, or a group of a queue.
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

// TopologyEvent is the data of a TopicTopology event.
type TopologyEvent struct {
	Kind    string // topic, queue, group, binding, webhook
	Name    string
	Deleted bool
	// Queues are the queues that the change affects: that of a queue, group or binding, and those
	// that are bound to a topic, or were before its deletion.
	Queues []string
}

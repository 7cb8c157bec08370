package table

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"strings"
	"time"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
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

// Fields is the stored form.
func (t *Topic) Fields(c *record.Codec) {
	c.Uint(&t.Number)
	t.TopicSpec.fields(c)
	t.Stamp.fields(c)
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

// Fields is the stored form.
func (q *Queue) Fields(c *record.Codec) {
	q.QueueSpec.fields(c)
	q.Stamp.fields(c)
}

// OwnGroup is the name of the group that a queue has by itself.
const OwnGroup = ""

// Group is a row of Groups: those who share the messages of a queue.
type Group struct {
	Number uint64
	Paused bool
	Stamp
}

// Fields is the stored form.
func (g *Group) Fields(c *record.Codec) {
	c.Uint(&g.Number)
	c.Bool(&g.Paused)
	g.Stamp.fields(c)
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

// Fields is the stored form.
func (s *SetTopic) Fields(c *record.Codec) {
	c.String(&s.Name)
	s.Spec.fields(c)
	c.Bool(&s.Change)
	record.Optional(c, &s.IfRevision, (*record.Codec).Uint)
}

// SetQueue is the payload of KindSetQueue.
type SetQueue Set[QueueSpec]

// Fields is the stored form.
func (s *SetQueue) Fields(c *record.Codec) {
	c.String(&s.Name)
	s.Spec.fields(c)
	c.Bool(&s.Change)
	record.Optional(c, &s.IfRevision, (*record.Codec).Uint)
}

// SetGroup is the payload of KindSetGroup.
type SetGroup struct {
	Queue, Name string
	Paused      *bool // nil leaves it as it is
}

// Fields is the stored form.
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

// Fields is the stored form.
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
}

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
			return nil, errs.New(errs.FailedPrecond, "kind: the topic %q can't become an event log, or cease to be one; make another topic", p.Name).With(errs.Detail{Field: "kind", Value: p.Name})
		}
	} else if p.IfRevision != nil && *p.IfRevision != 0 {
		return nil, missing("topic", p.Name)
	}
	if err := checkAlternates(tx, p.Name, p.Spec.Alternate); err != nil {
		return nil, err
	}

	topic.TopicSpec = p.Spec
	if !exists {
		topic.Number = nextNumber(tx)
	}
	topic.stamp(tx, cmd)
	row := record.Encode(&topic)
	tx.Put(Topics, []byte(p.Name), row)
	emitTopology(tx, "topic", p.Name, state.SetAction(exists))
	return row, nil
}

// checkChange judges a definition for something that exists.
func checkChange(kind, name string, revision uint64, equal, change bool, ifRevision *uint64) error {
	if ifRevision != nil && *ifRevision != revision {
		return errs.New(errs.RevisionMismatch, "if_revision: the %s %q is at revision %d, not %d", kind, name, revision, *ifRevision).
			With(errs.Detail{Field: "if_revision", Value: fmt.Sprint(*ifRevision), Limit: fmt.Sprint(revision)})
	}
	if !equal && !change {
		return errs.New(errs.AlreadyExists, "the %s %q exists with another definition; to change it, update it, which over REST means to name its revision, %d, in if_revision", kind, name, revision).
			With(errs.Detail{Field: "name", Value: name})
	}
	return nil
}

// checkAlternates refuses a chain of alternate topics that leads back to where it began.
func checkAlternates(r state.Reader, name, alternate string) error {
	for at := alternate; at != ""; {
		if at == name {
			return errs.New(errs.Conflict, "alternate: the alternates of %q lead back to it, so an unrouted message would go in a circle", name).
				With(errs.Detail{Field: "alternate", Value: alternate})
		}
		topic, exists, err := readRow[Topic](r, Topics, []byte(at))
		if err != nil {
			return err
		}
		if !exists {
			return errs.New(errs.NotFound, "alternate: there is no topic %q; create it first", at).With(errs.Detail{Field: "alternate", Value: at})
		}
		at = topic.Alternate
	}
	return nil
}

func applyDeleteTopic(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Named](cmd.Payload)
	if err != nil {
		return nil, err
	}
	topic, err := existing[Topic](tx, Topics, []byte(p.Name), "topic", p.Name)
	if err != nil {
		return nil, err
	}
	if err := checkChange("topic", p.Name, topic.Revision, true, false, p.IfRevision); err != nil {
		return nil, err
	}
	if user := alternateOf(tx, p.Name); user != "" {
		return nil, errs.New(errs.Conflict, "the topic %q is the alternate of %q; change that first", p.Name, user).With(errs.Detail{Field: "name", Value: p.Name})
	}

	deleteRange(tx, Bindings, []byte(p.Name+"\x00"), []byte(p.Name+"\x01"))
	tx.Delete(Topics, []byte(p.Name))
	tx.Delete(Unrouted, topicKey(topic.Number))
	tx.Put(Leaving, topicKey(topic.Number), nil) // what it kept for replays
	emitTopology(tx, "topic", p.Name, state.Deleted)
	return record.Encode(&topic), nil
}

// alternateOf names a topic that sends what nobody gets to another one.
func alternateOf(r state.Reader, name string) (user string) {
	r.Scan(Topics, nil, nil, func(k, v []byte) bool {
		topic, err := record.Decode[Topic](v)
		if err == nil && topic.Alternate == name {
			user = string(k)
		}
		return user == ""
	})
	return user
}

func applySetQueue(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[SetQueue](cmd.Payload)
	if err != nil {
		return nil, err
	}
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
		return nil, missing("queue", p.Name)
	}

	queue.QueueSpec = p.Spec
	queue.stamp(tx, cmd)
	row := record.Encode(&queue)
	tx.Put(Queues, []byte(p.Name), row)
	if !exists {
		putGroup(tx, cmd, p.Name, OwnGroup)
	}
	emitTopology(tx, "queue", p.Name, state.SetAction(exists))
	return row, nil
}

func applyDeleteQueue(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Named](cmd.Payload)
	if err != nil {
		return nil, err
	}
	queue, err := existing[Queue](tx, Queues, []byte(p.Name), "queue", p.Name)
	if err != nil {
		return nil, err
	}
	if err := checkChange("queue", p.Name, queue.Revision, true, false, p.IfRevision); err != nil {
		return nil, err
	}

	for _, group := range topology(tx).groupsOf(p.Name) {
		dropGroup(tx, p.Name, group.Name, group.Number)
	}
	var bindings [][]byte
	tx.Scan(Bindings, nil, nil, func(k, v []byte) bool {
		if b, err := record.Decode[Binding](v); err == nil && b.Queue == p.Name {
			bindings = append(bindings, k)
		}
		return true
	})
	for _, key := range bindings {
		tx.DeleteFound(Bindings, key)
	}
	tx.Delete(Queues, []byte(p.Name))
	emitTopology(tx, "queue", p.Name, state.Deleted)
	return record.Encode(&queue), nil
}

func applySetGroup(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[SetGroup](cmd.Payload)
	if err != nil {
		return nil, err
	}
	if _, err := existing[Queue](tx, Queues, []byte(p.Queue), "queue", p.Queue); err != nil {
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
		emitTopology(tx, "group", p.Queue+"/"+p.Name, pausing(group.Paused))
		emitReady(tx, group.Number)
		return row, nil
	}

	// A queue's own group is for those who name none. It goes when the first other one comes,
	// unless somebody has used it: nobody would read what it gets.
	if own, there, err := readRow[Group](tx, Groups, GroupKey(p.Queue, OwnGroup)); err != nil {
		return nil, err
	} else if count := readCount(tx, own.Number); there && count.Taken == 0 && count.Messages == 0 && count.Delayed == 0 {
		dropGroup(tx, p.Queue, OwnGroup, own.Number)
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
	group, err := existing[Group](tx, Groups, GroupKey(p.Name, p.Group), "group", p.Name+"/"+p.Group)
	if err != nil {
		return nil, err
	}

	dropGroup(tx, p.Name, p.Group, group.Number)
	if len(topology(tx).groupsOf(p.Name)) == 0 {
		putGroup(tx, cmd, p.Name, OwnGroup)
	}
	return record.Encode(&group), nil
}

func putGroup(tx *state.Tx, cmd *command.Command, queue, name string) Group {
	group := Group{Number: nextNumber(tx)}
	group.stamp(tx, cmd)
	tx.Put(Groups, GroupKey(queue, name), record.Encode(&group))
	emitTopology(tx, "group", queue+"/"+name, state.Created)
	return group
}

// dropGroup takes a group away at once and leaves its messages to the leader's loop: there
// may be millions.
func dropGroup(tx *state.Tx, queue, name string, number uint64) {
	tx.Delete(Groups, GroupKey(queue, name))
	tx.Delete(Webhooks, GroupKey(queue, name))
	tx.Put(Leaving, groupPrefix(number), nil)
	emitTopology(tx, "group", queue+"/"+name, state.Deleted)
}

func applyBind(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	b, err := record.Decode[Binding](cmd.Payload)
	if err != nil {
		return nil, err
	}
	topic, err := existing[Topic](tx, Topics, []byte(b.Topic), "topic", b.Topic)
	if err != nil {
		return nil, err
	}
	if _, err := existing[Queue](tx, Queues, []byte(b.Queue), "queue", b.Queue); err != nil {
		return nil, err
	}
	if topic.Log {
		return nil, errs.New(errs.Conflict, "the topic %q is an event log, which consumers read by position; it has no queues", b.Topic).With(errs.Detail{Field: "topic", Value: b.Topic})
	}
	if row, bound := tx.Get(Bindings, b.key()); bound {
		return row, nil
	}

	b.stamp(tx, cmd)
	row := record.Encode(&b)
	tx.Put(Bindings, b.key(), row)
	emitTopology(tx, "binding", b.Topic+" → "+b.Queue, state.Created)
	return row, nil
}

func applyUnbind(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	b, err := record.Decode[Binding](cmd.Payload)
	if err != nil {
		return nil, err
	}
	row, bound := tx.Get(Bindings, b.key())
	if !bound {
		return nil, errs.New(errs.NotFound, "the queue %q is not bound to the topic %q by %q; GET /v1/mq/bindings lists what is", b.Queue, b.Topic, b.Pattern).
			With(errs.Detail{Field: "key", Value: b.Pattern})
	}

	tx.Delete(Bindings, b.key())
	emitTopology(tx, "binding", b.Topic+" → "+b.Queue, state.Deleted)
	return row, nil
}

// stamp notes the change that cmd is.
func (s *Stamp) stamp(tx *state.Tx, cmd *command.Command) {
	s.Revision, s.Updated, s.Actor = tx.Next(), time.Unix(0, tx.Time()).UTC(), cmd.Actor
	if s.Created == 0 {
		s.Created = s.Revision
	}
}

// emitTopology tells watches and the audit what was done to a part of the topology.
func emitTopology(tx *state.Tx, kind, name, action string) {
	tx.Emit(TopicTopology, []byte(name), TopologyEvent{Kind: kind, Name: name, Deleted: action == state.Deleted})

	n := state.Note{Kind: "queue", Name: []byte(name), Action: action, Detail: kind}
	switch {
	case kind == "topic" || kind == "binding":
		n.Kind = "topic"
	case kind == "group" && strings.HasSuffix(name, "/"):
		return // a queue has a group of its own by itself
	}
	if n.Kind == n.Detail {
		n.Detail = ""
	}
	tx.Note(n)
}

func pausing(paused bool) string {
	if paused {
		return "pause"
	}
	return "resume"
}

// noteMessages tells the audit what was done to many messages of a queue at once.
func noteMessages(tx *state.Tx, queue, group, action string, count uint64) {
	if count > 0 {
		tx.Note(state.Note{Kind: "queue", Name: []byte(strings.TrimSuffix(queue+"/"+group, "/")), Action: action, Detail: fmt.Sprintf("%d messages", count)})
	}
}

// nextNumber gives a new group or topic its number. None is used twice, since rows of what
// was deleted may still be there.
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

// existing reads a row that must be there.
func existing[T any, P record.Pointer[T]](r state.Reader, t state.TableID, key []byte, kind, name string) (T, error) {
	row, exists, err := readRow[T, P](r, t, key)
	if err == nil && !exists {
		err = missing(kind, name)
	}
	return row, err
}

func missing(kind, name string) error {
	return errs.New(errs.NotFound, "there is no %s %q", kind, name).With(errs.Detail{Field: kind, Value: name})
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

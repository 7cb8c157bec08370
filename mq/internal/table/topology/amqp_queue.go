package topology

import (
	"slices"

	"nekoq/mq/internal/content"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// Client identifies an AMQP connection in the cluster. The zero value is no connection.
type Client struct {
	Lease      uint64 // the lease of the node's listener
	Connection uint64 // unique within the lease
}

// Fields defines the stored encoding.
func (c *Client) Fields(codec *record.Codec) {
	codec.Uint(&c.Lease)
	codec.Uint(&c.Connection)
}

// AMQPQueue is the part of a queue's definition that only queue.declare sets. A nil field is an absent argument.
type AMQPQueue struct {
	Durable    bool // only compared when the queue is declared again; every queue is replicated
	AutoDelete bool
	Owner      Client        // the connection of an exclusive queue
	Arguments  content.Table // as declared
	Settings   content.Table // arguments that were set later; the enclosing record encodes them at its end

	MessageTTL     *uint64 // milliseconds; 0 delivers only to a waiting consumer
	Expires        uint64  // milliseconds without use after which the queue is deleted, 0 for never
	MaxLength      *uint64 // ready messages
	MaxLengthBytes *uint64 // size of the bodies of the ready messages
	Overflow       Overflow
	MaxPriority    uint8 // 0 ignores priorities
	SingleActive   bool

	DeadLetterExchange *string
	DeadLetterKey      *string
}

// Overflow is what a queue does with a publish above MaxLength or MaxLengthBytes.
type Overflow uint8

// The values of x-overflow.
const (
	DropHead Overflow = iota
	RejectPublish
	RejectPublishDLX
)

// OverflowNames has the text of each Overflow.
var OverflowNames = []string{DropHead: "drop-head", RejectPublish: "reject-publish", RejectPublishDLX: "reject-publish-dlx"}

// Fields defines the stored encoding.
func (q *AMQPQueue) Fields(c *record.Codec) {
	c.Bool(&q.Durable)
	c.Bool(&q.AutoDelete)
	q.Owner.Fields(c)
	c.Bytes((*[]byte)(&q.Arguments))
	record.Optional(c, &q.MessageTTL, (*record.Codec).Uint)
	c.Uint(&q.Expires)
	record.Optional(c, &q.MaxLength, (*record.Codec).Uint)
	record.Optional(c, &q.MaxLengthBytes, (*record.Codec).Uint)
	record.Uint(c, &q.Overflow)
	record.Uint(c, &q.MaxPriority)
	c.Bool(&q.SingleActive)
	record.Optional(c, &q.DeadLetterExchange, (*record.Codec).String)
	record.Optional(c, &q.DeadLetterKey, (*record.Codec).String)
}

func (q *Queue) Exclusive() bool { return q.AMQP != nil && q.AMQP.Owner != Client{} }

func (q *Queue) IsTemporary() bool { return q.Exclusive() || (q.AMQP != nil && q.AMQP.AutoDelete) }

func (q *Queue) SingleActive() bool { return q.AMQP != nil && q.AMQP.SingleActive }

func (q *Queue) Forwards() bool { return q.AMQP != nil && q.AMQP.DeadLetterExchange != nil }

func (q *Queue) LimitsLength() bool {
	return q.AMQP != nil && (q.AMQP.MaxLength != nil || q.AMQP.MaxLengthBytes != nil)
}

func (q *Queue) DropsHead() bool { return q.LimitsLength() && q.AMQP.Overflow == DropHead }

func (q *Queue) RejectsPublishes() bool { return q.LimitsLength() && q.AMQP.Overflow != DropHead }

func (q *Queue) Evicts() bool { return q.DropOldest || q.DropsHead() }

// Exceeded returns the argument whose limit the totals exceed, or "".
func (q *AMQPQueue) Exceeded(messages, bytes uint64) (argument string, limit uint64) {
	switch {
	case q.MaxLength != nil && messages > *q.MaxLength:
		return "x-max-length", *q.MaxLength
	case q.MaxLengthBytes != nil && bytes > *q.MaxLengthBytes:
		return "x-max-length-bytes", *q.MaxLengthBytes
	}
	return "", 0
}

func (q *AMQPQueue) Fits(messages, bytes uint64) bool {
	argument, _ := q.Exceeded(messages, bytes)
	return argument == ""
}

// Expires returns x-expires in milliseconds, or 0.
func (q *Queue) Expires() uint64 {
	if q.AMQP == nil {
		return 0
	}
	return q.AMQP.Expires
}

// EffectiveArguments returns the arguments of a declared queue, after those of its policy and settings, which override them.
func (q *Queue) EffectiveArguments() content.Table {
	if len(q.Policy)+len(q.AMQP.Settings) == 0 {
		return q.AMQP.Arguments
	}
	return slices.Concat(q.Policy, q.AMQP.Settings, q.AMQP.Arguments)
}

// AccessQueue returns a queue, or RabbitMQ's error if it is missing or exclusive to another connection.
func (t *Topology) AccessQueue(name string, client Client) (Queue, error) {
	queue, exists := t.GetQueue(name)
	if !exists {
		return queue, errs.New(errs.NotFound, "no %s", DescribeQueue(name))
	}
	return queue, queue.CheckOwner(name, client)
}

// CheckOwner rejects the use of an exclusive queue by another connection or protocol.
func (q *Queue) CheckOwner(name string, client Client) error {
	if q.Exclusive() && q.AMQP.Owner != client {
		return Locked(name, "It belongs to the AMQP connection that declared it")
	}
	return nil
}

const lockedField = "exclusive"

// Locked returns the error that AMQP reports as RESOURCE_LOCKED.
func Locked(queue, reason string) error {
	return errs.New(errs.Conflict, "cannot obtain exclusive access to locked %s. %s", DescribeQueue(queue), reason).
		With(errs.Detail{Field: lockedField, Value: queue})
}

// IsLocked reports whether err came from Locked.
func IsLocked(err error) bool {
	return errs.Has(err, errs.Conflict) && slices.ContainsFunc(errs.From(err).Details, func(d errs.Detail) bool { return d.Field == lockedField })
}

// DescribeQueue names a queue as RabbitMQ's reply texts do.
func DescribeQueue(name string) string { return Describe("queue", name) }

// MaxQueues is the number of queues at which queue.declare stops creating more. Every node holds all
// definitions in memory.
const MaxQueues = 100_000

// FreeQueues returns how many more queues can be declared in any virtual host. Small ones get more; see CheckMaxQueues.
func (t *Topology) FreeQueues() int { return max(MaxQueues-treesOf(t).queues.Len(), 0) }

// CountsDeliveries reports whether the redeliveries of a queue carry the header x-delivery-count.
func (q *Queue) CountsDeliveries() bool {
	if q.AMQP == nil {
		return true // it always has a delivery limit
	}
	_, limited := q.EffectiveArguments().Get("x-delivery-limit")
	return limited || q.AMQP.Arguments.GetString("x-queue-type") == "quorum"
}

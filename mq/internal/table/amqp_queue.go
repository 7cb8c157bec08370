package table

import (
	"nekoq/mq/internal/content"
	"nekoq/services/record"
	"nekoq/services/state"
)

func registerAMQPQueues(*state.Registry) {}

// AMQPQueue is the part of a queue's definition that only queue.declare sets. A nil field is an absent argument.
type AMQPQueue struct {
	Durable    bool // only compared when the queue is declared again; every queue is replicated
	AutoDelete bool
	Owner      Client        // the connection of an exclusive queue
	Arguments  content.Table // as declared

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

// releaseClients removes a batch of the consumers and exclusive queues of an ended lease, and reports
// whether none is left.
func releaseClients(*state.Tx, uint64) (done bool, err error) { return true, nil }

// expireQueue fires a dueQueue timer.
func expireQueue(*state.Tx, []byte, uint64) (done bool, err error) { return true, nil }

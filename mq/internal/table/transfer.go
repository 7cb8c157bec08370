package table

import (
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// KindTransfer publishes AMQP messages to any exchanges, and settles deliveries.
const KindTransfer command.Kind = 0x5050

// MaxTransfer limits the messages of a Transfer, and also its receipts.
const MaxTransfer = 10_000

func registerTransfers(*state.Registry) {}

// Transfer is the payload of KindTransfer.
//
// Unless it is Atomic, the command stops at its budget or before a message that it cannot publish, and the
// caller submits the remaining messages again. A rejection is then always about the first message.
type Transfer struct {
	Atomic   bool     // reject the command unless every queue accepts every message
	Settles  []Settle // all are applied, unless the command is rejected
	Messages [][]byte // results of NewAMQPMessage, encoded by EncodeMessage
}

// Fields defines the stored encoding.
func (t *Transfer) Fields(c *record.Codec) {
	c.Bool(&t.Atomic)
	record.List(c, &t.Settles, record.Struct[Settle])
	record.List(c, &t.Messages, (*record.Codec).Bytes)
}

// Transferred is the result of KindTransfer.
type Transferred struct {
	Outcomes  []Outcome // for a prefix of the messages
	FullQueue string    // the queue that caused the first OutcomeFull
}

// Fields defines the stored encoding.
func (t *Transferred) Fields(c *record.Codec) {
	record.List(c, &t.Outcomes, record.Uint[Outcome])
	c.String(&t.FullQueue)
}

// Outcome is the result of publishing one message. If a queue rejects it, the other queues still get it.
type Outcome uint8

// The outcomes. Where several apply, the last one is reported.
const (
	OutcomeRouted   Outcome = iota
	OutcomeUnrouted         // no queue matched
	OutcomeOverflow         // a queue rejected the message, as its x-overflow asks
	OutcomeFull             // a queue rejected the message at its max_messages or max_bytes
)

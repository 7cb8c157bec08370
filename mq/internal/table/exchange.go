package table

import (
	"fmt"
	"slices"
	"strings"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// ExchangeType selects how the AMQP bindings of an exchange match messages.
type ExchangeType uint8

// The types of exchanges.
const (
	TopicExchange ExchangeType = iota
	DirectExchange
	FanoutExchange
	HeadersExchange
)

var exchangeTypes = []string{TopicExchange: "topic", DirectExchange: "direct", FanoutExchange: "fanout", HeadersExchange: "headers"}

func (t ExchangeType) String() string { return exchangeTypes[t] }

// ParseExchangeType is the inverse of ExchangeType.String.
func ParseExchangeType(name string) (t ExchangeType, ok bool) {
	i := slices.Index(exchangeTypes, name)
	return ExchangeType(max(i, 0)), i >= 0
}

// Exchange is the part of a topic's definition that only exchange.declare sets. It never changes. Errors
// about exchanges start with RabbitMQ's texts, which clients match.
type Exchange struct {
	Type       ExchangeType
	Durable    bool   // only compared when the exchange is declared again; every exchange is replicated
	AutoDelete bool   // the exchange is deleted with the last binding whose source it is
	Internal   bool   // only other exchanges may publish to it
	Alternate  string // as declared; routing follows that of the TopicSpec, which an update can change
}

// Fields defines the stored encoding.
func (e *Exchange) Fields(c *record.Codec) {
	record.Uint(c, &e.Type)
	c.Bool(&e.Durable)
	c.Bool(&e.AutoDelete)
	c.Bool(&e.Internal)
	c.String(&e.Alternate)
}

// AsExchange returns the topic as AMQP clients see it. A topic that none has declared is a durable topic exchange.
func (t *Topic) AsExchange() Exchange {
	if t.Exchange == nil {
		return Exchange{Type: TopicExchange, Durable: true}
	}
	return *t.Exchange
}

// DescribeExchange names an exchange as RabbitMQ's reply texts do.
func DescribeExchange(name string) string { return "exchange '" + name + "' in vhost '/'" }

// NoExchange returns the error for a missing exchange.
func NoExchange(name string) error { return errs.New(errs.NotFound, "no %s", DescribeExchange(name)) }

// builtinPrefix starts the names of the exchanges that AMQP clients expect.
const builtinPrefix = "amq."

const exchangeDedupeWindow = 120_000 // milliseconds; for the unique IDs of other protocols

// declareBuiltinExchanges creates the exchanges that AMQP clients expect. It runs when a listener gets its
// first connection, so a cluster that never serves AMQP does not list them.
func declareBuiltinExchanges(tx *state.Tx, cmd *command.Command) {
	declare := func(name string, t ExchangeType) {
		if _, exists := topology(tx).GetTopic(builtinPrefix + name); !exists {
			createExchange(tx, cmd, builtinPrefix+name, Exchange{Type: t, Durable: true})
		}
	}
	for t := range HeadersExchange + 1 {
		declare(t.String(), t)
	}
	declare("match", HeadersExchange)
}

func createExchange(tx *state.Tx, cmd *command.Command, name string, e Exchange) {
	topic := Topic{Number: nextNumber(tx), TopicSpec: TopicSpec{DedupeWindow: exchangeDedupeWindow, Alternate: e.Alternate}, Exchange: &e}
	topic.stamp(tx, cmd)
	tx.Put(Topics, []byte(name), record.Encode(&topic))
	emitTopology(tx, "topic", name, state.Created)
}

// DeclareExchange is the payload of KindDeclareExchange.
type DeclareExchange struct {
	Name string
	Exchange
}

// Fields defines the stored encoding.
func (d *DeclareExchange) Fields(c *record.Codec) {
	c.String(&d.Name)
	d.Exchange.Fields(c)
}

// Check reports whether the command would change t, or why it would be rejected.
func (d *DeclareExchange) Check(t *Topology) (changes bool, err error) {
	topic, exists := t.GetTopic(d.Name)
	switch {
	case exists:
		return false, d.checkEquivalent(&topic)
	case strings.HasPrefix(d.Name, builtinPrefix):
		return false, errs.New(errs.Forbidden, "exchange name '%s' contains reserved prefix 'amq.*'", d.Name)
	}
	err = t.checkSubjects(d.Name, topic.Subjects(d.Name))
	return err == nil, err
}

func (d *DeclareExchange) checkEquivalent(topic *Topic) error {
	differs := func(argument string, received, current any) error {
		quote := func(value any) string {
			if value == "" {
				return "none"
			}
			return fmt.Sprintf("'%v'", value)
		}
		return errs.New(errs.FailedPrecond, "inequivalent arg '%s' for %s: received %s but current is %s",
			argument, DescribeExchange(d.Name), quote(received), quote(current))
	}

	switch current := topic.AsExchange(); {
	case d.Type != current.Type:
		return differs("type", d.Type, current.Type)
	case d.Durable != current.Durable && topic.Exchange != nil:
		return differs("durable", d.Durable, current.Durable)
	case d.AutoDelete != current.AutoDelete:
		return differs("auto_delete", d.AutoDelete, current.AutoDelete)
	case d.Internal != current.Internal:
		return differs("internal", d.Internal, current.Internal)
	case d.Alternate != current.Alternate && d.Alternate != topic.Alternate:
		return differs("alternate-exchange", d.Alternate, topic.Alternate)
	}
	return topic.checkServesAMQP(d.Name)
}

func applyDeclareExchange(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[DeclareExchange](cmd.Payload)
	if err != nil {
		return nil, err
	}
	if changes, err := p.Check(topology(tx)); !changes {
		return nil, err
	}

	createExchange(tx, cmd, p.Name, p.Exchange)
	return nil, nil
}

// DeleteExchange is the payload of KindDeleteExchange. Deleting a missing exchange succeeds.
type DeleteExchange struct {
	Name     string
	IfUnused bool // reject the command if the exchange is the source of a binding
}

// Fields defines the stored encoding.
func (d *DeleteExchange) Fields(c *record.Codec) {
	c.String(&d.Name)
	c.Bool(&d.IfUnused)
}

// Check reports whether the command would change t, or why it would be rejected.
func (d *DeleteExchange) Check(t *Topology) (changes bool, err error) {
	return t.checkExchangeDeletion(d.Name, d.IfUnused)
}

// checkExchangeDeletion reports whether an exchange exists and may be deleted, or why it may not.
func (t *Topology) checkExchangeDeletion(name string, ifUnused bool) (allowed bool, err error) {
	topic, exists := t.topics.Get(name)
	switch {
	case strings.HasPrefix(name, builtinPrefix):
		return false, errs.New(errs.Forbidden, "deletion of system %s not allowed", DescribeExchange(name))
	case !exists:
		return false, nil
	case ifUnused && topic.hasBindings():
		return false, errs.New(errs.FailedPrecond, "%s in use", DescribeExchange(name))
	}
	if err := topic.checkServesAMQP(name); err != nil {
		return false, err
	}
	err = t.CheckDeletion(&Named{Name: name}, &topic.Topic)
	return err == nil, err
}

func applyDeleteExchange(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[DeleteExchange](cmd.Payload)
	if err != nil {
		return nil, err
	}
	if changes, err := p.Check(topology(tx)); !changes {
		return nil, err
	}

	topic, _ := topology(tx).GetTopic(p.Name)
	autoDeleteExchanges(tx, deleteTopic(tx, p.Name, topic.Number))
	return nil, nil
}

// autoDeleteExchanges is given topics that have lost a binding, and deletes the auto-delete exchanges among
// them that have none left. The sources of those lose a binding in turn.
func autoDeleteExchanges(tx *state.Tx, names []string) {
	for ; len(names) > 0; names = names[1:] {
		topic, _ := topology(tx).GetTopic(names[0])
		if !topic.AsExchange().AutoDelete {
			continue
		}
		if allowed, _ := topology(tx).checkExchangeDeletion(names[0], true /* ifUnused */); allowed {
			names = append(names, deleteTopic(tx, names[0], topic.Number)...)
		}
	}
}

// checkServesAMQP rejects a topic whose messages are not stored in queues.
func (t *Topic) checkServesAMQP(name string) error {
	switch {
	case t.Log:
		return errs.New(errs.FailedPrecond, "topic %q cannot be both an event log and an AMQP exchange; use another topic", name)
	case t.Level == AtMostOnce:
		return errs.New(errs.FailedPrecond, "topic %q cannot be both at_most_once and an AMQP exchange; use another topic", name)
	}
	return nil
}

// checkAgainstAMQP rejects a topic's new definition if the name is reserved, or if the exchange or its AMQP
// bindings would stop working.
func (t *Topology) checkAgainstAMQP(name string, next *Topic) error {
	topic, exists := t.topics.Get(name)
	if !exists {
		if strings.HasPrefix(name, builtinPrefix) {
			return errs.Invalid("topic", name, "another name: the prefix amq. is reserved for the built-in AMQP exchanges")
		}
		return nil
	}

	for range t.bindingsToTopic(name) {
		return next.checkBindsExchanges(name, true /* destination */)
	}
	if topic.toTopics.Len() > 0 {
		return next.checkBindsExchanges(name, false /* destination */)
	}
	if topic.Exchange != nil || slices.ContainsFunc(topic.bindings.Values(), func(b *Binding) bool { return b.AMQP != nil }) {
		return next.checkServesAMQP(name)
	}
	return nil
}

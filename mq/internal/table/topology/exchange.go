package topology

import (
	"bytes"
	"iter"
	"maps"
	"slices"

	"nekoq/internal/vhost"
	"nekoq/mq/internal/content"
	"nekoq/services/errs"
	"nekoq/services/record"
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

	Delayed   bool          // it holds a message for its x-delay, and then matches it by Type
	Arguments content.Table // see DeclaredArguments
}

// DelayedExchange is the type with which clients declare an exchange that is Delayed.
const DelayedExchange = "x-delayed-message"

// DeclaredType returns the type as clients name it.
func (e *Exchange) DeclaredType() string {
	if e.Delayed {
		return DelayedExchange
	}
	return e.Type.String()
}

// DeclaredArguments returns the arguments of the first declaration. An alternate exchange alone needs no table,
// which older cluster versions cannot store.
func (e *Exchange) DeclaredArguments() content.Table {
	if !e.HasArguments() && e.Alternate != "" {
		return content.Table{}.Append("alternate-exchange", content.String(vhost.Local(e.Alternate)))
	}
	return e.Arguments
}

// HasArguments reports whether the encoding needs ArgumentFields.
func (e *Exchange) HasArguments() bool { return len(e.Arguments) > 0 }

// ArgumentFields encodes the fields of clusterversion.AMQPManagement, which go to the end of the enclosing record.
func (e *Exchange) ArgumentFields(c *record.Codec) {
	c.Bool(&e.Delayed)
	c.Bytes((*[]byte)(&e.Arguments))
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

// IsDelayed reports whether the topic is a DelayedExchange.
func (t *Topic) IsDelayed() bool { return t.Exchange != nil && t.Exchange.Delayed }

// DescribeExchange names an exchange as RabbitMQ's reply texts do.
func DescribeExchange(name string) string { return Describe("exchange", name) }

// NoExchange returns the error for a missing exchange.
func NoExchange(name string) error { return errs.New(errs.NotFound, "no %s", DescribeExchange(name)) }

// BuiltinPrefix starts the names of the exchanges that AMQP clients expect.
const BuiltinPrefix = "amq."

// CheckExchangeDeletion reports whether an exchange exists and may be deleted, or why it may not.
func (t *Topology) CheckExchangeDeletion(name string, ifUnused bool) (allowed bool, err error) {
	topic, exists := treesOf(t).topics.Get(name)
	switch {
	case t.IsBuiltin(name):
		return false, errs.New(errs.Forbidden, "deletion of system %s not allowed", DescribeExchange(name))
	case !exists || !topic.exists:
		return false, nil
	case ifUnused && (anyLive(t, topic.bindings) || anyLive(t, topic.toTopics)):
		return false, errs.New(errs.FailedPrecond, "%s in use", DescribeExchange(name))
	}
	if err := topic.CheckServesAMQP(name); err != nil {
		return false, err
	}
	err = t.CheckDeletion(&Named{Name: name}, &topic.Topic)
	return err == nil, err
}

// CheckServesAMQP rejects a topic whose messages are not stored in queues.
func (t *Topic) CheckServesAMQP(name string) error {
	switch {
	case t.Log:
		return errs.New(errs.FailedPrecond, "topic %q cannot be both an event log and an AMQP exchange; use another topic", name)
	case t.Level == AtMostOnce:
		return errs.New(errs.FailedPrecond, "topic %q cannot be both at_most_once and an AMQP exchange; use another topic", name)
	}
	return nil
}

// CheckAgainstAMQP rejects a topic's new definition if the name is reserved, or if the exchange or its AMQP
// bindings would stop working.
func (t *Topology) CheckAgainstAMQP(name string, next *Topic) error {
	topic, exists := treesOf(t).topics.Get(name)
	if !exists || !topic.exists {
		if t.IsBuiltin(name) {
			return errs.Invalid("topic", name, "another name: the prefix amq. is reserved for the built-in AMQP exchanges")
		}
		return nil
	}

	if topic.IsDelayed() && len(next.Producers) > 0 {
		return errs.New(errs.FailedPrecond, "topic %q cannot both be a delayed exchange and have producers; use permissions to restrict it", name)
	}
	for range t.BindingsToTopic(name) {
		return next.checkBindsExchanges(name, true /* destination */)
	}
	if anyLive(t, topic.toTopics) {
		return next.checkBindsExchanges(name, false /* destination */)
	}
	if topic.Exchange != nil || slices.ContainsFunc(topic.bindings.Values(), func(b *Binding) bool { return b.AMQP != nil && !t.isDeleted(b) }) {
		return next.CheckServesAMQP(name)
	}
	return nil
}

// AMQPBinding is the part of a binding that only queue.bind and exchange.bind set.
type AMQPBinding struct {
	Type      ExchangeType  // that of the source
	Arguments content.Table // sorted by name; they identify the binding, and a headers exchange matches them
}

// Fields defines the stored encoding.
func (b *AMQPBinding) Fields(c *record.Codec) {
	record.Uint(c, &b.Type)
	c.Bytes((*[]byte)(&b.Arguments))
}

// matchArgument says how a headers exchange combines the other arguments of a binding.
const matchArgument = "x-match"

func (b *AMQPBinding) CheckMatch() error {
	value, present := b.Arguments.Get(matchArgument)
	switch mode, isString := value.AsString(); {
	case !present || b.Type != HeadersExchange:
	case !isString:
		return errs.New(errs.FailedPrecond, "Invalid x-match field type %q; expected longstr", value.Type)
	case !slices.Contains([]string{"all", "any", "all-with-x", "any-with-x"}, mode):
		return errs.New(errs.FailedPrecond, "Invalid x-match field value <<%.40q>>; expected all, any, all-with-x, or any-with-x", mode)
	}
	return nil
}

// matchesAny reports whether one of the conditions is enough.
func (b *AMQPBinding) matchesAny() bool {
	mode, _ := b.Arguments.Get(matchArgument)
	return bytes.HasPrefix(mode.Data, []byte("any"))
}

// conditions returns the arguments that a headers exchange compares with the headers of a message.
func (b *AMQPBinding) conditions() iter.Seq2[[]byte, content.Value] {
	return func(yield func([]byte, content.Value) bool) {
		mode, _ := b.Arguments.Get(matchArgument)
		withX := bytes.HasSuffix(mode.Data, []byte("-with-x"))
		for name, value := range b.Arguments.All() {
			ignored := string(name) == matchArgument || (!withX && bytes.HasPrefix(name, []byte("x-")))
			if !ignored && !yield(name, value) {
				return
			}
		}
	}
}

// listedAs returns the AMQP binding that other protocols list as b, unless b itself exists.
func (t *Topology) listedAs(b *Binding) *Binding {
	if t.HasBinding(b) {
		return nil
	}
	for other := range t.BindingsBetween(b, &b.Pattern) {
		if other.AMQP != nil && other.Pattern == b.Pattern && other.AnyHeader == b.AnyHeader && maps.Equal(other.Headers, b.Headers) {
			return other
		}
	}
	return nil
}

// WithArguments returns b as an AMQP binding from a source of the given type. Its Headers and AnyHeader only
// show the conditions to other protocols.
func (b Binding) WithArguments(source ExchangeType, arguments content.Table) *Binding {
	b.AMQP = &AMQPBinding{Type: source, Arguments: canonicalArguments(arguments)}
	if source == HeadersExchange {
		b.Headers = map[string]string{}
		for name, value := range b.AMQP.conditions() {
			b.Headers[content.EscapeHeaderName(name)] = value.Text()
		}
		b.AnyHeader = b.AMQP.matchesAny() && len(b.Headers) > 0
	}
	return &b
}

// canonicalArguments sorts a table by name and widens its integers, so that a binding is the same however a
// client encodes it.
func canonicalArguments(arguments content.Table) (canonical content.Table) {
	values := fieldsByName(arguments)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		value := values[name]
		if n, ok := value.AsInt(); ok {
			value = content.Int(n)
		}
		canonical = canonical.Append(name, value)
	}
	return canonical
}

// fieldsByName returns the first value of each name in a table.
func fieldsByName(t content.Table) map[string]content.Value {
	values := map[string]content.Value{}
	for name, value := range t.All() {
		if _, repeated := values[string(name)]; !repeated {
			values[string(name)] = value
		}
	}
	return values
}

// CheckEndpoints rejects an AMQP binding whose source or destination is missing or cannot have it.
func (t *Topology) CheckEndpoints(b *Binding, client Client) error {
	source, exists := t.GetTopic(b.Topic)
	if !exists {
		return NoExchange(b.Topic)
	}
	if b.ToTopic == "" {
		if _, err := t.AccessQueue(b.Queue, client); err != nil {
			return err
		}
		if err := t.CheckSameHost(b.Topic, b.Queue); err != nil {
			return err
		}
		return source.CheckServesAMQP(b.Topic)
	}

	destination, exists := t.GetTopic(b.ToTopic)
	if !exists {
		return NoExchange(b.ToTopic)
	}
	if err := source.checkBindsExchanges(b.Topic, false /* destination */); err != nil {
		return err
	}
	if err := t.CheckSameHost(b.Topic, b.ToTopic); err != nil {
		return err
	}
	return destination.checkBindsExchanges(b.ToTopic, true /* destination */)
}

// checkBindsExchanges rejects a topic as an end of a binding between exchanges. A message only passes through
// the destination's bindings, so that topic must promise nothing else. A stream must know all its queues.
func (t *Topic) checkBindsExchanges(name string, destination bool) error {
	promisesMore := t.Keeps() || len(t.Producers) > 0 || t.OrderBy != "" || t.Level == ExactlyOnce
	switch {
	case t.Stream != nil:
		return errs.New(errs.FailedPrecond, "topic %q cannot be both a JetStream stream and bound to another exchange; bind queues to it", name)
	case destination && promisesMore:
		return errs.New(errs.FailedPrecond,
			"topic %q cannot both receive from another exchange and have keep_*, producers, order_by or exactly_once; set them on the source", name)
	}
	return t.CheckServesAMQP(name)
}

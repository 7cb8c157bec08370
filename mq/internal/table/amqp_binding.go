package table

import (
	"bytes"
	"cmp"
	"iter"
	"maps"
	"slices"

	"nekoq/mq/internal/content"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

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

func (b *AMQPBinding) checkMatch() error {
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
			ignored := string(name) == matchArgument || !withX && bytes.HasPrefix(name, []byte("x-"))
			if !ignored && !yield(name, value) {
				return
			}
		}
	}
}

// listedAs returns the AMQP binding that other protocols list as b, unless b itself exists.
func (t *Topology) listedAs(b *Binding) *Binding {
	if t.hasBinding(b) {
		return nil
	}
	for other := range t.bindingsBetween(b) {
		if other.AMQP != nil && other.Pattern == b.Pattern && other.AnyHeader == b.AnyHeader && maps.Equal(other.Headers, b.Headers) {
			return other
		}
	}
	return nil
}

// ChangeBinding is the payload of KindChangeBinding. Adding an existing binding and removing a missing one succeed.
type ChangeBinding struct {
	Client         Client
	Remove         bool
	Topic          string
	Queue, ToTopic string // one of them is the destination
	Key            string
	Arguments      content.Table
}

// Fields defines the stored encoding.
func (p *ChangeBinding) Fields(c *record.Codec) {
	p.Client.Fields(c)
	c.Bool(&p.Remove)
	c.String(&p.Topic)
	c.String(&p.Queue)
	c.String(&p.ToTopic)
	c.String(&p.Key)
	c.Bytes((*[]byte)(&p.Arguments))
}

// Check reports whether the command would change t, or why it would be rejected.
func (p *ChangeBinding) Check(t *Topology) (changes bool, err error) {
	bindings, err := p.plan(t)
	return len(bindings) > 0, err
}

func applyChangeBinding(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[ChangeBinding](cmd.Payload)
	if err != nil {
		return nil, err
	}
	bindings, err := p.plan(topology(tx))
	if err != nil {
		return nil, err
	}

	for _, b := range bindings {
		if p.Remove {
			removeBinding(tx, cmd, b)
		} else {
			putBinding(tx, cmd, b)
		}
	}
	return nil, nil
}

// plan returns the bindings to add or to remove.
func (p *ChangeBinding) plan(t *Topology) ([]*Binding, error) {
	source, _ := t.GetTopic(p.Topic)
	b := p.binding(source.AsExchange().Type)

	bindings := []*Binding{b}
	if p.Remove && len(p.Arguments) == 0 { // another protocol may have bound the same key
		bindings = append(bindings, &Binding{Topic: p.Topic, Queue: p.Queue, ToTopic: p.ToTopic, Pattern: p.Key})
	}
	bindings = slices.DeleteFunc(bindings, func(b *Binding) bool { return t.hasBinding(b) != p.Remove })
	if p.Remove && len(bindings) == 0 {
		return nil, nil
	}

	if err := cmp.Or(t.checkEndpoints(b, p.Client), b.AMQP.checkMatch()); err != nil {
		return nil, err
	}
	return bindings, nil
}

// binding returns the row for a source of the given type.
func (p *ChangeBinding) binding(source ExchangeType) *Binding {
	return Binding{Topic: p.Topic, Queue: p.Queue, ToTopic: p.ToTopic, Pattern: p.Key}.WithArguments(source, p.Arguments)
}

// WithArguments returns b as an AMQP binding from a source of the given type. Its Headers and AnyHeader only
// show the conditions to other protocols.
func (b Binding) WithArguments(source ExchangeType, arguments content.Table) *Binding {
	b.AMQP = &AMQPBinding{Type: source, Arguments: canonicalArguments(arguments)}
	if source == HeadersExchange {
		b.Headers = map[string]string{}
		for name, value := range b.AMQP.conditions() {
			b.Headers[escapeHeaderName(name)] = value.Text()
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

// checkEndpoints rejects an AMQP binding whose source or destination is missing or cannot have it.
func (t *Topology) checkEndpoints(b *Binding, client Client) error {
	source, exists := t.GetTopic(b.Topic)
	if !exists {
		return NoExchange(b.Topic)
	}
	if b.ToTopic == "" {
		if _, err := t.AccessQueue(b.Queue, client); err != nil {
			return err
		}
		return source.checkServesAMQP(b.Topic)
	}

	destination, exists := t.GetTopic(b.ToTopic)
	if !exists {
		return NoExchange(b.ToTopic)
	}
	if err := source.checkBindsExchanges(b.Topic, false /* destination */); err != nil {
		return err
	}
	return destination.checkBindsExchanges(b.ToTopic, true /* destination */)
}

// checkBindsExchanges rejects a topic as an end of a binding between exchanges. A message only passes through
// the destination's bindings, so that topic must promise nothing else. A stream must know all its queues.
func (t *Topic) checkBindsExchanges(name string, destination bool) error {
	switch {
	case t.Stream != nil:
		return errs.New(errs.FailedPrecond, "topic %q cannot be both a JetStream stream and bound to another exchange; bind queues to it", name)
	case destination && (t.Keeps() || len(t.Producers) > 0 || t.OrderBy != "" || t.Level == ExactlyOnce):
		return errs.New(errs.FailedPrecond,
			"topic %q cannot both receive from another exchange and have keep_*, producers, order_by or exactly_once; set them on the source", name)
	}
	return t.checkServesAMQP(name)
}

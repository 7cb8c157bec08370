package declaration

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"time"

	"nekoq/mq/api"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
)

// defaultAckTimeout is the default of RabbitMQ's consumer_timeout.
const defaultAckTimeout = 30 * time.Minute

// Import is a validated definition from RabbitMQ.
type Import interface {
	// Compare returns the state of the stored object, or why it conflicts.
	Compare(*topology.Topology) (state string, conflict error)
	// InUse reports whether clients or messages depend on the stored object.
	InUse(*amqptable.Usage) bool
	// AddTo adds the definition to a command.
	AddTo(*amqptable.ImportDefinitions)
}

// ParseImport validates a definition.
func ParseImport(d *api.Definition) (Import, error) {
	arguments, err := tableOfJSON("arguments", d.Arguments)
	if err != nil {
		return nil, err
	}
	policy, err := tableOfJSON("policy", d.Policy)
	if err != nil {
		return nil, err
	}

	switch d.Kind {
	case api.ExchangeDefinition:
		return parseExchangeImport(d, arguments, policy)
	case api.QueueDefinition:
		return parseQueueImport(d, arguments, policy)
	case api.BindingDefinition:
		return parseBindingImport(d, arguments)
	}
	return nil, errs.Invalid("kind", d.Kind, "exchange, queue or binding")
}

type exchangeImport struct{ amqptable.ExchangeImport }

func parseExchangeImport(d *api.Definition, arguments, policy content.Table) (Import, error) {
	exchange := Exchange{Name: d.Name, Type: d.Type, Durable: d.Durable, AutoDelete: d.AutoDelete, Internal: d.Internal, Arguments: arguments}
	parsed, err := exchange.Parse()
	if err != nil {
		return nil, err
	}

	alternate, err := AlternateOf(d.Name, slices.Concat(policy, arguments))
	return &exchangeImport{amqptable.ExchangeImport{DeclareExchange: *parsed, EffectiveAlternate: alternate}}, err
}

func (e *exchangeImport) AddTo(p *amqptable.ImportDefinitions) {
	p.Exchanges = append(p.Exchanges, e.ExchangeImport)
}

func (e *exchangeImport) Compare(t *topology.Topology) (string, error) {
	topic, exists := t.GetTopic(e.Name)
	switch _, err := e.Check(t); {
	case errs.Has(err, errs.Forbidden): // a built-in exchange, which the first import creates
		return api.DefinitionMissing, nil
	case !exists:
		return api.DefinitionMissing, err
	case topic.Exchange == nil:
		return "", errs.New(errs.Conflict, "a topic of another protocol has this name")
	case !e.IsAppliedTo(&topic):
		return api.DefinitionOutdated, err
	default:
		return api.DefinitionEqual, err
	}
}

type queueImport struct{ amqptable.QueueImport }

func parseQueueImport(d *api.Definition, arguments, policy content.Table) (Import, error) {
	arguments = WithoutUndefinedType(arguments)
	effective := Queue{Name: d.Name, Durable: d.Durable, AutoDelete: d.AutoDelete, Arguments: slices.Concat(policy, arguments)}
	parsed, err := effective.Parse(topology.Client{})
	if err != nil {
		return nil, err
	}

	parsed.Definition.Arguments = arguments
	return &queueImport{amqptable.QueueImport{
		Name: d.Name, Definition: *parsed.Definition, Policy: policy, MaxDeliveries: parsed.MaxDeliveries,
		AckTimeout: uint64(cmp.Or(AckTimeout(effective.Arguments), defaultAckTimeout).Milliseconds()),
	}}, nil
}

func (q *queueImport) AddTo(p *amqptable.ImportDefinitions) {
	p.Queues = append(p.Queues, q.QueueImport)
}

func (q *queueImport) Compare(t *topology.Topology) (string, error) {
	queue, exists := t.GetQueue(q.Name)
	switch {
	case !exists:
		return api.DefinitionMissing, nil
	case queue.AMQP == nil:
		return "", errs.New(errs.Conflict, "a queue of another protocol has this name")
	}

	conflict := CheckEquivalent(q.Name, &q.Definition, WithTypeOf(&q.Definition, queue.AMQP))
	if q.IsAppliedTo(&queue) {
		return api.DefinitionEqual, conflict
	}
	return api.DefinitionOutdated, conflict
}

// WithTypeOf gives a client's declaration the type of an imported queue, unless it names a type. RabbitMQ stores
// its default queue type among the arguments, as if the client had sent it.
func WithTypeOf(imported, declared *topology.AMQPQueue) *topology.AMQPQueue {
	typed := *declared
	typed.Arguments = slices.Clone(declared.Arguments).Append("x-queue-type", argumentOrDefault(imported.Arguments, "x-queue-type"))
	return &typed
}

type bindingImport struct{ amqptable.BindingImport }

func parseBindingImport(d *api.Definition, arguments content.Table) (Import, error) {
	b := &bindingImport{}
	b.ChangeBinding = amqptable.ChangeBinding{Topic: d.Name, Queue: d.Destination, Key: d.Key, Arguments: arguments}
	if d.ToExchange {
		b.Queue = ""
		b.ToTopic = d.Destination
	}

	if err := api.CheckResourceName("name", d.Name); err != nil {
		return b, err
	}
	if err := api.CheckResourceName("destination", d.Destination); err != nil {
		return b, err
	}
	return b, CheckBindingArguments(arguments)
}

func (b *bindingImport) AddTo(p *amqptable.ImportDefinitions) {
	p.Bindings = append(p.Bindings, b.BindingImport)
}

func (b *bindingImport) Compare(t *topology.Topology) (string, error) {
	missing, err := b.Check(t)
	if missing || errs.Has(err, errs.NotFound) {
		return api.DefinitionMissing, nil
	}
	return api.DefinitionEqual, err
}

// tableOfJSON converts an object. Numbers get the widest type, since comparisons ignore the width.
func tableOfJSON(field string, text json.RawMessage) (content.Table, error) {
	if len(text) == 0 {
		return nil, nil
	}

	t, err := decodeTable(text)
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "%s: not an AMQP field table: %v", field, err)
	}
	return t, nil
}

func decodeTable(text json.RawMessage) (content.Table, error) {
	var object map[string]any
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&object); err != nil {
		return nil, err
	}
	if err := checkFieldNames(object); err != nil {
		return nil, err
	}

	t, _ := valueOfJSON(object).AsTable()
	return t, t.Validate()
}

// checkFieldNames rejects a name that a table would truncate.
func checkFieldNames(v any) error {
	items, _ := v.([]any)
	fields, _ := v.(map[string]any)
	for name, item := range fields {
		if len(name) > content.MaxShortString {
			return errs.Invalid("field name", name, "at most 255 bytes")
		}
		items = append(items, item)
	}
	for _, item := range items {
		if err := checkFieldNames(item); err != nil {
			return err
		}
	}
	return nil
}

func valueOfJSON(v any) content.Value {
	switch v := v.(type) {
	case string:
		return content.String(v)
	case bool:
		return content.Bool(v)
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return content.Int(n)
		}
		f, _ := v.Float64() // infinite if it is out of range
		return content.Value{Type: content.TypeFloat64, Data: binary.BigEndian.AppendUint64(nil, math.Float64bits(f))}
	case []any:
		items := make([]content.Value, len(v))
		for i, item := range v {
			items[i] = valueOfJSON(item)
		}
		return content.Array(items...)
	case map[string]any:
		var t content.Table
		for _, name := range slices.Sorted(maps.Keys(v)) {
			t = t.Append(name, valueOfJSON(v[name]))
		}
		return content.Nested(t)
	}
	return content.Value{Type: content.TypeNull}
}

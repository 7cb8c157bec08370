// Package declaration validates the declarations of AMQP queues, exchanges and bindings, and turns them into
// commands. The AMQP listener and the import from RabbitMQ share it. Its errors start with RabbitMQ's texts.
package declaration

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"nekoq/internal/rabbitpolicy"
	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
)

const (
	// maxQueueArguments limits the encoded arguments of a queue, which every node keeps in memory.
	maxQueueArguments = 4 << 10
	// maxQueueMillis is RabbitMQ's limit for x-expires and x-message-ttl: ten years.
	maxQueueMillis = 10 * 365 * 24 * 3600 * 1000
)

// ConsumerTimeout is the argument of a queue or consumer that limits how long a delivery stays unacknowledged.
const ConsumerTimeout = "x-consumer-timeout"

// CheckConsumerTimeout validates a value of ConsumerTimeout.
func CheckConsumerTimeout(v content.Value) error { return integerIn(1, maxQueueMillis)(v) }

// AckTimeout returns the ConsumerTimeout in validated arguments, or 0 for none.
func AckTimeout(args content.Table) time.Duration {
	return time.Duration(orZero(uintArgument(args, ConsumerTimeout))) * time.Millisecond
}

// Queue is a queue.declare that is not passive.
type Queue struct {
	Name                           string
	Durable, Exclusive, AutoDelete bool
	Arguments                      content.Table
}

// queueArguments are RabbitMQ's arguments of queue.declare, with their validation. A redeclaration must repeat
// them, except for uncomparedArguments. All others belong to the application, and are stored but not compared.
var queueArguments = []struct {
	name  string
	check func(content.Value) error
}{
	{"x-expires", integerIn(1, maxQueueMillis)},
	{"x-message-ttl", integerIn(0, maxQueueMillis)},
	{"x-dead-letter-exchange", checkShortString},
	{"x-dead-letter-routing-key", checkShortString},
	{"x-dead-letter-strategy", oneOf("at-most-once", "at-least-once")},
	{"x-max-length", integerIn(0, math.MaxInt64)},
	{"x-max-length-bytes", integerIn(0, math.MaxInt64)},
	{"x-max-priority", integerIn(0, math.MaxUint8)},
	{"x-overflow", oneOf(topology.OverflowNames...)},
	{"x-single-active-consumer", checkBool},
	{ConsumerTimeout, CheckConsumerTimeout},
	{"x-queue-type", oneOf("classic", "quorum")},
	{"x-delivery-limit", integerIn(math.MinInt64, math.MaxInt64)}, // negative for no limit

	// Hints for placement and storage have no effect, because every node stores every queue on disk.
	{"x-max-in-memory-length", integerIn(0, math.MaxInt64)},
	{"x-max-in-memory-bytes", integerIn(0, math.MaxInt64)},
	{"x-queue-mode", oneOf("default", "lazy")},
	{"x-queue-version", integerIn(1, 2)},
	{"x-quorum-initial-group-size", integerIn(1, math.MaxInt64)},
	{"x-initial-cluster-size", integerIn(1, math.MaxInt64)},
	{"x-queue-leader-locator", oneOf("client-local", "balanced", "random", "least-leaders")},

	{"x-delayed-retry-type", oneOf("disabled")},
	{"x-message-deduplication", unsupported("it belongs to a plugin")},
	{"x-max-age", unsupported("it belongs to streams")},
	{"x-stream-max-segment-size-bytes", unsupported("it belongs to streams")},
	{"x-stream-filter-size-bytes", unsupported("it belongs to streams")},
}

// uncomparedArguments may differ in a redeclaration, as for RabbitMQ's classic queues. The first value stays.
var uncomparedArguments = []string{
	ConsumerTimeout, "x-dead-letter-strategy", "x-max-in-memory-length", "x-max-in-memory-bytes",
	"x-quorum-initial-group-size", "x-initial-cluster-size", "x-queue-leader-locator",
}

func integerIn(lowest, highest int64) func(content.Value) error {
	return func(v content.Value) error {
		switch n, ok := v.AsInt(); {
		case !ok:
			return fmt.Errorf("expected an integer, got type %q", v.Type)
		case n < lowest:
			return fmt.Errorf("%d is below the minimum of %d", n, lowest)
		case n > highest:
			return fmt.Errorf("%d is above the maximum of %d", n, highest)
		}
		return nil
	}
}

func oneOf(values ...string) func(content.Value) error {
	return func(v content.Value) error {
		if s, _ := v.AsString(); !slices.Contains(values, s) {
			return fmt.Errorf("expected %s, got %s", strings.Join(values, " or "), formatArgument(v))
		}
		return nil
	}
}

func checkShortString(v content.Value) error {
	if v.Type != content.TypeString || len(v.Data) > content.MaxShortString {
		return fmt.Errorf("expected a string of at most %d bytes, got %d bytes of type %q", content.MaxShortString, len(v.Data), v.Type)
	}
	return nil
}

func checkBool(v content.Value) error {
	if v.Type != content.TypeBool {
		return fmt.Errorf("expected a boolean, got type %q", v.Type)
	}
	return nil
}

func unsupported(reason string) func(content.Value) error {
	return func(content.Value) error { return errors.New("not supported, because " + reason + "; remove it") }
}

// WithoutUndefinedType removes an x-queue-type that names no type. RabbitMQ takes "undefined" and "" for the default.
func WithoutUndefinedType(args content.Table) content.Table {
	value, _ := args.Get("x-queue-type")
	if name, isString := value.AsString(); isString && rabbitpolicy.IsUndefinedType(name) {
		return args.Without("x-queue-type")
	}
	return args
}

// UseDefaultType gives the queue the default type of its virtual host, unless it names a type or is temporary.
func (m *Queue) UseDefaultType(t *topology.Topology) (used bool) {
	host, _ := t.GetVirtualHost(vhost.Of(m.Name))
	if _, typed := m.Arguments.Get("x-queue-type"); typed || host.DefaultQueueType == "" || !m.Durable || m.Exclusive || m.AutoDelete {
		return false
	}
	m.Arguments = slices.Clone(m.Arguments).Append("x-queue-type", content.String(host.DefaultQueueType))
	return true
}

// Parse validates the declaration, and returns its command.
func (m *Queue) Parse(client topology.Client) (*amqptable.DeclareQueue, error) {
	if err := api.CheckResourceName("queue", m.Name); err != nil {
		return nil, err
	}
	if err := checkQueueArguments(m.Name, m.Arguments); err != nil {
		return nil, err
	}
	if err := checkQuorumProperties(m); err != nil {
		return nil, err
	}

	args := m.Arguments
	q := &topology.AMQPQueue{
		Durable:            m.Durable && !m.Exclusive,
		AutoDelete:         m.AutoDelete,
		Arguments:          args,
		MessageTTL:         uintArgument(args, "x-message-ttl"),
		Expires:            orZero(uintArgument(args, "x-expires")),
		MaxLength:          uintArgument(args, "x-max-length"),
		MaxLengthBytes:     uintArgument(args, "x-max-length-bytes"),
		MaxPriority:        uint8(orZero(uintArgument(args, "x-max-priority"))),
		DeadLetterExchange: stringArgument(args, "x-dead-letter-exchange"),
		DeadLetterKey:      stringArgument(args, "x-dead-letter-routing-key"),
	}
	if m.Exclusive {
		q.Owner = client
	}
	if overflow := stringArgument(args, "x-overflow"); overflow != nil {
		q.Overflow = topology.Overflow(slices.Index(topology.OverflowNames, *overflow))
	}
	if value, ok := args.Get("x-single-active-consumer"); ok {
		q.SingleActive, _ = value.AsBool()
	}

	d := &amqptable.DeclareQueue{Name: m.Name, Client: client, Definition: q, MaxDeliveries: topology.UnlimitedDeliveries}
	if limit := uintArgument(args, "x-delivery-limit"); limit != nil {
		d.MaxDeliveries = min(*limit+1, d.MaxDeliveries) // RabbitMQ does not count the first delivery
	}
	return d, nil
}

func checkQueueArguments(queue string, args content.Table) error {
	if len(args) > maxQueueArguments {
		return errs.New(errs.FailedPrecond, "the queue's arguments have %d bytes, over the limit of %d; remove some", len(args), maxQueueArguments)
	}
	invalid := func(name, problem string) error {
		return errs.New(errs.FailedPrecond, "invalid arg '%s' for %s: %s", name, topology.DescribeQueue(queue), problem)
	}

	for _, argument := range queueArguments {
		if value, ok := args.Get(argument.name); ok {
			if err := argument.check(value); err != nil {
				return invalid(argument.name, err.Error())
			}
		}
	}

	switch exchange := stringArgument(args, "x-dead-letter-exchange"); {
	case exchange == nil && stringArgument(args, "x-dead-letter-routing-key") != nil:
		return invalid("x-dead-letter-routing-key", "routing_key_but_no_dlx_defined")
	case exchange != nil && *exchange != topology.DefaultExchange:
		return api.CheckResourceName("x-dead-letter-exchange", *exchange)
	}
	return nil
}

// checkQuorumProperties rejects a temporary quorum queue, as RabbitMQ does.
func checkQuorumProperties(m *Queue) error {
	var property string
	switch {
	case m.Arguments.GetString("x-queue-type") != "quorum":
		return nil
	case m.AutoDelete:
		property = "auto-delete"
	case m.Exclusive:
		property = "exclusive-owner"
	case !m.Durable:
		property = "non-durable"
	default:
		return nil
	}
	return errs.New(errs.FailedPrecond, "invalid property '%s' for %s", property, topology.DescribeQueue(m.Name))
}

// uintArgument returns nil for an absent or negative argument.
func uintArgument(args content.Table, name string) *uint64 {
	value, _ := args.Get(name)
	if n, ok := value.AsInt(); ok && n >= 0 {
		return new(uint64(n))
	}
	return nil
}

func stringArgument(args content.Table, name string) *string {
	value, _ := args.Get(name)
	if s, ok := value.AsString(); ok {
		return &s
	}
	return nil
}

func orZero[T any](p *T) (value T) {
	if p != nil {
		value = *p
	}
	return value
}

// CheckEquivalent compares a declaration with the existing queue. current is nil for a queue of another
// protocol, which counts as a durable queue of either type without other arguments. An argument may also repeat a setting.
func CheckEquivalent(queue string, received, current *topology.AMQPQueue) error {
	if current == nil {
		current = &topology.AMQPQueue{Durable: true}
		if queueType, ok := received.Arguments.Get("x-queue-type"); ok {
			current.Arguments = current.Arguments.Append("x-queue-type", queueType)
		}
	}
	if received.Owner != current.Owner {
		return topology.Locked(queue, "The exclusive property differs from that of the original declaration")
	}

	compare := func(name string, received, current content.Value) error {
		if r, c := formatArgument(received), formatArgument(current); r != c {
			return errs.New(errs.FailedPrecond, "inequivalent arg '%s' for %s: received %s but current is %s", name, topology.DescribeQueue(queue), r, c)
		}
		return nil
	}
	if err := compare("durable", content.Bool(received.Durable), content.Bool(current.Durable)); err != nil {
		return err
	}
	if err := compare("auto_delete", content.Bool(received.AutoDelete), content.Bool(current.AutoDelete)); err != nil {
		return err
	}

	for _, a := range queueArguments {
		if slices.Contains(uncomparedArguments, a.name) {
			continue
		}

		value := argumentOrDefault(received.Arguments, a.name)
		if setting, isSet := current.Settings.Get(a.name); isSet && compare(a.name, value, setting) == nil {
			continue
		}
		if err := compare(a.name, value, argumentOrDefault(current.Arguments, a.name)); err != nil {
			return err
		}
	}
	return nil
}

func argumentOrDefault(args content.Table, name string) content.Value {
	value, ok := args.Get(name)
	if !ok && name == "x-queue-type" {
		return content.String("classic")
	}
	return value
}

// formatArgument gives equal integers the same text, whatever their width.
func formatArgument(v content.Value) string {
	if _, isInt := v.AsInt(); isInt || v.Type == content.TypeBool {
		return "'" + v.Text() + "'"
	}
	if s, ok := v.AsString(); ok {
		return "'" + s + "'"
	}
	return "none"
}

// maxBindingArguments limits the encoded arguments of a binding, which every node keeps in memory.
const maxBindingArguments = 4 << 10

// CheckExchangeName validates the name of a new exchange.
func CheckExchangeName(name string) error {
	if err := api.CheckResourceName("exchange", name); err != nil {
		return err
	}
	if name == "_INBOX" || name == "_INBOX_" {
		return errs.Invalid("exchange", name, "another name: _INBOX and _INBOX_ are reserved for replies")
	}
	return nil
}

// AlternateOf returns the only argument that has an effect on the four types of exchanges. As in RabbitMQ,
// the default exchange is the same as no alternate.
func AlternateOf(exchange string, arguments content.Table) (string, error) {
	const argument = "alternate-exchange"
	value, present := arguments.Get(argument)
	name, isString := value.AsString()
	switch {
	case present && !isString:
		return "", errs.New(errs.FailedPrecond, "invalid type %q for arg '%s' in %s; use a string", value.Type, argument, topology.DescribeExchange(exchange))
	case !present || name == topology.DefaultExchange:
		return "", nil
	}
	name = vhost.Sibling(exchange, name)
	return name, api.CheckResourceName(argument, name)
}

// CheckBindingArguments limits the size of a binding.
func CheckBindingArguments(arguments content.Table) error {
	if len(arguments) > maxBindingArguments {
		return errs.New(errs.FailedPrecond, "the binding's arguments have %d bytes, over the limit of %d; match fewer or shorter headers",
			len(arguments), maxBindingArguments)
	}
	return nil
}

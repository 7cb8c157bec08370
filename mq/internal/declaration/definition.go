package declaration

import (
	"math"
	"strings"

	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/permission"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// Command declares an exchange, a queue or a binding for a caller without an AMQP connection.
type Command struct {
	Kind    command.Kind
	Payload record.Fields
	Demands []auth.Demand
	// ToCreate is needed besides Demands if the command changes the topology.
	ToCreate []auth.Demand
	// Check reports whether the command would change a topology, or why it conflicts with it.
	Check func(*topology.Topology) (changes bool, err error)
	Claim amqptable.Claim
}

// ParseDefinition validates a definition as the AMQP listener validates a method.
func ParseDefinition(t *topology.Topology, d *api.Definition) (*Command, error) {
	switch {
	case len(d.Arguments) > api.MaxDefinitionArguments:
		return nil, errs.New(errs.InvalidArgument, "arguments: %d bytes exceed the limit of %d", len(d.Arguments), api.MaxDefinitionArguments)
	case d.Kind == api.QueueDefinition && strings.HasPrefix(vhost.Local(d.Name), topology.BuiltinPrefix):
		return nil, errs.New(errs.Forbidden, "queue name '%s' contains reserved prefix 'amq.*'", vhost.Local(d.Name))
	case len(d.Key) > math.MaxUint8:
		return nil, errs.Invalid("routing_key", d.Key, "at most 255 bytes")
	case d.Kind != api.QueueDefinition && topology.IsDefaultExchange(d.Name), d.ToExchange && topology.IsDefaultExchange(d.Destination):
		return nil, errs.New(errs.Forbidden, "operation not permitted on the default exchange")
	}
	parsed, err := ParseImport(d)
	if err != nil {
		return nil, err
	}

	switch p := parsed.(type) {
	case *exchangeImport:
		e := &p.DeclareExchange
		return &Command{
			Kind: amqptable.KindDeclareExchange, Payload: e, Check: e.Check, Claim: e.Claim(t),
			Demands: permission.ToDeclareExchange(e.Name, &e.Exchange), ToCreate: permission.ToCreateExchange(e.Name, &e.Exchange),
		}, nil
	case *bindingImport:
		b := &p.ChangeBinding
		return &Command{Kind: amqptable.KindChangeBinding, Payload: b, Check: b.Check, Claim: b.Claim(t), Demands: permission.ToChangeBinding(b)}, nil
	}
	return queueCommand(t, d, parsed.(*queueImport).Definition.Arguments)
}

func queueCommand(t *topology.Topology, d *api.Definition, arguments content.Table) (*Command, error) {
	queue := Queue{Name: d.Name, Durable: d.Durable, AutoDelete: d.AutoDelete, Arguments: arguments}
	defaultType := queue.UseDefaultType(t)
	q, err := queue.Parse(topology.Client{})
	if err != nil {
		return nil, err
	}

	check := func(t *topology.Topology) (bool, error) {
		current, exists := t.GetQueue(d.Name)
		if !exists {
			return true, nil
		}
		received := new(*q.Definition)
		if current.Imported || (defaultType && current.AMQP != nil) {
			received.Arguments = arguments
			received = WithTypeOf(current.AMQP, received)
		}
		return false, CheckEquivalent(d.Name, received, current.AMQP)
	}
	return &Command{
		Kind: amqptable.KindDeclareQueue, Payload: q, Check: check, Claim: amqptable.ClaimOnQueue(q.Name),
		Demands: permission.ToDeclareQueue(q.Name, q.Definition),
	}, nil
}

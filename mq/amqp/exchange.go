package amqp

import (
	"slices"

	"nekoq/internal/vhost"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/declaration"
	"nekoq/mq/internal/permission"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/record"
	"nekoq/services/replica"
)

var errDefaultExchange = frame.AccessRefused.Errorf("operation not permitted on the default exchange")

func (ch *channel) exchangeDeclare(m *frame.ExchangeDeclare) (err error) {
	switch name := ch.conn.stored(stripNewlines(m.Exchange)); {
	case topology.IsDefaultExchange(name):
		err = errDefaultExchange
	case m.Passive:
		err = ch.conn.findExchange(name)
	default:
		err = ch.conn.declareExchange(name, m)
	}
	if err != nil {
		return err
	}
	return ch.reply(m.NoWait, &frame.ExchangeDeclareOk{})
}

func (c *connection) findExchange(name string) error {
	if err := c.authorizeAny(onExchange, name); err != nil {
		return err
	}
	topo, err := c.topology()
	if err != nil {
		return err
	}
	if _, exists := topo.GetTopic(name); !exists {
		return topology.NoExchange(name)
	}
	return nil
}

func (c *connection) declareExchange(name string, m *frame.ExchangeDeclare) error {
	exchange := declaration.Exchange{Name: name, Type: m.Type, Durable: m.Durable, AutoDelete: m.AutoDelete, Internal: m.Internal, Arguments: m.Arguments}
	if err := exchange.CheckType(); err != nil {
		return frame.CommandInvalid.Errorf("%s", errs.From(err).Message)
	}
	d, err := exchange.Parse()
	if err != nil {
		return err
	}

	if d.AutoDelete { // the queues of a dead node would take the exchange with them before the client binds its own
		c.awaitLeases(replica.Stale, overdueRenewal)
		c.awaitAutoDeletes()
	}

	demands := permission.ToDeclareExchange(name, &d.Exchange)
	toCreate := permission.ToCreateExchange(name, &d.Exchange)
	return c.ensure(amqptable.KindDeclareExchange, d, demands, toCreate...)
}

func (ch *channel) exchangeDelete(m *frame.ExchangeDelete) error {
	name := ch.conn.stored(stripNewlines(m.Exchange))
	if topology.IsDefaultExchange(name) {
		return errDefaultExchange
	}

	deletion := &amqptable.DeleteExchange{Name: name, IfUnused: m.IfUnused}
	if _, err := ch.conn.submit(amqptable.KindDeleteExchange, deletion, onExchange(auth.Admin, name), onExchange(auth.Delete, name)); err != nil {
		return err
	}
	return ch.reply(m.NoWait, &frame.ExchangeDeleteOk{})
}

// exchangeBind also serves exchange.unbind, which has the same fields.
func (ch *channel) exchangeBind(m *frame.ExchangeBind, remove bool, reply frame.Method) error {
	b := &amqptable.ChangeBinding{Remove: remove, Topic: m.Source, ToTopic: m.Destination, Key: m.RoutingKey, Arguments: m.Arguments}
	if err := ch.changeExchangeBinding(b); err != nil {
		return err
	}
	return ch.reply(m.NoWait, reply)
}

func (ch *channel) queueBind(m *frame.QueueBind) error {
	b := &amqptable.ChangeBinding{Topic: m.Exchange, Queue: m.Queue, Key: m.RoutingKey, Arguments: m.Arguments}
	if err := ch.changeQueueBinding(b); err != nil {
		return err
	}
	return ch.reply(m.NoWait, &frame.QueueBindOk{})
}

func (ch *channel) queueUnbind(m *frame.QueueUnbind) error {
	b := &amqptable.ChangeBinding{Remove: true, Topic: m.Exchange, Queue: m.Queue, Key: m.RoutingKey, Arguments: m.Arguments}
	if err := ch.changeQueueBinding(b); err != nil {
		return err
	}
	return ch.reply(false /* noWait */, &frame.QueueUnbindOk{})
}

func (ch *channel) changeExchangeBinding(b *amqptable.ChangeBinding) error {
	if b.ToTopic = ch.conn.stored(stripNewlines(b.ToTopic)); topology.IsDefaultExchange(b.ToTopic) {
		return errDefaultExchange
	}
	return ch.conn.changeBinding(b)
}

// changeQueueBinding takes the name of the channel's last queue for an empty queue, and then also for an empty key.
func (ch *channel) changeQueueBinding(b *amqptable.ChangeBinding) error {
	queue, err := ch.queueName(stripNewlines(b.Queue))
	if err != nil {
		return err
	}
	if b.Queue == "" && b.Key == "" {
		b.Key = vhost.Local(queue)
	}
	b.Queue = queue
	return ch.conn.changeBinding(b)
}

func (c *connection) changeBinding(b *amqptable.ChangeBinding) error {
	if b.Topic = c.stored(stripNewlines(b.Topic)); topology.IsDefaultExchange(b.Topic) {
		return errDefaultExchange
	}
	if err := declaration.CheckBindingArguments(b.Arguments); err != nil {
		return err
	}

	b.Client = c.session.Client()
	demands := permission.ToChangeBinding(b)
	if b.Remove {
		_, err := c.submit(amqptable.KindChangeBinding, b, demands...)
		return err
	}
	return c.ensure(amqptable.KindChangeBinding, b, demands)
}

// addition is the payload of a command that adds an object to the topology unless it exists.
type addition interface {
	record.Fields
	Check(*topology.Topology) (changes bool, err error)
	Claim(*topology.Topology) amqptable.Claim
}

// ensure submits a command only if it would change the topology or claim a migrated object, because clients
// repeat their declarations on every connection, and some before every publish. Only a change needs toCreate.
func (c *connection) ensure(kind command.Kind, a addition, demands []auth.Demand, toCreate ...auth.Demand) error {
	if err := c.authorize(demands...); err != nil {
		return err
	}

	// This node may lag, so its topology only decides whether a linearizable read is worth its time.
	if changes, _ := a.Check(c.listener.localTopology()); !changes {
		view, err := c.view()
		if err != nil {
			return err
		}
		topo := topology.Read(view)
		claims := a.Claim(topo).IsOpen(view)
		view.Release()

		changes, err := a.Check(topo)
		if !changes && !claims {
			return err
		}
		if !changes {
			toCreate = nil
		}
	}

	if err := memory.CheckHeap(); err != nil {
		return err
	}
	return declaration.WithPolicy(c.listener.localTopology, a, func() error {
		_, err := c.submit(kind, a, slices.Concat(demands, toCreate)...)
		return err
	})
}

package amqp

import (
	"crypto/rand"
	"math"
	"strings"
	"time"

	"nekoq/internal/queueowner"
	"nekoq/internal/sleep"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/declaration"
	"nekoq/mq/internal/permission"
	"nekoq/mq/internal/session"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// closeQueues runs once, after all channels have closed and before the client gets close-ok.
func (c *connection) closeQueues() {
	client, lease := c.session.Client(), c.session.Context()
	for more := c.ownsQueues.Load(); more; {
		result, err := session.SubmitFor[queuetable.BatchResult](c.ctx, c.session, amqptable.KindCloseClient, &client)
		more = result.More
		if err != nil && lease.Err() == nil { // otherwise they end with the lease
			c.listener.deps.Logger.Error("amqp: failed to release the queues of a closed connection", "error", err)
			more = errs.From(err).Retryable() && sleep.For(lease, time.Second)
		}
	}
}

// view returns a linearizable view, which the caller must release.
func (c *connection) view() (*state.View, error) {
	view, _, err := c.listener.deps.Replica.View(c.ctx, replica.Linearizable)
	return view, err
}

// topology returns the topology of a linearizable view.
func (c *connection) topology() (*topology.Topology, error) {
	return replica.Read(c.ctx, c.listener.deps.Replica, replica.Linearizable, topology.Read)
}

// stripNewlines cleans a name as RabbitMQ does in methods that change the topology.
var stripNewlines = strings.NewReplacer("\r", "", "\n", "").Replace

// queueName returns a stored name. The empty name stands for the channel's most recently declared queue.
func (ch *channel) queueName(name string) (string, error) {
	switch {
	case name != "":
		return ch.conn.stored(name), nil
	case ch.lastQueue == "":
		return "", frame.NotFound.Errorf("no previously declared queue")
	}
	return ch.lastQueue, nil
}

func (ch *channel) queueDeclare(m *frame.QueueDeclare) (err error) {
	if isReplyAddress(m.Queue) {
		return ch.declareReplyAddress(m)
	}

	var status amqptable.QueueStatus
	switch m.Queue = stripNewlines(m.Queue); {
	case m.Passive:
		status, err = ch.conn.findQueue(ch.conn.stored(m.Queue))
	case strings.HasPrefix(m.Queue, "amq."):
		err = frame.AccessRefused.Errorf("queue name '%s' contains reserved prefix 'amq.*'", m.Queue)
	default:
		status, err = ch.conn.declareQueue(m)
	}
	if err != nil {
		return err
	}

	ch.lastQueue = ch.conn.stored(m.Queue)
	return ch.reply(m.NoWait, &frame.QueueDeclareOk{Queue: m.Queue, MessageCount: saturate(status.Ready), ConsumerCount: saturate(status.Consumers)})
}

func saturate(count uint64) uint32 { return uint32(min(count, math.MaxUint32)) }

func (c *connection) findQueue(name string) (amqptable.QueueStatus, error) {
	if err := c.authorizeAny(onQueue, name); err != nil {
		return amqptable.QueueStatus{}, err
	}
	return c.useQueue(name)
}

// useQueue returns the status of a queue. It submits a command only to restart the timer of x-expires, or to
// claim a migrated queue.
func (c *connection) useQueue(name string) (amqptable.QueueStatus, error) {
	view, err := c.view()
	if err != nil {
		return amqptable.QueueStatus{}, err
	}
	status, err := amqptable.ReadQueueStatus(view, name, c.session.Client())
	claims := status.Imported && amqptable.ClaimOnQueue(name).IsOpen(view)
	view.Release()
	if err != nil {
		return status, err
	}

	isExpiring := status.Definition != nil && status.Definition.Expires != 0 && status.Consumers == 0
	if !claims && !isExpiring {
		return status, nil
	}
	return submitFor[amqptable.QueueStatus](c, amqptable.KindDeclareQueue, &amqptable.DeclareQueue{Name: name, Client: c.session.Client()})
}

func (c *connection) declareQueue(m *frame.QueueDeclare) (status amqptable.QueueStatus, err error) {
	if m.Queue == "" {
		o, err := c.listener.deps.Owners.Caller(c.ctx)
		if err != nil {
			return status, err
		}
		m.Queue = queueowner.Prefix(o.User, o.Created) + rand.Text()
	}

	m.Arguments = declaration.WithoutUndefinedType(m.Arguments)
	queue := declaration.Queue{Name: c.stored(m.Queue), Durable: m.Durable, Exclusive: m.Exclusive, AutoDelete: m.AutoDelete, Arguments: m.Arguments}
	defaultType := queue.UseDefaultType(c.listener.localTopology())
	d, err := queue.Parse(c.session.Client())
	if err != nil {
		return status, err
	}

	if status, err = c.ensureQueue(d); err != nil {
		return status, err
	}
	if status.Imported || (defaultType && status.Definition != nil) {
		d.Definition.Arguments = m.Arguments
		d.Definition = declaration.WithTypeOf(status.Definition, d.Definition)
	}
	return status, declaration.CheckEquivalent(d.Name, d.Definition, status.Definition)
}

// ensureQueue creates a queue unless it exists.
func (c *connection) ensureQueue(d *amqptable.DeclareQueue) (status amqptable.QueueStatus, err error) {
	demands := permission.ToDeclareQueue(d.Name, d.Definition)
	if d.Definition.AutoDelete || d.Definition.Owner == d.Client {
		demands = c.resolve(demands, d.Name)
	}

	// This node may lag, so its topology only decides whether a linearizable read is worth its time.
	if _, exists := c.listener.localTopology().GetQueue(d.Name); exists {
		if err := c.authorize(demands...); err != nil {
			return status, err
		}
		if status, err = c.useQueue(d.Name); !errs.Has(err, errs.NotFound) {
			return status, err
		}
	}

	if err := memory.CheckHeap(); err != nil {
		return status, err
	}
	if d.Definition.Owner == d.Client {
		c.ownsQueues.Store(true)
	}
	err = declaration.WithPolicy(c.listener.localTopology, d, func() (err error) {
		status, err = submitFor[amqptable.QueueStatus](c, amqptable.KindDeclareQueue, d, demands...)
		return err
	})
	return status, err
}

func (ch *channel) queueDelete(m *frame.QueueDelete) error {
	name, err := ch.queueName(stripNewlines(m.Queue))
	if err != nil {
		return err
	}

	deletion := &amqptable.DeleteQueueIf{Name: name, Client: ch.conn.session.Client(), Unused: m.IfUnused, Empty: m.IfEmpty}
	result, err := submitFor[queuetable.BatchResult](ch.conn, amqptable.KindDeleteQueueIf, deletion, onQueue(auth.Admin, name), onQueue(auth.Delete, name))
	if err != nil {
		return err
	}
	return ch.reply(m.NoWait, &frame.QueueDeleteOk{MessageCount: saturate(result.Count)})
}

func (ch *channel) queuePurge(m *frame.QueuePurge) error {
	name, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}
	purged, err := ch.conn.purgeQueue(name)
	if err != nil {
		return err
	}
	return ch.reply(m.NoWait, &frame.QueuePurgeOk{MessageCount: saturate(purged)})
}

// purgeQueue deletes the ready messages in batches. It spares later ones, so that producers cannot prolong it.
func (c *connection) purgeQueue(name string) (purged uint64, err error) {
	demands := permission.ToPurge(name)
	if err := c.authorize(demands...); err != nil {
		return 0, err
	}
	view, err := c.view()
	if err != nil {
		return 0, err
	}
	purge := &queuetable.Purge{Queue: name, Before: stored.ID{Revision: view.Revision() + 1}}
	_, err = topology.Read(view).AccessQueue(name, c.session.Client())
	view.Release()

	for result := (queuetable.BatchResult{More: true}); result.More && err == nil; purged += result.Count {
		result, err = submitFor[queuetable.BatchResult](c, queuetable.KindPurge, purge, demands...)
	}
	return purged, err
}

package amqptable

import (
	"bytes"
	"math"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/vhost"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// ImportSystem names the migration that may use these commands.
const ImportSystem = migrationtable.RabbitMQ

// ImportDefinitions is the payload of KindImportDefinitions. The command skips each object that it cannot
// change, and stops at its budget, so the caller must compare the topology afterwards. While the migration
// opens NekoQ, the command also empties Unclaimed and ends the suspensions.
type ImportDefinitions struct {
	Fence     migrationtable.Fence
	Remove    bool
	Exchanges []ExchangeImport
	Queues    []QueueImport
	Bindings  []BindingImport
}

// Fields defines the stored encoding.
func (p *ImportDefinitions) Fields(c *record.Codec) {
	p.Fence.Fields(c)
	c.Bool(&p.Remove)
	record.List(c, &p.Exchanges, record.Struct[ExchangeImport])
	record.List(c, &p.Queues, record.Struct[QueueImport])
	record.List(c, &p.Bindings, record.Struct[BindingImport])
	if c.Since(clusterversion.AMQPManagement, slices.ContainsFunc(p.Exchanges, func(e ExchangeImport) bool { return e.HasArguments() })) {
		for i := range p.Exchanges {
			p.Exchanges[i].ArgumentFields(c)
		}
	}
}

func applyImportDefinitions(tx *state.Tx, cmd *command.Command, p ImportDefinitions) ([]byte, error) {
	if repeat, err := p.Fence.Check(tx); repeat || err != nil {
		return nil, err
	}

	migration, _ := migrationtable.Get(tx, ImportSystem) // Check has decoded it
	if migration.Phase == migrationtable.Opening && tx.AtLeastVersion(clusterversion.AMQPManagement) {
		stored.DeleteRows(tx, Unclaimed, []byte{0}, []byte{math.MaxUint8}, math.MaxInt)
	}
	if migration.Phase == migrationtable.Opening && tx.AtLeastVersion(clusterversion.SuspendedLimits) {
		openQueues(tx)
	}

	apply := func(object importedObject) {
		switch {
		case tx.OverBudget():
		case p.Remove:
			removeImported(tx, cmd, object)
		default:
			putImported(tx, cmd, object)
		}
	}
	declareBuiltinExchanges(tx, cmd, vhost.Default)
	for i := range p.Exchanges {
		apply(&p.Exchanges[i])
	}
	for i := range p.Queues {
		apply(&p.Queues[i])
	}
	for i := range p.Bindings {
		apply(&p.Bindings[i])
	}

	tx.Note(state.Note{}) // the fence alone needs no audit record
	p.Fence.Commit(tx)
	return nil, nil
}

// openQueues starts the timers of the imported queues again, so that none has counted the time of the migration.
func openQueues(tx *state.Tx) {
	for name, queue := range topology.Of(tx).Queues() {
		if !queue.Imported {
			continue
		}
		group, _ := topology.Of(tx).GetGroup(name, topology.DefaultGroup)
		queuetable.EndSuspension(tx, &queue, group.Number)
		queuetable.RenewQueue(tx, name, &queue) // also if the migration began below version 5, or this is repeated
	}
}

type importedObject interface {
	put(*state.Tx, *command.Command)
	removeIfUnused(*state.Tx, *command.Command)
	exists(*topology.Topology) bool
	Claim(*topology.Topology) Claim
}

func putImported(tx *state.Tx, cmd *command.Command, object importedObject) {
	existed := object.exists(topology.Of(tx))
	object.put(tx, cmd)
	if !existed && object.exists(topology.Of(tx)) && tx.AtLeastVersion(clusterversion.AMQPManagement) {
		tx.Put(Unclaimed, object.Claim(topology.Of(tx)), nil)
	}
}

// removeImported spares an object that a client has declared or filled since the caller read the Usage.
func removeImported(tx *state.Tx, cmd *command.Command, object importedObject) {
	claim := object.Claim(topology.Of(tx))
	if !tx.AtLeastVersion(clusterversion.AMQPManagement) || claim.IsOpen(tx) {
		object.removeIfUnused(tx, cmd)
	}
	if !object.exists(topology.Of(tx)) {
		claim.take(tx)
	}
}

// cascades reports whether a removal also deletes auto-delete exchanges, which a client may have declared.
func cascades(tx *state.Tx) bool { return !tx.AtLeastVersion(clusterversion.AMQPManagement) }

func (e *ExchangeImport) exists(t *topology.Topology) bool {
	_, exists := t.GetTopic(e.Name)
	return exists
}

func (q *QueueImport) exists(t *topology.Topology) bool {
	_, exists := t.GetQueue(q.Name)
	return exists
}

func (b *BindingImport) exists(t *topology.Topology) bool { return t.HasBinding(b.bindingIn(t)) }

// ExchangeImport is an exchange with its policy.
type ExchangeImport struct {
	DeclareExchange
	EffectiveAlternate string
}

// Fields defines the stored encoding.
func (e *ExchangeImport) Fields(c *record.Codec) {
	c.String(&e.Name)
	e.Exchange.Fields(c)
	c.String(&e.EffectiveAlternate)
}

// IsAppliedTo reports whether an exchange with an equivalent declaration needs no update.
func (e *ExchangeImport) IsAppliedTo(topic *topology.Topic) bool {
	return topic.Alternate == e.EffectiveAlternate || topic.Policy.Alternate != ""
}

func (e *ExchangeImport) put(tx *state.Tx, cmd *command.Command) {
	missing, err := e.Check(topology.Of(tx))
	if err != nil {
		return
	}
	if missing {
		createExchange(tx, cmd, e.Name, e.Exchange)
		topology.ReapplyPolicies(tx, vhost.Of(e.Name))
	}

	if topic, _ := topology.Of(tx).GetTopic(e.Name); topic.Exchange != nil && !e.IsAppliedTo(&topic) {
		topic.Alternate = e.EffectiveAlternate
		topic.Touch(tx, cmd)
		tx.Put(topology.Topics, []byte(e.Name), record.Encode(&topic))
		topology.Emit(tx, "topic", e.Name, state.SetAction(true))
	}
}

func (e *ExchangeImport) removeIfUnused(tx *state.Tx, _ *command.Command) {
	topic, _ := topology.Of(tx).GetTopic(e.Name)
	if topic.IsDelayed() && queuetable.StoredCount(tx, topic.Number).Delayed > 0 {
		return
	}
	if allowed, _ := topology.Of(tx).CheckExchangeDeletion(e.Name, true /* ifUnused */); allowed && !topic.Keeps() && topic.Stream == nil {
		topology.DeleteTopic(tx, e.Name, topic.Number, cascades(tx))
	}
}

// QueueImport is a queue with its policy.
type QueueImport struct {
	Name          string
	Definition    topology.AMQPQueue // its Arguments are as declared, and its other fields include the policy
	Policy        content.Table
	MaxDeliveries uint64
	AckTimeout    uint64 // milliseconds, for the consumers of other protocols
}

// Fields defines the stored encoding.
func (q *QueueImport) Fields(c *record.Codec) {
	c.String(&q.Name)
	q.Definition.Fields(c)
	c.Bytes((*[]byte)(&q.Policy))
	c.Uint(&q.MaxDeliveries)
	c.Uint(&q.AckTimeout)
}

// IsAppliedTo reports whether a queue with an equivalent declaration needs no update.
func (q *QueueImport) IsAppliedTo(queue *topology.Queue) bool {
	return queue.Imported && (queue.IsConfigured() || bytes.Equal(queue.Policy, q.Policy))
}

// put expects that the caller has compared the declarations. It only rules out what would corrupt the queue.
func (q *QueueImport) put(tx *state.Tx, cmd *command.Command) {
	queue, exists := topology.Of(tx).GetQueue(q.Name)
	switch {
	case !exists && (topology.CheckMaxQueues(tx, q.Name) != nil || topology.CheckNewQueue(tx, q.Name) != nil):
		return
	case !exists:
		queue.DropDead = true
	case queue.AMQP == nil, queue.Exclusive(), q.IsAppliedTo(&queue),
		queue.AMQP.MaxPriority != q.Definition.MaxPriority, queue.AMQP.SingleActive != q.Definition.SingleActive:
		return
	}

	if !queue.Imported {
		queue.MaxBytes = unlimitedBytes
	}
	if queue.IsConfigured() { // NekoQ's policies and settings win
		queue.AMQP = new(*queue.AMQP)
		queue.AMQP.Arguments = q.Definition.Arguments
	} else {
		queue.AMQP = &q.Definition
		queue.Policy = q.Policy
		queue.MaxDeliveries = q.MaxDeliveries
	}
	queue.Imported = true
	queue.HeldFor = q.AckTimeout
	queue.Touch(tx, cmd)
	tx.Put(topology.Queues, []byte(q.Name), record.Encode(&queue))
	if !exists {
		topology.PutNumberedGroup(tx, cmd, q.Name, topology.DefaultGroup, queuetable.NextCyclicNumber(tx))
	}

	group, _ := topology.Of(tx).GetGroup(q.Name, topology.DefaultGroup)
	queuetable.ReadUse(tx, group.Number).Write(tx, group.Number, queue.Expires())
	if exists {
		queuetable.WatchConsumers(tx, &queue, group.Number)
	} else {
		queuetable.Suspend(tx, &queue, group.Number)
	}
	topology.ReapplyPolicies(tx, vhost.Of(q.Name))
	topology.Emit(tx, "queue", q.Name, state.SetAction(exists), q.Name)
}

func (q *QueueImport) removeIfUnused(tx *state.Tx, cmd *command.Command) {
	if queue, _ := topology.Of(tx).GetQueue(q.Name); !queue.Imported || isBusy(tx, topology.Of(tx), q.Name) {
		return
	}
	if !cascades(tx) {
		for _, b := range slices.Collect(topology.Of(tx).BindingsOfQueue(q.Name)) {
			claimOnBinding(b).take(tx)
			topology.DeleteBinding(tx, cmd, b)
		}
	}
	DeleteQueue(tx, q.Name)
}

// awaitsCutOver reports whether a queue's clients may still use RabbitMQ, so that it only seems unused here.
// After an abort, that lasts until one of them has declared it, and its suspension has ended.
func awaitsCutOver(tx *state.Tx, name string, queue *topology.Queue) (bool, error) {
	if !queue.Imported {
		return false, nil
	}
	if tx.AtLeastVersion(clusterversion.AMQPManagement) && ClaimOnQueue(name).IsOpen(tx) {
		return true, nil
	}
	if group, _ := topology.Of(tx).GetGroup(name, topology.DefaultGroup); queuetable.IsSuspended(tx, queue, group.Number) {
		return true, nil
	}
	migration, err := migrationtable.Get(tx, ImportSystem)
	return migration.InProgress(), err
}

// BindingImport is a binding. Its Client and Remove are zero.
type BindingImport struct{ ChangeBinding }

func (b *BindingImport) put(tx *state.Tx, cmd *command.Command) {
	missing, _ := b.plan(topology.Of(tx))
	for _, binding := range missing {
		topology.PutBinding(tx, cmd, binding)
	}
}

func (b *BindingImport) removeIfUnused(tx *state.Tx, cmd *command.Command) {
	switch binding := b.bindingIn(topology.Of(tx)); {
	case !topology.Of(tx).HasBinding(binding):
	case cascades(tx):
		topology.RemoveBinding(tx, cmd, binding)
	default:
		topology.DeleteBinding(tx, cmd, binding)
	}
}

// ImportMessages is the payload of KindImportMessages, which appends all its messages to one queue, or none.
// RabbitMQ has routed them already. Unlike a publish, it never evicts a message to make room.
type ImportMessages struct {
	Fence    migrationtable.Fence
	Queue    string
	Messages [][]byte // results of NewAMQPMessage, encoded by EncodeMessage
}

// Fields defines the stored encoding.
func (p *ImportMessages) Fields(c *record.Codec) {
	p.Fence.Fields(c)
	c.String(&p.Queue)
	record.List(c, &p.Messages, (*record.Codec).Bytes)
}

func applyImportMessages(tx *state.Tx, cmd *command.Command, p ImportMessages) ([]byte, error) {
	if repeat, err := p.Fence.Check(tx); repeat || err != nil {
		return nil, err
	}
	queue, _ := topology.Of(tx).GetQueue(p.Queue)
	if !queue.Imported {
		return nil, topology.NotFound("imported queue", p.Queue)
	}

	if err := queuetable.AppendRouted(tx, p.Queue, p.Messages, uint64(cmd.Time)/1e6); err != nil {
		return nil, err
	}

	// The queue may be older than this migration, or than cluster version 5.
	if group, exists := topology.Of(tx).GetGroup(p.Queue, topology.DefaultGroup); exists {
		queuetable.Suspend(tx, &queue, group.Number)
	}
	p.Fence.Commit(tx)
	return nil, nil
}

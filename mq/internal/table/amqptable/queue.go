package amqptable

import (
	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// DeclareQueue is the payload of KindDeclareQueue, which creates a queue or counts as a use of an existing
// one. The result is a QueueStatus, whose definition the caller must compare with its own.
type DeclareQueue struct {
	Name          string
	Client        topology.Client
	Definition    *topology.AMQPQueue // nil for a passive declaration
	MaxDeliveries uint64

	PolicyRevision uint64      // see PolicyScan
	Config         QueueConfig // of a new queue, unless PolicyRevision is 0
}

// Fields defines the stored encoding.
func (d *DeclareQueue) Fields(c *record.Codec) {
	c.String(&d.Name)
	d.Client.Fields(c)
	record.Optional(c, &d.Definition, record.Struct[topology.AMQPQueue])
	c.Uint(&d.MaxDeliveries)
	if c.Since(clusterversion.AMQPManagement, d.PolicyRevision != 0) {
		c.Uint(&d.PolicyRevision)
		d.Config.Fields(c)
	}
}

// QueueStatus describes a queue and its default group.
type QueueStatus struct {
	Ready, Consumers uint64
	Definition       *topology.AMQPQueue // nil for a queue of another protocol
	Imported         bool
}

// Fields defines the stored encoding.
func (s *QueueStatus) Fields(c *record.Codec) {
	c.Uint(&s.Ready)
	c.Uint(&s.Consumers)
	record.Optional(c, &s.Definition, record.Struct[topology.AMQPQueue])
	if c.More(s.Imported || s.Definition.HasSettings()) {
		c.Bool(&s.Imported)
	}
	if s.Definition != nil && c.More(s.Definition.HasSettings()) {
		c.Bytes((*[]byte)(&s.Definition.Settings))
	}
}

// ReadQueueStatus returns the result of a passive declaration, without counting as a use.
func ReadQueueStatus(v *state.View, name string, client topology.Client) (QueueStatus, error) {
	queue, err := topology.Read(v).AccessQueue(name, client)
	if err != nil {
		return QueueStatus{}, err
	}

	status := QueueStatus{Definition: queue.AMQP, Imported: queue.Imported}
	if group, ok := topology.Read(v).GetGroup(name, topology.DefaultGroup); ok {
		status.Ready = queuetable.ReadyMessages(v, group.Number)
		status.Consumers = queuetable.ConsumerCount(v, group.Number)
	}
	return status, nil
}

func applyDeclareQueue(tx *state.Tx, cmd *command.Command, p DeclareQueue) ([]byte, error) {
	connectionless := p.Client == topology.Client{} && tx.AtLeastVersion(clusterversion.AMQPManagement)
	if err := CheckLease(tx, p.Client.Lease); err != nil && !connectionless {
		return nil, err
	}
	if _, exists := topology.Of(tx).GetQueue(p.Name); !exists && p.Definition != nil {
		return p.create(tx, cmd)
	}
	queue, err := topology.Of(tx).AccessQueue(p.Name, p.Client)
	if err != nil {
		return nil, err
	}

	ClaimOnQueue(p.Name).take(tx)
	queuetable.RenewQueue(tx, p.Name, &queue)
	tx.Note(state.Note{})

	status := QueueStatus{Definition: queue.AMQP, Imported: queue.Imported}
	if group, ok := topology.Of(tx).GetGroup(p.Name, topology.DefaultGroup); ok {
		count := queuetable.StoredCount(tx, group.Number)
		status.Ready = queuetable.CountReady(tx, group.Number, &count)
		status.Consumers = queuetable.ConsumerCount(tx, group.Number)
	}
	return record.Encode(&status), nil
}

func (d *DeclareQueue) create(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	if err := topology.CheckNewQueue(tx, d.Name); err != nil {
		return nil, err
	}
	if err := checkPolicyRevision(tx, d.Name, d.PolicyRevision); err != nil {
		return nil, err
	}
	if err := topology.CheckMaxQueues(tx, d.Name); err != nil {
		return nil, err
	}

	spec := topology.QueueSpec{MaxBytes: unlimitedBytes, HeldFor: topology.DefaultAckTimeout, MaxDeliveries: d.MaxDeliveries, DropDead: true}
	if !tx.AtLeastVersion(clusterversion.AMQPManagement) {
		spec.MaxBytes = legacyMaxBytes(d.Definition)
	}

	queue := topology.Queue{QueueSpec: spec, AMQP: d.Definition}
	if d.PolicyRevision != 0 {
		d.Config.setOn(&queue)
	}
	queue.Touch(tx, cmd)
	tx.Put(topology.Queues, []byte(d.Name), record.Encode(&queue))
	if queue.Exclusive() {
		tx.Put(Owned, queueKey(queue.AMQP.Owner, d.Name), nil)
	}
	topology.PutNumberedGroup(tx, cmd, d.Name, topology.DefaultGroup, queuetable.NextCyclicNumber(tx))
	queuetable.RenewQueue(tx, d.Name, &queue)
	topology.Emit(tx, "queue", d.Name, state.Created, d.Name)
	return record.Encode(&QueueStatus{Definition: queue.AMQP}), nil
}

// DeleteQueueIf is the payload of KindDeleteQueueIf, which ignores a missing queue. The result is a
// BatchResult with the number of ready messages. It and the conditions cover all groups of the queue.
type DeleteQueueIf struct {
	Name          string
	Client        topology.Client
	Unused, Empty bool
}

// Fields defines the stored encoding.
func (d *DeleteQueueIf) Fields(c *record.Codec) {
	c.String(&d.Name)
	d.Client.Fields(c)
	c.Bool(&d.Unused)
	c.Bool(&d.Empty)
}

func applyDeleteQueueIf(tx *state.Tx, p DeleteQueueIf) ([]byte, error) {
	queue, exists := topology.Of(tx).GetQueue(p.Name)
	if !exists {
		return record.Encode(&queuetable.BatchResult{}), nil
	}
	if err := queue.CheckOwner(p.Name, p.Client); err != nil {
		return nil, err
	}

	var ready, waiting uint64
	var used bool
	for _, group := range topology.Of(tx).GroupsOf(p.Name) {
		count := queuetable.StoredCount(tx, group.Number)
		ready += queuetable.CountReady(tx, group.Number, &count)
		waiting += count.Delayed + count.Prepared + count.Dead
		_, hasWebhook := tx.Get(topology.Webhooks, topology.GroupKey(p.Name, group.Name))
		used = used || hasWebhook || queuetable.ConsumerCount(tx, group.Number) > 0
	}
	switch {
	case p.Empty && ready+waiting > 0:
		return nil, errs.New(errs.FailedPrecond, "%s not empty", topology.DescribeQueue(p.Name))
	case p.Unused && used:
		return nil, errs.New(errs.FailedPrecond, "%s in use", topology.DescribeQueue(p.Name))
	}

	DeleteQueue(tx, p.Name)
	return record.Encode(&queuetable.BatchResult{Count: ready}), nil
}

// DeleteQueue deletes an existing queue with its groups, consumers and bindings.
func DeleteQueue(tx *state.Tx, name string) {
	for _, group := range topology.Of(tx).GroupsOf(name) {
		DropConsumers(tx, group.Number)
		queuetable.DropGroup(tx, name, group.Name, group.Number)
	}
	topology.UnbindQueue(tx, name)
	ClaimOnQueue(name).take(tx)
	if queue, _ := topology.Of(tx).GetQueue(name); queue.Exclusive() {
		tx.DeleteFound(Owned, queueKey(queue.AMQP.Owner, name))
	}

	topology.Emit(tx, "queue", name, state.Deleted, name)
	tx.Delete(topology.Queues, []byte(name))
}

// MinPostponement keeps a short x-expires from flooding the log during a migration. It is in milliseconds.
const MinPostponement = 60_000

// DeadLetterGrace is how long an unused queue waits for its last messages to reach their dead-letter exchange, in
// milliseconds. Clients give a delay queue an x-expires as short as its TTL, but they publish only after they have
// declared it, and the timers of messages are rounded up.
const DeadLetterGrace = 500

// expireQueue fires a DueQueue timer, unless an earlier timer of the command has removed it.
func expireQueue(tx *state.Tx, key []byte, p *queuetable.FireTimers) (done bool, err error) {
	group := stored.ReadGroup(key)
	queue := topology.QueueOf(tx, group)
	at := queuetable.ReadUse(tx, group).ExpiresAt
	if at == 0 {
		return true, nil
	}

	at = p.UnusedAt(tx, &queue, at)
	hasDelayedMessages := queue.Forwards() && queuetable.StoredCount(tx, group).Messages > 0
	if hasDelayedMessages && tx.AtLeastVersion(clusterversion.LastDeadLetters) {
		at += DeadLetterGrace
	}
	if queuetable.Postpone(tx, at, p.Now, queuetable.DueQueue, key) {
		return true, nil
	}

	switch waits, err := awaitsCutOver(tx, topology.QueueNameOf(tx, group), &queue); {
	case err != nil:
		return false, err
	case waits:
		queuetable.ReadUse(tx, group).Write(tx, group, max(queue.Expires(), MinPostponement))
	default:
		DeleteQueue(tx, topology.QueueNameOf(tx, group))
	}
	return true, nil
}

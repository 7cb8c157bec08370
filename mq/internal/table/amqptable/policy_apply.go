package amqptable

import (
	"math"

	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// QueueConfig is the part of a queue's row that follows from its arguments, settings and policies. Commands
// carry it, because matching a pattern can time out.
type QueueConfig struct {
	Definition    topology.AMQPQueue
	Policy        content.Table
	Applied       topology.AppliedPolicies
	MaxDeliveries uint64
}

// Fields defines the stored encoding.
func (q *QueueConfig) Fields(c *record.Codec) {
	q.Definition.Fields(c)
	c.Bytes((*[]byte)(&q.Definition.Settings))
	c.Bytes((*[]byte)(&q.Policy))
	q.Applied.Fields(c)
	c.Uint(&q.MaxDeliveries)
}

func (q *QueueConfig) setOn(queue *topology.Queue) {
	queue.AMQP = &q.Definition
	queue.Policy = q.Policy
	queue.Applied = q.Applied
	queue.MaxDeliveries = q.MaxDeliveries
}

// AnyRevision is the Revision of a ConfigureQueue whose queue an earlier step has set.
const AnyRevision = math.MaxUint64

// ConfigureQueue is the payload of KindConfigureQueue.
type ConfigureQueue struct {
	Name                     string
	Revision, PolicyRevision uint64 // of the queue and the policies from which Config was computed
	Config                   QueueConfig
}

// Fields defines the stored encoding.
func (p *ConfigureQueue) Fields(c *record.Codec) {
	c.String(&p.Name)
	c.Uint(&p.Revision)
	c.Uint(&p.PolicyRevision)
	p.Config.Fields(c)
}

func applyConfigureQueue(tx *state.Tx, p ConfigureQueue) ([]byte, error) {
	queue, exists := topology.Of(tx).GetQueue(p.Name)
	if !exists {
		return nil, topology.NotFound("queue", p.Name)
	}
	if p.Revision == AnyRevision {
		p.Revision = queue.Revision
	}
	if err := topology.CheckChange("queue", p.Name, queue.Revision, false /* equal */, true /* change */, &p.Revision); err != nil {
		return nil, err
	}
	if err := checkPolicyRevision(tx, p.Name, p.PolicyRevision); err != nil {
		return nil, err
	}
	if group, ok := topology.Of(tx).GetGroup(p.Name, topology.DefaultGroup); queue.AMQP == nil && (!ok || group.Consumer != nil) {
		return nil, errs.New(errs.FailedPrecond,
			"queue %q has only named consumer groups or belongs to JetStream; update its ttl, max_messages or max_deliveries instead", p.Name)
	}

	p.put(tx, queue)
	topology.Emit(tx, "queue", p.Name, state.SetAction(true), p.Name)
	return nil, nil
}

// put keeps the queue's Actor, who may be its owner.
func (p *ConfigureQueue) put(tx *state.Tx, old topology.Queue) {
	queue := old
	p.Config.setOn(&queue)
	queue.Revision = tx.Next()
	tx.Put(topology.Queues, []byte(p.Name), record.Encode(&queue))
	queuetable.EnforceNewLimits(tx, p.Name, &old, &queue)
}

// ApplyPolicies is the payload of KindApplyPolicies, which is one step of a PolicyScan.
type ApplyPolicies struct {
	Host      string
	From, To  topology.PolicyScan
	Exchanges map[string]topology.ExchangePolicy
	Queues    []ConfigureQueue // in name order
}

// Fields defines the stored encoding.
func (p *ApplyPolicies) Fields(c *record.Codec) {
	c.String(&p.Host)
	p.From.Fields(c)
	p.To.Fields(c)
	record.Map(c, &p.Exchanges, record.Struct[topology.ExchangePolicy])
	record.List(c, &p.Queues, record.Struct[ConfigureQueue])
}

func applyPolicies(tx *state.Tx, p ApplyPolicies) ([]byte, error) {
	if !p.From.Running() || topology.Of(tx).PolicyScan(p.Host) != p.From {
		return nil, nil // the scan has started over
	}

	for _, name := range record.SortedKeys(nil, p.Exchanges) {
		setExchangePolicy(tx, name, p.Exchanges[name])
	}
	for _, change := range p.Queues {
		queue, exists := topology.Of(tx).GetQueue(change.Name)
		if !exists {
			continue
		}
		if queue.Revision != change.Revision || tx.OverBudget() {
			p.To.Started = p.From.Started
			p.To.From = change.Name
			break
		}
		change.put(tx, queue)
	}

	tx.Put(topology.PolicyScans, []byte(p.Host), record.Encode(&p.To))
	tx.Emit(topology.TopicPolicyScans, []byte(p.Host), nil)
	return nil, nil
}

// setExchangePolicy keeps an alternate from a migration or an update, unless the policy's alternate changes.
func setExchangePolicy(tx *state.Tx, name string, policy topology.ExchangePolicy) {
	topic, _ := topology.Of(tx).GetTopic(name)
	if topic.Exchange == nil || topic.Policy == policy {
		return
	}

	if topic.Exchange.Alternate == "" && topic.Policy.Alternate != policy.Alternate {
		topic.Alternate = policy.Alternate
	}
	topic.Policy = policy
	topic.Revision = tx.Next()
	tx.Put(topology.Topics, []byte(name), record.Encode(&topic))
}

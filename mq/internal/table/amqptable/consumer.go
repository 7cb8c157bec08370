package amqptable

import (
	"cmp"
	"encoding/binary"
	"math"
	"strings"

	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// MaxConsumers limits the AMQP consumers of a queue, which one command removes when the queue is deleted.
const MaxConsumers = 10_000

// AMQPConsumer is a row of AMQPConsumers.
type AMQPConsumer struct {
	queuetable.ConsumerID
	Tag       string
	Exclusive bool
	Prefetch  uint64 // 0 for no limit
	Priority  int64
}

// Fields defines the stored encoding.
func (a *AMQPConsumer) Fields(c *record.Codec) {
	a.ConsumerID.Fields(c)
	c.String(&a.Tag)
	c.Bool(&a.Exclusive)
	c.Uint(&a.Prefetch)
	c.Int(&a.Priority)
}

func (a *AMQPConsumer) capacity() uint64 {
	return min(cmp.Or(a.Prefetch, queuetable.UnlimitedPrefetch), queuetable.UnlimitedPrefetch)
}

// ScanConsumers calls fn for a group's AMQP consumers, by priority and then by age, until it returns false.
func ScanConsumers(r state.Reader, group uint64, fn func(AMQPConsumer) bool) error {
	prefix := stored.GroupPrefix(group)
	return statetable.Scan(r, AMQPConsumers, prefix, stored.PrefixEnd(prefix), func(_ []byte, c AMQPConsumer) bool { return fn(c) })
}

// AddConsumer is the payload of KindAddConsumer. The result is the queue's default Group.
type AddConsumer struct {
	Queue string
	AMQPConsumer
}

// Fields defines the stored encoding.
func (a *AddConsumer) Fields(c *record.Codec) {
	c.String(&a.Queue)
	a.AMQPConsumer.Fields(c)
}

func applyAddConsumer(tx *state.Tx, p AddConsumer) ([]byte, error) {
	if err := CheckLease(tx, p.Lease); err != nil {
		return nil, err
	}
	if _, err := topology.Of(tx).AccessQueue(p.Queue, p.Client); err != nil {
		return nil, err
	}
	queue, group, err := topology.FindGroup(tx, p.Queue, topology.DefaultGroup)
	if err != nil {
		return nil, err
	}
	use := queuetable.ReadUse(tx, group.Number)
	if err := p.check(tx, &queue, &use); err != nil {
		return nil, err
	}

	key := binary.BigEndian.AppendUint64(stored.GroupPrefix(group.Number), math.MaxInt64-uint64(p.Priority))
	key = binary.BigEndian.AppendUint64(key, tx.Next())
	tx.Put(AMQPConsumers, key, record.Encode(&p.AMQPConsumer))
	tx.Put(Owned, consumerKey(p.Client, p.Number), key)

	use.Consumers++
	if use.Active == (queuetable.ConsumerID{}) {
		use.Prefetch += p.capacity()
		if p.Exclusive || queue.SingleActive() {
			use.Active = p.ConsumerID
		}
	}
	use.Write(tx, group.Number, queue.Expires())
	queuetable.NoteConsumer(tx, &queue, group.Number)
	queuetable.EmitReady(tx, group.Number)
	return record.Encode(&group), nil
}

func (a *AddConsumer) check(tx *state.Tx, queue *topology.Queue, use *queuetable.QueueUse) error {
	_, exists := tx.Get(Owned, consumerKey(a.Client, a.Number))
	hasExclusive := use.Active != queuetable.ConsumerID{} && !queue.SingleActive()
	switch {
	case exists:
		return errs.New(errs.AlreadyExists, "the connection already has consumer %d", a.Number)
	case hasExclusive, a.Exclusive && (use.Consumers > 0 || queue.SingleActive()):
		return errs.New(errs.Forbidden, "%s"+inExclusiveUse, topology.DescribeQueue(a.Queue))
	case use.Consumers >= MaxConsumers:
		return errs.New(errs.QuotaExceeded, "%s has reached the limit of %d consumers; cancel some", topology.DescribeQueue(a.Queue), MaxConsumers)
	}
	return nil
}

const inExclusiveUse = " in exclusive use"

// IsInExclusiveUse reports whether KindAddConsumer was rejected because one of two consumers is exclusive.
func IsInExclusiveUse(err error) bool {
	return errs.Has(err, errs.Forbidden) && strings.HasSuffix(errs.From(err).Message, inExclusiveUse)
}

// RemoveConsumers is the payload of KindRemoveConsumers, which ignores unknown consumers. The result is a
// BatchResult; if it has More set, the command must be repeated.
type RemoveConsumers struct {
	Client  topology.Client
	Numbers []uint64
}

// Fields defines the stored encoding.
func (r *RemoveConsumers) Fields(c *record.Codec) {
	r.Client.Fields(c)
	record.List(c, &r.Numbers, (*record.Codec).Uint)
}

func applyRemoveConsumers(tx *state.Tx, p RemoveConsumers) ([]byte, error) {
	var result queuetable.BatchResult
	for _, number := range p.Numbers {
		key, exists := tx.Get(Owned, consumerKey(p.Client, number))
		if !exists {
			continue
		}
		if result.More = tx.OverBudget(); result.More {
			break
		}
		if err := removeConsumer(tx, key); err != nil {
			return nil, err
		}
		result.Count++
	}
	return record.Encode(&result), nil
}

// removeConsumer deletes a row of AMQPConsumers, and then activates the next consumer or auto-deletes the queue.
func removeConsumer(tx *state.Tx, key []byte) (err error) {
	group := stored.ReadGroup(key)
	consumer := stored.MustRead[AMQPConsumer](tx, AMQPConsumers, key)
	queue := topology.QueueOf(tx, group)
	use := queuetable.ReadUse(tx, group)
	if use.Consumers == 1 && queue.AMQP != nil && queue.AMQP.AutoDelete {
		DeleteQueue(tx, topology.QueueNameOf(tx, group))
		return nil
	}

	consumer.delete(tx, key)
	use.Consumers--
	switch use.Active {
	case queuetable.ConsumerID{}:
		use.Prefetch -= consumer.capacity()
	case consumer.ConsumerID:
		use.Active = queuetable.ConsumerID{}
		use.Prefetch = 0
		err = ScanConsumers(tx, group, func(next AMQPConsumer) bool {
			use.Active = next.ConsumerID
			use.Prefetch = next.capacity()
			return false
		})
	}
	use.Write(tx, group, queue.Expires())
	queuetable.EmitReady(tx, group)

	// The queue may have spared messages for this consumer.
	lengthErr := queuetable.EnforceLength(tx, &queue, group)
	return cmp.Or(err, lengthErr)
}

func (a *AMQPConsumer) delete(tx *state.Tx, key []byte) {
	tx.DeleteFound(AMQPConsumers, key)
	tx.DeleteFound(Owned, consumerKey(a.Client, a.Number))
	leaveWaitlist(tx, stored.ReadGroup(key), a.Lease)
}

// DropConsumers deletes the consumers and the timer of a group that is being deleted.
func DropConsumers(tx *state.Tx, group uint64) {
	use := queuetable.ReadUse(tx, group)
	if use == (queuetable.QueueUse{}) {
		return
	}

	prefix := stored.GroupPrefix(group)
	tx.Scan(AMQPConsumers, prefix, stored.PrefixEnd(prefix), func(key, row []byte) bool {
		consumer := stored.Intact(record.Decode[AMQPConsumer](row))
		consumer.delete(tx, key)
		return true
	})
	queuetable.QueueUse{ExpiresAt: use.ExpiresAt}.Write(tx, group, 0 /* expires */)
}

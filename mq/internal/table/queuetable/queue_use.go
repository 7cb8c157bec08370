package queuetable

import (
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// ConsumerID identifies an AMQP consumer in the cluster.
type ConsumerID struct {
	topology.Client
	Number uint64 // unique within the connection
}

// Fields defines the stored encoding.
func (id *ConsumerID) Fields(c *record.Codec) {
	id.Client.Fields(c)
	c.Uint(&id.Number)
}

// UnlimitedPrefetch stands for no limit. MaxConsumers times as much does not overflow.
const UnlimitedPrefetch = 1 << 48

// QueueUse is a row of QueueUses. It summarizes a group's consumers, so that no command has to scan them.
type QueueUse struct {
	Consumers uint64
	Prefetch  uint64     // total of the consumers that get messages
	Active    ConsumerID // the exclusive or single active consumer, if any
	ExpiresAt uint64     // time of the DueQueue timer, 0 for none
}

// Fields defines the stored encoding.
func (u *QueueUse) Fields(c *record.Codec) {
	c.Uint(&u.Consumers)
	c.Uint(&u.Prefetch)
	u.Active.Fields(c)
	c.Uint(&u.ExpiresAt)
}

func ReadUse(r state.Reader, group uint64) QueueUse {
	use, _, err := statetable.Read[QueueUse](r, QueueUses, stored.GroupPrefix(group))
	if _, applying := r.(*state.Tx); applying && err != nil {
		panic(err) // corrupt row: the state machine stops the node
	}
	return use
}

// Write stores the row, and restarts the timer for x-expires, which runs only while there is no consumer.
func (u QueueUse) Write(tx *state.Tx, group, expires uint64) {
	key := stored.GroupPrefix(group)
	if u.ExpiresAt != 0 {
		tx.Delete(Due, DueKey(u.ExpiresAt, DueQueue, key))
		u.ExpiresAt = 0
	}
	if expires > 0 && u.Consumers == 0 {
		u.ExpiresAt = stored.WallOf(tx) + expires
		tx.Put(Due, DueKey(u.ExpiresAt, DueQueue, key), nil)
		if expires < dueSoon {
			tx.Emit(TopicDue, nil, nil)
		}
	}

	if u == (QueueUse{}) {
		tx.Delete(QueueUses, key)
	} else {
		tx.Put(QueueUses, key, record.Encode(&u))
	}
}

// ConsumerCount returns the number of a group's AMQP consumers on all nodes.
func ConsumerCount(r state.Reader, group uint64) uint64 { return ReadUse(r, group).Consumers }

// AdmitTake rejects a take that would break a queue's exclusivity, and otherwise counts it as a use of the
// queue. It may write, so it must be the last check. by is zero for other protocols. The AMQP listener
// follows QueueUse.Active itself, because RabbitMQ allows basic.get beside such a consumer.
func AdmitTake(tx *state.Tx, name string, queue *topology.Queue, group uint64, by topology.Client) error {
	if err := queue.CheckOwner(name, by); err != nil {
		return err
	}
	if by == (topology.Client{}) {
		if ReadUse(tx, group).Active != (ConsumerID{}) {
			return errs.New(errs.Conflict, "queue %q has an exclusive or single active AMQP consumer; try again when it has left", name)
		}
	}

	RenewQueue(tx, name, queue)
	return nil
}

// RenewQueue restarts the timer of a queue with x-expires.
func RenewQueue(tx *state.Tx, name string, queue *topology.Queue) {
	if queue.Expires() == 0 {
		return
	}
	group, _ := topology.Of(tx).GetGroup(name, topology.DefaultGroup)
	if use := ReadUse(tx, group.Number); use.Consumers == 0 {
		use.Write(tx, group.Number, queue.Expires())
	}
}

package rabbitmq

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/rabbitpolicy"
	"nekoq/internal/sleep"
	"nekoq/mq/amqp/pull"
	"nekoq/services/errs"
)

const (
	renewalTick        = 100 * time.Millisecond
	maxRenewalInterval = time.Minute
)

// keepAlive keeps RabbitMQ's queues from expiring after their consumers have moved, since RabbitMQ would then
// confirm and drop their messages. It has its own connections, because a pass can wait long for NekoQ.
type keepAlive struct {
	broker *broker
	queues atomic.Pointer[[]*queue]
}

func (q *queue) expires() (milliseconds int64) {
	milliseconds, _ = rabbitpolicy.Integer(q.effective("x-expires"))
	return milliseconds
}

// run renews each queue three times within its x-expires, until ctx ends.
func (k *keepAlive) run(ctx context.Context, run *migrate.Run) {
	conns := connections{}
	defer conns.close()

	for due := map[string]time.Time{}; sleep.For(ctx, renewalTick); {
		next := map[string]time.Time{}
		failed := map[string]bool{}
		for _, q := range *k.queues.Load() {
			next[q.stored] = due[q.stored]
			if time.Now().Before(due[q.stored]) || failed[q.VHost] {
				continue
			}
			err := conns.open(ctx, k.broker, q.VHost)
			if err == nil {
				err = renew(conns[q.VHost], q)
			}

			failed[q.VHost] = err != nil
			if err == nil {
				next[q.stored] = time.Now().Add(time.Duration(min(q.expires()/3, maxRenewalInterval.Milliseconds())) * time.Millisecond)
				continue
			}
			next[q.stored] = time.Now().Add(2 * renewalTick) // the other queues get their turn first
			conns.drop(q.VHost)
			run.Progress("retrying to keep the queue %q from expiring: %s", q.stored, errs.From(err).Message)
		}
		due = next
	}
}

// set replaces the queues to renew.
func (k *keepAlive) set(queues []*queue) {
	expiring := slices.DeleteFunc(slices.Clone(queues), func(q *queue) bool { return q.expires() <= 0 })
	k.queues.Store(&expiring)
}

// renew restarts the timer of x-expires. A quorum queue counts only a read as a use, and returning a message
// would use up its delivery limit. Then the mover's reads must do.
func renew(conn *pull.Conn, q *queue) error {
	status, err := conn.Status(q.Name)
	limit, limited := q.deliveryLimit()
	if err != nil || q.Type != quorum || status.Consumers > 0 || (limited && (status.Ready > 0 || limit < minDeliveryLimit)) {
		return err
	}

	var taken []uint64
	for d, err := range conn.Take(pull.Request{Queue: q.Name, Count: 1, Quorum: q.Arguments["x-single-active-consumer"] == true, Wait: time.Millisecond}) {
		if err != nil {
			return err
		}
		taken = append(taken, d.Tag)
	}
	return conn.Requeue(taken)
}

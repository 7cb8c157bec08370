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

// renewalInterval allows for three renewals within the queue's x-expires.
func (q *queue) renewalInterval() time.Duration {
	milliseconds := min(q.expires()/3, maxRenewalInterval.Milliseconds())
	return time.Duration(milliseconds) * time.Millisecond
}

// run renews the queues until ctx ends.
func (k *keepAlive) run(ctx context.Context, run *migrate.Run) {
	conns := connections{}
	defer conns.close()

	var due map[string]time.Time
	for sleep.For(ctx, renewalTick) {
		due = k.renewDue(ctx, run, conns, due)
	}
}

// renewDue renews the queues that are due, and returns when each queue is due next.
func (k *keepAlive) renewDue(ctx context.Context, run *migrate.Run, conns connections, due map[string]time.Time) map[string]time.Time {
	next := map[string]time.Time{}
	failedHosts := map[string]bool{}

	for _, q := range *k.queues.Load() {
		if time.Now().Before(due[q.stored]) || failedHosts[q.VHost] {
			next[q.stored] = due[q.stored]
			continue
		}

		err := conns.open(ctx, k.broker, q.VHost)
		if err == nil {
			err = renew(conns[q.VHost], q)
		}
		if err != nil {
			failedHosts[q.VHost] = true
			next[q.stored] = time.Now().Add(2 * renewalTick) // the other queues get their turn first
			conns.drop(q.VHost)
			run.Progress("retrying to keep the queue %q from expiring: %s", q.stored, errs.From(err).Message)
			continue
		}

		next[q.stored] = time.Now().Add(q.renewalInterval())
	}
	return next
}

// set replaces the queues to renew.
func (k *keepAlive) set(queues []*queue) {
	expiring := slices.DeleteFunc(slices.Clone(queues), func(q *queue) bool { return q.expires() <= 0 })
	k.queues.Store(&expiring)
}

// renew restarts the timer of x-expires.
func renew(conn *pull.Conn, q *queue) error {
	status, err := conn.Status(q.Name)
	if err != nil {
		return err
	}

	// Asking for the status is a use of a queue, but a quorum queue counts only a read or a consumer.
	if q.Type != quorum || status.Consumers > 0 {
		return nil
	}

	// Returning a message would use up its delivery limit. Then the mover's reads must do.
	limit, isLimited := q.deliveryLimit()
	if isLimited && (status.Ready > 0 || limit < minDeliveryLimit) {
		return nil
	}
	return readAndRequeue(conn, q)
}

// readAndRequeue reads at most one message, and returns it to its queue.
func readAndRequeue(conn *pull.Conn, q *queue) error {
	request := pull.Request{
		Queue:  q.Name,
		Count:  1,
		Quorum: true, // basic.get would pass for a worker that polls
		Wait:   time.Millisecond,
	}

	var taken []uint64
	for d, err := range conn.Take(request) {
		if err != nil {
			return err
		}
		taken = append(taken, d.Tag)
	}
	return conn.Requeue(taken)
}

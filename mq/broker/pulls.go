package broker

import (
	"context"
	"encoding/json"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/mq/broker/internal/jsapi"
)

// consumerID names a consumer. Its name counts within its stream.
type consumerID struct{ stream, consumer string }

// pull is a reader's request for messages. Batch and MaxBytes are what it still wants.
type pull struct {
	jsapi.Pull
	consumerID

	inbox     string
	until     time.Time // if it expires
	delivered bool
}

// readers are the pulls of one consumer by inbox. The first of each is being served.
type readers map[string][]*pull

// queuePull has a reader's request served when its earlier ones are done. At the same time, each
// would get messages of its own, and they would arrive in another order than the queue's.
func (b *bridge) queuePull(stream, consumer, inbox string, body []byte) {
	asked, status := jsapi.ParsePull(body)
	p := &pull{Pull: asked, consumerID: consumerID{stream, consumer}, inbox: inbox, until: time.Now().Add(asked.Expires)}
	if status != "" {
		b.endPull(p, lineBreaks.Replace(status))
		return
	}
	maxWaiting := server.JSWaitQueueDefaultMax
	if c := b.api.FindConsumer(stream, consumer); c != nil {
		maxWaiting = c.Config.MaxWaiting
	}

	if !b.addPull(p, maxWaiting) {
		b.endPull(p, statusTooMany)
	}
}

func (b *bridge) addPull(p *pull, maxWaiting int) (added bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.pulls[p.consumerID]
	if b.closed {
		return true
	}
	if all.count(nil) >= maxWaiting && all.count(b.hasSubscriber) >= maxWaiting {
		return false
	}

	if all == nil {
		all = readers{}
		b.pulls[p.consumerID] = all
	}
	if all[p.inbox] = append(all[p.inbox], p); len(all[p.inbox]) == 1 {
		b.wg.Go(func() { b.servePulls(p) })
	}
	return true
}

// count returns the number of pulls. With listens, it leaves out those of readers that have left.
func (r readers) count(listens func(inbox string) bool) (n int) {
	for inbox, pulls := range r {
		if listens == nil || listens(inbox) {
			n += len(pulls)
		}
	}
	return n
}

// servePulls serves the requests of one reader, one after the other.
func (b *bridge) servePulls(p *pull) {
	for first := true; p != nil; first = false {
		status := ""
		if b.hasSubscriber(p.inbox) || first && b.awaitSubscriber(p.inbox) {
			status = b.servePull(p)
		}

		next := b.removePull(p)
		if status != "" {
			b.endPull(p, status)
		}
		p = next
	}
}

// removePull returns the reader's next pull, or nil.
func (b *bridge) removePull(p *pull) (next *pull) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.pulls[p.consumerID]
	if all[p.inbox] = all[p.inbox][1:]; len(all[p.inbox]) > 0 {
		return all[p.inbox][0]
	}

	if delete(all, p.inbox); len(all) == 0 {
		delete(b.pulls, p.consumerID)
	}
	return nil
}

const (
	// waitingSubject is where the leader, which serves pulls, counts those of a stream, in the system account.
	waitingSubject = "$NEKOQ.waiting"
	waitingTimeout = time.Second
)

// countWaiting returns how many pulls wait for each consumer of a stream. Without the leader it
// returns those of this node.
func (b *bridge) countWaiting(ctx context.Context, stream string) map[string]int {
	counts := b.countOwnWaiting(stream)
	if leads, _ := b.service.Leads(); leads {
		return counts
	}

	ctx, cancel := context.WithTimeout(ctx, waitingTimeout)
	defer cancel()
	var others map[string]int
	if response, err := b.systemConn.RequestWithContext(ctx, waitingSubject, []byte(stream)); err == nil && json.Unmarshal(response.Data, &others) == nil {
		for consumer, n := range others {
			counts[consumer] += n
		}
	}
	return counts
}

func (b *bridge) countOwnWaiting(stream string) map[string]int {
	b.mu.Lock()
	defer b.mu.Unlock()
	counts := map[string]int{}
	for id, all := range b.pulls {
		if id.stream == stream {
			counts[id.consumer] = all.count(b.hasSubscriber)
		}
	}
	return counts
}

func (b *bridge) serveWaiting(m *nats.Msg) {
	if leads, _ := b.service.Leads(); leads {
		b.respondOn(b.systemConn, m, b.countOwnWaiting(string(m.Data)))
	}
}

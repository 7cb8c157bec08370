package broker

import (
	"encoding/json"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/mq/broker/internal/jsapi"
)

// consumerID identifies a consumer, whose name is unique only within its stream.
type consumerID struct{ stream, consumer string }

// pull is a client's request for messages. Batch and MaxBytes count down as messages are delivered.
type pull struct {
	jsapi.Pull
	consumerID

	inbox     string
	from      *localClient
	deadline  time.Time // applies only if Expires is set
	delivered bool
	direct    bool // the bridge writes to the requester's own subscription
}

// pullQueues holds the pulls of one consumer by inbox. The first pull of each inbox is being served.
type pullQueues map[string][]*pull

// queuePull parses a pull request and queues it behind earlier ones for the same inbox. If they were
// served concurrently, their messages would arrive out of order.
func (b *bridge) queuePull(id consumerID, m inbound, body []byte) {
	req, status := jsapi.ParsePull(body)
	p := &pull{Pull: req, consumerID: id, inbox: m.Reply, from: m.from, deadline: time.Now().Add(req.Expires)}
	p.direct = p.from.subscribes(p.inbox)
	if status != "" {
		b.endPull(p, lineBreaks.Replace(status))
		return
	}
	maxWaiting := server.JSWaitQueueDefaultMax
	if c := b.api.FindConsumer(id.stream, id.consumer); c != nil {
		maxWaiting = c.Config.MaxWaiting
	}

	if !b.addPull(p, maxWaiting) {
		b.endPull(p, statusTooMany)
	}
}

// addPull queues p, and starts serving it if it is the first for its inbox. It returns false if the
// consumer already has maxWaiting pulls with subscribers on this node, or the node has no memory for another.
func (b *bridge) addPull(p *pull, maxWaiting int) (added bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	queues := b.pulls[p.consumerID]
	if b.closed {
		return true
	}
	if queues.count(nil) >= maxWaiting && queues.count(b.hasSubscriber) >= maxWaiting {
		return false
	}
	if b.limits.Requests.AddWaiter() != nil {
		return false
	}

	if queues == nil {
		queues = pullQueues{}
		b.pulls[p.consumerID] = queues
	}
	if queues[p.inbox] = append(queues[p.inbox], p); len(queues[p.inbox]) == 1 {
		b.wg.Go(func() { b.servePulls(p) })
	}
	return true
}

// count returns the number of pulls. If isSubscribed is not nil, it skips inboxes without a subscriber.
func (q pullQueues) count(isSubscribed func(*pull) bool) (n int) {
	for _, pulls := range q {
		if isSubscribed == nil || isSubscribed(pulls[0]) {
			n += len(pulls)
		}
	}
	return n
}

// servePulls serves p and the later pulls of its inbox in order.
func (b *bridge) servePulls(p *pull) {
	for first := true; p != nil; first = false {
		status := ""
		if b.hasSubscriber(p) || (first && b.awaitSubscriber(p)) {
			status = b.servePull(p)
		}

		next := b.removePull(p)
		if status != "" {
			b.endPull(p, status)
		}
		p = next
	}
}

// removePull dequeues p and returns the next pull of its inbox, or nil.
func (b *bridge) removePull(p *pull) (next *pull) {
	b.limits.Requests.RemoveWaiter()

	b.mu.Lock()
	defer b.mu.Unlock()
	queues := b.pulls[p.consumerID]
	if queues[p.inbox] = queues[p.inbox][1:]; len(queues[p.inbox]) > 0 {
		return queues[p.inbox][0]
	}

	delete(queues, p.inbox)
	if len(queues) == 0 {
		delete(b.pulls, p.consumerID)
	}
	return nil
}

const (
	// waitingSubject is where nodes ask each other how many pulls are waiting on a stream. It is in the
	// system account.
	waitingSubject = "$NEKOQ.waiting"
	waitingTimeout = 250 * time.Millisecond
)

// countWaiting returns the number of waiting pulls for each consumer of a stream, on the nodes that respond in time.
func (b *bridge) countWaiting(stream string) map[string]int {
	responses, _ := b.askNodes(waitingSubject, []byte(stream), waitingTimeout)
	if len(responses) == 0 {
		return b.countLocalWaiting(stream)
	}

	total := map[string]int{}
	for _, response := range responses {
		var counts map[string]int
		_ = json.Unmarshal(response, &counts) // written by serveWaiting
		for consumer, n := range counts {
			total[consumer] += n
		}
	}
	return total
}

func (b *bridge) countLocalWaiting(stream string) map[string]int {
	b.mu.Lock()
	defer b.mu.Unlock()
	counts := map[string]int{}
	for id, queues := range b.pulls {
		if id.stream == stream {
			counts[id.consumer] = queues.count(b.hasSubscriber)
		}
	}
	return counts
}

func (b *bridge) serveWaiting(m *nats.Msg) {
	response, _ := json.Marshal(b.countLocalWaiting(string(m.Data))) // strings and numbers always encode
	_ = m.Respond(response)                                          // fails only if the connection is closed
}

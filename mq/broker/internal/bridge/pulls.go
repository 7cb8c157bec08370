package bridge

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/mq"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/jsapi"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/internal/streams"
	"nekoq/services/auth"
	"nekoq/services/doors"
)

// consumerID identifies a consumer, whose name is unique only within its stream.
type consumerID struct{ stream, consumer string }

// pull is a client's request for messages. Batch and MaxBytes count down as messages are delivered.
type pull struct {
	jsapi.Pull
	consumerID

	inbox     string
	from      *embedded.LocalClient
	deadline  time.Time // applies only if Expires is set
	delivered bool
	direct    bool // the bridge writes to the requester's own subscription
}

// pullQueues holds the pulls of one consumer by inbox. The first pull of each inbox is being served.
type pullQueues map[string][]*pull

// pullServer queues the pull requests that reach this node, and serves them from the queues (consume.go).
type pullServer struct {
	ctx        context.Context // ends all pulls
	cancel     context.CancelFunc
	maxPayload int
	link       *link
	out        *responder
	api        *jsapi.API
	service    *mq.Service
	streams    *streams.Store
	access     Access
	policy     auth.Policy
	limits     *doors.Door
	log        *slog.Logger

	lastDelivery atomic.Pointer[time.Time]
	dismissal    atomic.Pointer[dismissal] // set while the clients move to other nodes

	mu     sync.Mutex
	pulls  map[consumerID]pullQueues
	closed bool
	wg     sync.WaitGroup
}

// close makes the server ignore further pulls. Those that it has end with its context.
func (s *pullServer) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
}

// wait returns when the pulls of a closed server have ended.
func (s *pullServer) wait() { s.wg.Wait() }

// queuePull parses a pull request and queues it behind earlier ones for the same inbox. If they were
// served concurrently, their messages would arrive out of order.
func (s *pullServer) queuePull(id consumerID, m inbound, body []byte) {
	req, status := jsapi.ParsePull(body)
	p := &pull{Pull: req, consumerID: id, inbox: m.Reply, from: m.from, deadline: time.Now().Add(req.Expires)}
	p.direct = p.from.Subscribes(p.inbox)
	if status != "" {
		s.endPull(p, protocol.LineBreaks.Replace(status))
		return
	}
	maxWaiting := server.JSWaitQueueDefaultMax
	if c := s.api.FindConsumer(id.stream, id.consumer); c != nil {
		maxWaiting = c.Config.MaxWaiting
	}

	if !s.addPull(p, maxWaiting) {
		s.endPull(p, statusTooMany)
	}
}

// pullUser stands for all NATS clients among the node's waiting requests, because a pull does not name its user.
const pullUser = "(NATS)"

// addPull queues p, and starts serving it if it is the first for its inbox. It returns false if the
// consumer already has maxWaiting pulls with subscribers on this node, or the node has no memory for another.
func (s *pullServer) addPull(p *pull, maxWaiting int) (added bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	queues := s.pulls[p.consumerID]
	if s.closed {
		return true
	}
	if queues.count(nil) >= maxWaiting && queues.count(s.hasSubscriber) >= maxWaiting {
		return false
	}
	if s.limits.Requests.AddWaiter(pullUser) != nil {
		return false
	}

	if queues == nil {
		queues = pullQueues{}
		s.pulls[p.consumerID] = queues
	}
	if queues[p.inbox] = append(queues[p.inbox], p); len(queues[p.inbox]) == 1 {
		s.wg.Go(func() { s.servePulls(p) })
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
func (s *pullServer) servePulls(p *pull) {
	for first := true; p != nil; first = false {
		status := ""
		if s.hasSubscriber(p) || (first && s.awaitSubscriber(p)) {
			status = s.servePull(p)
		}
		if status == statusStopping {
			s.endInterrupted(p) // while it still counts towards the limits
			status = ""
		}

		next := s.removePull(p)
		if status != "" {
			s.endPull(p, status)
		}
		p = next
	}
}

// removePull dequeues p and returns the next pull of its inbox, or nil.
func (s *pullServer) removePull(p *pull) (next *pull) {
	s.limits.Requests.RemoveWaiter(pullUser)

	s.mu.Lock()
	defer s.mu.Unlock()
	queues := s.pulls[p.consumerID]
	if queues[p.inbox] = queues[p.inbox][1:]; len(queues[p.inbox]) > 0 {
		return queues[p.inbox][0]
	}

	delete(queues, p.inbox)
	if len(queues) == 0 {
		delete(s.pulls, p.consumerID)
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
func (s *pullServer) countWaiting(stream string) map[string]int {
	responses, _ := s.link.AskNodes(waitingSubject, []byte(stream), waitingTimeout)
	if len(responses) == 0 {
		return s.countLocalWaiting(stream)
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

func (s *pullServer) countLocalWaiting(stream string) map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	counts := map[string]int{}
	for id, queues := range s.pulls {
		if id.stream == stream {
			counts[id.consumer] = queues.count(s.hasSubscriber)
		}
	}
	return counts
}

func (s *pullServer) serveWaiting(m *nats.Msg) {
	response, _ := json.Marshal(s.countLocalWaiting(string(m.Data))) // strings and numbers always encode
	_ = m.Respond(response)                                          // fails only if the connection is closed
}

package mq

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"sync"
	"time"

	"nekoq/internal/wake"
	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/tracecontext"
)

// Messages of at_most_once topics are direct: they are not stored, but sent over NATS to the current
// subscribers. While consumers of a group wait on a node, that node subscribes to the subjects of the
// queue's at_most_once bindings. NATS delivers each message to one of the nodes that subscribe for a
// group.

// directReceivers holds this node's receivers by consumer group. mu also guards their fields.
type directReceivers struct {
	node
	nats *natsLink

	mu      sync.Mutex
	groups  map[groupKey]*directReceiver
	changed wake.Broadcast // fires when the bindings or the NATS listener change
}

// directReceiver holds the NATS subscriptions and the message buffer that a group's consumers on this node share.
type directReceiver struct {
	messages chan *api.Message
	refs     int
	subjects map[string]func() // subject → unsubscribe function
}

const (
	// maxBufferedDirect limits the direct messages buffered for a group's busy consumers. Further
	// messages are dropped.
	maxBufferedDirect = 1000
	// consumerLinger is how long a consumer stays subscribed after its Take ends, to bridge the gap until
	// the next one.
	consumerLinger = 5 * time.Second
)

// subjectsOf returns the subjects on which a group gets messages that are not stored. A paused group has none.
func (r *directReceivers) subjectsOf(key groupKey) (subjects []string) {
	topo := r.topology()
	for b := range topo.DirectBindings(key.queue) {
		if topo.IsPaused(key.queue, key.group) {
			return nil
		}
		if b.Pattern == "" || b.Pattern == ">" {
			subjects = append(subjects, b.Topic, b.Topic+".>")
		} else {
			subjects = append(subjects, b.Topic+"."+b.Pattern)
		}
	}
	return subjects
}

// acquire returns the group's receiver and adds a reference to it. It returns nil if none exists
// and the queue has no at_most_once binding. The channel is closed when the bindings may have changed.
func (r *directReceivers) acquire(key groupKey) (*directReceiver, <-chan struct{}) {
	changed := r.changed.Next()
	r.mu.Lock()
	defer r.mu.Unlock()
	subjects := r.subjectsOf(key)
	recv := r.groups[key]
	if recv == nil && len(subjects) == 0 {
		return nil, changed
	}
	if recv == nil {
		recv = &directReceiver{messages: make(chan *api.Message, maxBufferedDirect), subjects: map[string]func(){}}
		r.groups[key] = recv
	}
	recv.refs++
	r.syncSubscriptions(key, recv, subjects)
	return recv, changed
}

// release drops a reference after consumerLinger, because the consumer usually calls Take again
// soon. Dropping the last reference unsubscribes. recv may be nil.
func (r *directReceivers) release(key groupKey, recv *directReceiver) {
	if recv == nil {
		return
	}
	time.AfterFunc(consumerLinger, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if recv.refs--; recv.refs == 0 {
			r.syncSubscriptions(key, recv, nil)
			delete(r.groups, key)
		}
	})
}

// incoming returns the receiver's messages. For a nil receiver it returns a nil channel, which blocks forever.
func (recv *directReceiver) incoming() <-chan *api.Message {
	if recv == nil {
		return nil
	}
	return recv.messages
}

// syncSubscriptions subscribes recv to exactly the given subjects. The caller must hold r.mu.
func (r *directReceivers) syncSubscriptions(key groupKey, recv *directReceiver, subjects []string) {
	wanted := map[string]bool{}
	for _, subject := range subjects {
		wanted[subject] = true
	}
	for subject, unsubscribe := range recv.subjects {
		if !wanted[subject] {
			unsubscribe()
			delete(recv.subjects, subject)
		}
	}

	network, err := r.nats.get()
	for subject := range wanted {
		if recv.subjects[subject] != nil || err != nil {
			continue // if the NATS listener is down, it calls RenewListening when it starts
		}
		group := "mq." + streams.Token(key.queue) + "." + key.group
		unsubscribe, err := network.Listen(subject, group, func(m *api.Message) { r.receive(key.queue, recv, m) })
		if err != nil {
			r.log.Warn("mq: failed to subscribe for a consumer group; it receives no at_most_once messages until the bindings change",
				"queue", key.queue, "group", key.group, "subject", subject, "error", err)
			continue
		}
		recv.subjects[subject] = unsubscribe
	}
}

// receive buffers a message from NATS for the group's consumers. It routes the message first,
// because a NATS subscription cannot check a binding's headers.
func (r *directReceivers) receive(queue string, recv *directReceiver, m *api.Message) {
	routed := stored.Message{Key: m.Key}
	for _, h := range m.Headers {
		routed.Headers = append(routed.Headers, stored.Header(h))
	}
	if !r.topology().RoutesTo(m.Topic, &routed, queue) {
		return
	}

	r.nats.stampDirect(m, r.clock.Now())
	recv.offer(m)
}

func (recv *directReceiver) offer(m *api.Message) {
	select {
	case recv.messages <- m:
	default: // the buffer is full, so the message is dropped
	}
}

// stampDirect fills in the ID, the receipt and the other delivery fields of a message that is not stored.
func (l *natsLink) stampDirect(m *api.Message, now time.Time) {
	m.ID = strconv.FormatUint(l.lastID.Add(1), 10)
	m.Receipt, m.Attempt, m.AckWait, m.Published = streams.DirectReceiptPrefix+m.ID, 1, operation.Duration(time.Hour), now.UTC()
}

// takeDirect completes a Take that has received the direct message first. The response also has any
// stored messages that the pool has already assigned to w, and further messages from recv's buffer. recv
// may be nil.
func (s *Service) takeDirect(
	ctx context.Context, queue string, w *waiter, recv *directReceiver, first *api.Message, maxMessages int,
) (*api.Taken, error) {
	taken := &api.Taken{}
	if !w.claim() {
		if d := <-w.result; d.err == nil {
			stored, err := s.pools.deliver(ctx, queue, &d)
			if err != nil {
				return nil, err
			}
			taken = stored
		}
	}

	taken.Messages = append(taken.Messages, *first)
	for size := len(first.Bytes()); len(taken.Messages) < maxMessages && size < maxTakeBytes; {
		select {
		case m := <-recv.incoming():
			taken.Messages = append(taken.Messages, *m)
			size += len(m.Bytes())
		default:
			return taken, nil
		}
	}
	return taken, nil
}

// RenewListening reconciles all NATS subscriptions with the bindings. The NATS listener calls it after it
// has missed changes, and sets resubscribe if the earlier subscriptions were lost.
func (s *Service) RenewListening(resubscribe bool) {
	s.receivers.renew(resubscribe)
	s.members.subscribe(resubscribe)
}

func (r *directReceivers) renew(resubscribe bool) {
	r.mu.Lock()
	for key, recv := range r.groups {
		if resubscribe {
			clear(recv.subjects)
		}
		r.syncSubscriptions(key, recv, r.subjectsOf(key))
	}
	r.mu.Unlock()
	r.changed.Notify()
}

// RenewListeningOf is RenewListening for the queues that a change of the topology affects.
func (s *Service) RenewListeningOf(queues []string) {
	s.receivers.renewOf(queues)
	s.members.subscribe(false /* resubscribe */)
}

func (r *directReceivers) renewOf(queues []string) {
	direct := false
	r.mu.Lock()
	for _, queue := range queues {
		for _, g := range r.topology().GroupsOf(queue) {
			key := groupKey{queue, g.Name}
			subjects := r.subjectsOf(key)
			direct = direct || len(subjects) > 0
			if recv := r.groups[key]; recv != nil {
				r.syncSubscriptions(key, recv, subjects)
			}
		}
	}
	r.mu.Unlock()

	if direct { // waiting consumers may not have a receiver yet
		r.changed.Notify()
	}
}

// IsStored reports whether the messages of a topic are stored in the replicated state.
func (s *Service) IsStored(topic string) bool {
	t, known := s.topology().GetTopic(topic)
	return known && t.Level != topology.AtMostOnce && !t.Log
}

// IsLog reports whether a topic is an event log.
func (s *Service) IsLog(topic string) bool {
	t, known := s.topology().GetTopic(topic)
	return known && t.Log
}

// CheckDirect applies the rules of a topic to a NATS or MQTT message that bypasses the replicated state.
// Such a message names no producer group. The listeners apply the node's size limit, and an event log its own.
func (s *Service) CheckDirect(topic string, size int) error {
	t, _ := s.topology().GetTopic(topic)
	if err := t.CheckProducer(topic, ""); err != nil {
		return err
	}
	if t.Level == topology.AtMostOnce && int64(t.MaxMessageBytes) < s.cfg.Load().MaxMessageBytes {
		return t.CheckSize(topic, size)
	}
	return nil
}

// networkFor checks a publish that bypasses the replicated state, and returns the NATS listener that takes it.
func (s *Service) networkFor(req *api.PublishRequest, topicKind string) (Network, error) {
	if req.Delay != 0 || !req.At.IsZero() {
		return nil, errs.New(errs.FailedPrecond, "delay, at: topic %q is %s and does not support delayed messages", req.Topic, topicKind).
			With(errs.Detail{Field: "delay"})
	}
	if t, known := s.topology().GetTopic(req.Topic); known {
		if err := t.CheckProducer(req.Topic, req.Producer); err != nil {
			return nil, err
		}
	}
	return s.nats.get()
}

// sendDirect publishes to an at_most_once topic over NATS.
func (s *Service) sendDirect(ctx context.Context, req *api.PublishRequest) (*api.Published, error) {
	network, err := s.networkFor(req, "at_most_once")
	if err != nil {
		return nil, err
	}
	if err := checkReplies(ctx, network, req.Messages); err != nil {
		return nil, err
	}

	for i := range req.Messages {
		if err := network.Send(req.Topic, &req.Messages[i]); err != nil {
			return nil, withProgress(err, uint64(i), "sent", "the first ones of the request")
		}
	}
	return &api.Published{IDs: []string{}}, nil
}

const maxReplies = 1000

// Call publishes a request to an at_most_once topic and returns the replies.
func (s *Service) Call(ctx context.Context, req *api.CallRequest) (*api.CallAnswer, error) {
	timeout := cmp.Or(time.Duration(req.Timeout), api.CallTimeout)
	if maxWait := s.cfg.Load().MaxWait; timeout < 0 || timeout > maxWait {
		return nil, errs.Invalid("timeout", req.Timeout, "at most mq.max_wait = "+maxWait.String())
	}
	if req.Answers < 0 || req.Answers > maxReplies {
		return nil, errs.Invalid("answers", req.Answers, "1 to "+itoa(maxReplies))
	}
	trace := tracecontext.FromContext(ctx)
	message := api.NewMessage{Key: req.Key, Headers: req.Headers.WithTrace(trace.Parent, trace.State), Content: req.Content}
	if _, err := s.encodePublish(&api.PublishRequest{Topic: req.Topic, Messages: []api.NewMessage{message}}, nil /* originals */, 0); err != nil {
		return nil, err // a request is validated like any other message
	}

	if err := s.catchUpUnless(ctx, s.IsTopic(req.Topic)); err != nil {
		return nil, err
	}
	t, known := s.topology().GetTopic(req.Topic)
	switch {
	case !known:
		return nil, topology.NotFound("topic", req.Topic)
	case t.Level != topology.AtMostOnce:
		return nil, errs.New(errs.FailedPrecond,
			"topic: %q stores its messages and does not support request-reply; use a topic with level at_most_once", req.Topic).
			With(errs.Detail{Field: "topic", Value: req.Topic})
	}
	network, err := s.networkFor(&api.PublishRequest{Topic: req.Topic}, "at_most_once")
	if err != nil {
		return nil, err
	}

	replies, err := s.calls.request(ctx, network, timeout, req.Topic, &message, max(req.Answers, 1))
	if err != nil {
		return nil, err
	}
	return &api.CallAnswer{Answers: replies}, nil
}

// replyChecker is a Network that knows which subjects a caller may publish to.
type replyChecker interface {
	CheckReplies(ctx context.Context, messages []api.NewMessage) error
}

// checkReplies rejects reply subjects that NATS cannot carry, or that the caller may not publish to.
func checkReplies(ctx context.Context, network Network, messages []api.NewMessage) error {
	for i := range messages {
		if reply := messages[i].ReplyTo; len(reply) > maxKeyBytes || strings.ContainsAny(reply, " \t\r\n") {
			return errs.Invalid("reply_to", reply, "a subject without spaces, up to "+itoa(maxKeyBytes)+" bytes")
		}
	}

	if checker, ok := network.(replyChecker); ok {
		return checker.CheckReplies(ctx, messages)
	}
	return nil
}

// isInbox reports whether subject is a reply subject. NATS users may have their own inbox prefix.
func isInbox(subject string) bool {
	return strings.HasPrefix(subject, "_INBOX.") || strings.HasPrefix(subject, "_INBOX_.")
}

// Reply sends the reply to a request from Call or Ask.
func (s *Service) Reply(_ context.Context, req *api.ReplyRequest) (*api.Replied, error) {
	if !isInbox(req.ReplyTo) || strings.ContainsAny(req.ReplyTo, " \t\r\n*>") {
		return nil, errs.Invalid("reply_to", req.ReplyTo, "the reply_to of a request message")
	}
	message := api.NewMessage{Headers: req.Headers, Content: req.Content}
	if _, err := encodeMessage(&message, topicRules); err != nil {
		return nil, err
	}
	network, err := s.nats.get()
	if err != nil {
		return nil, err
	}
	return &api.Replied{}, network.Send(req.ReplyTo, &message)
}

package mq

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"sync"
	"time"

	"nekoq/mq/api"
	"nekoq/mq/internal/table"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/tracecontext"
)

// Topics of the level at_most_once store nothing: their messages go over NATS to who listens.
// A group of a queue that is bound to one listens as long as workers of it ask for messages, by
// NATS subscriptions to what the bindings name. NATS gives each message to one of the nodes
// that listen for a group.

// listeners are the groups for which this node listens.
type listeners struct {
	mu      sync.Mutex
	groups  map[poolKey]*listener
	changed notifier // tells that bindings changed, or the NATS door
}

// listener is what the workers of one group share on this node.
type listener struct {
	messages chan *api.Message
	users    int
	subjects map[string]func() // what ends the subscription to each
}

const (
	// mostHeard is how many messages wait for workers that are busy. More are lost.
	mostHeard = 1000
	// listenOn is how long a node goes on listening between two requests of a worker.
	listenOn = 5 * time.Second
)

func (s *Service) topology() *table.Topology {
	topology, _ := s.replica.Current(table.IndexTopology).(*table.Topology)
	return topology
}

// directSubjects returns the subjects on which a queue gets messages that are not stored.
func (s *Service) directSubjects(queue string) (subjects []string) {
	for b := range s.topology().DirectBindings(queue) {
		if b.Pattern == "" || b.Pattern == ">" {
			subjects = append(subjects, b.Topic, b.Topic+".>")
		} else {
			subjects = append(subjects, b.Topic+"."+b.Pattern)
		}
	}
	return subjects
}

// listen joins a worker to the listener of its group, nil if the queue gets all of its messages
// stored. The channel is closed when that may have changed.
func (s *Service) listen(key poolKey) (*listener, <-chan struct{}) {
	changed := s.listeners.changed.next()
	s.listeners.mu.Lock()
	defer s.listeners.mu.Unlock()
	subjects := s.directSubjects(key.queue)
	l := s.listeners.groups[key]
	if l == nil && len(subjects) == 0 {
		return nil, changed
	}
	if l == nil {
		l = &listener{messages: make(chan *api.Message, mostHeard), subjects: map[string]func(){}}
		s.listeners.groups[key] = l
	}
	l.users++
	s.subscribeTo(key, l, subjects)
	return l, changed
}

// unlisten ends a worker's part. Another request of it mostly comes soon.
func (s *Service) unlisten(key poolKey, l *listener) {
	if l == nil {
		return
	}
	leave := func() {
		s.listeners.mu.Lock()
		defer s.listeners.mu.Unlock()
		if l.users--; l.users == 0 {
			s.subscribeTo(key, l, nil)
			delete(s.listeners.groups, key)
		}
	}
	time.AfterFunc(listenOn, leave)
}

// heard gives the messages of a listener; none has none.
func (l *listener) heard() <-chan *api.Message {
	if l == nil {
		return nil
	}
	return l.messages
}

// subscribeTo makes the subscriptions of a listener those to the subjects. The caller holds the
// lock.
func (s *Service) subscribeTo(key poolKey, l *listener, subjects []string) {
	wanted := map[string]bool{}
	for _, subject := range subjects {
		wanted[subject] = true
	}
	for subject, end := range l.subjects {
		if !wanted[subject] {
			end()
			delete(l.subjects, subject)
		}
	}

	network, err := s.attached()
	for subject := range wanted {
		if l.subjects[subject] != nil || err != nil {
			continue // without a door there is nothing to hear; it renews this when it starts
		}
		end, err := network.Listen(subject, "mq."+key.queue+"."+key.group, func(m *api.Message) { s.hear(key.queue, l, m) })
		if err != nil {
			s.log.Warn("mq: failed to subscribe for a consumer group; it receives no at_most_once messages until the bindings change", "queue", key.queue, "group", key.group, "subject", subject, "error", err)
			continue
		}
		l.subjects[subject] = end
	}
}

// directReceipt begins the receipts of messages that are not stored. Settling one is well and
// changes nothing.
const directReceipt = "direct-"

// hear passes a message on to a worker. Whether it fits the headers of a binding only shows
// here.
func (s *Service) hear(queue string, l *listener, m *api.Message) {
	header := func(name string) (values []string) {
		for _, h := range m.Headers {
			if h.Name == name {
				values = append(values, h.Value)
			}
		}
		return values
	}
	bound := false
	for _, name := range s.topology().Route(m.Topic, m.Key, header) {
		bound = bound || name == queue
	}
	if !bound {
		return
	}

	s.nameHeard(m)
	select {
	case l.messages <- m:
	default: // all workers are busy, and nothing is kept for them
	}
}

// nameHeard gives a message that is not stored what a stored one has.
func (s *Service) nameHeard(m *api.Message) {
	m.ID = strconv.FormatUint(s.direct.Add(1), 10)
	m.Receipt, m.Attempt, m.AckWait, m.Published = directReceipt+m.ID, 1, operation.Duration(time.Hour), s.clock.Now().UTC()
}

// takeHeard gives a worker what was heard, and what was stored if that is on its way to it.
func (s *Service) takeHeard(ctx context.Context, queue string, w *waiter, l *listener, first *api.Message, most int) (*api.Taken, error) {
	taken := &api.Taken{}
	if !w.leave() {
		if d := <-w.got; d.err == nil {
			stored, err := s.deliver(ctx, queue, &d)
			if err != nil {
				return nil, err
			}
			taken = stored
		}
	}

	taken.Messages = append(taken.Messages, *first)
	for size := len(first.Bytes()); len(taken.Messages) < most && size < mostTakeBytes; {
		select {
		case m := <-l.heard():
			taken.Messages = append(taken.Messages, *m)
			size += len(m.Bytes())
		default:
			return taken, nil
		}
	}
	return taken, nil
}

// RenewListening brings all subscriptions in line with the bindings. The NATS listener calls it when it
// has missed changes, and with anew when it has lost the former subscriptions.
func (s *Service) RenewListening(anew bool) {
	s.listeners.mu.Lock()
	for key, l := range s.listeners.groups {
		if anew {
			clear(l.subjects)
		}
		s.subscribeTo(key, l, s.directSubjects(key.queue))
	}
	s.listeners.mu.Unlock()
	s.listeners.changed.tell()
	s.followQuestions(anew)
}

// RenewListeningOf is RenewListening for the queues that a change of the topology affects.
func (s *Service) RenewListeningOf(queues []string) {
	direct := false
	s.listeners.mu.Lock()
	for _, queue := range queues {
		subjects := s.directSubjects(queue)
		direct = direct || len(subjects) > 0
		for _, g := range s.topology().GroupsOf(queue) {
			key := poolKey{queue, g.Name}
			if l := s.listeners.groups[key]; l != nil {
				s.subscribeTo(key, l, subjects)
			}
		}
	}
	s.listeners.mu.Unlock()

	if direct { // waiting workers may have no listener yet
		s.listeners.changed.tell()
	}
	s.followQuestions(false)
}

// IsStored tells whether the messages of a topic are stored in the replicated state.
func (s *Service) IsStored(topic string) bool {
	t, known := s.topology().GetTopic(topic)
	return known && t.Level != table.AtMostOnce && !t.Log
}

// IsLog tells whether a topic is an event log.
func (s *Service) IsLog(topic string) bool {
	t, known := s.topology().GetTopic(topic)
	return known && t.Log
}

// sendDirect publishes messages of a topic that stores none.
func (s *Service) sendDirect(ctx context.Context, r *api.PublishRequest) (*api.Published, error) {
	if r.Delay != 0 || !r.At.IsZero() {
		return nil, errs.New(errs.FailedPrecond, "delay, at: topic %q is at_most_once and does not support delayed messages", r.Topic).With(errs.Detail{Field: "delay"})
	}
	if t, known := s.topology().GetTopic(r.Topic); known {
		if err := t.CheckProducer(r.Topic, r.Producer); err != nil {
			return nil, err
		}
	}
	network, err := s.attached()
	if err != nil {
		return nil, err
	}
	if err := checkReplies(ctx, network, r.Messages); err != nil {
		return nil, err
	}

	for i := range r.Messages {
		if err := network.Send(r.Topic, &r.Messages[i]); err != nil {
			return nil, afterProgress(err, uint64(i), "sent", "the first ones of the request")
		}
	}
	return &api.Published{IDs: []string{}}, nil
}

const (
	mostAnswers = 1000
)

// Call sends a request to who serves a subject, and gives the answers.
func (s *Service) Call(ctx context.Context, r *api.CallRequest) (*api.CallAnswer, error) {
	timeout := cmp.Or(time.Duration(r.Timeout), api.CallTimeout)
	if most := s.cfg.Load().MaxWait; timeout < 0 || timeout > most {
		return nil, errs.Invalid("timeout", r.Timeout, "at most mq.max_wait = "+most.String())
	}
	if r.Answers < 0 || r.Answers > mostAnswers {
		return nil, errs.Invalid("answers", r.Answers, "1 to "+text(mostAnswers))
	}
	trace := tracecontext.FromContext(ctx)
	message := api.NewMessage{Key: r.Key, Headers: r.Headers.WithTrace(trace.Parent, trace.State), Content: r.Content}
	if _, err := s.encodePublish(&api.PublishRequest{Topic: r.Topic, Messages: []api.NewMessage{message}}); err != nil {
		return nil, err // it has the rules of every message
	}

	t, known := s.topology().GetTopic(r.Topic)
	switch {
	case !known:
		return nil, notFound("topic", r.Topic)
	case t.Level != table.AtMostOnce:
		return nil, errs.New(errs.FailedPrecond, "topic: %q stores its messages and does not support request-reply; use a topic with level at_most_once", r.Topic).
			With(errs.Detail{Field: "topic", Value: r.Topic})
	}
	network, err := s.attached()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	answers, err := network.Request(ctx, r.Topic, &message, max(r.Answers, 1))
	if err != nil {
		return nil, err
	}
	return &api.CallAnswer{Answers: answers}, nil
}

// replyChecker is a Network that knows which subjects a caller may publish to.
type replyChecker interface {
	CheckReplies(ctx context.Context, messages []api.NewMessage) error
}

// checkReplies rejects reply subjects that NATS cannot carry, or that the caller may not publish to.
func checkReplies(ctx context.Context, network Network, messages []api.NewMessage) error {
	for i := range messages {
		if reply := messages[i].ReplyTo; len(reply) > maxKeyBytes || strings.ContainsAny(reply, " \t\r\n") {
			return errs.Invalid("reply_to", reply, "a subject without spaces, up to "+text(maxKeyBytes)+" bytes")
		}
	}

	if checker, ok := network.(replyChecker); ok {
		return checker.CheckReplies(ctx, messages)
	}
	return nil
}

// isInbox tells whether a subject is one for answers. NATS users may have a prefix of their own.
func isInbox(subject string) bool {
	return strings.HasPrefix(subject, "_INBOX.") || strings.HasPrefix(subject, "_INBOX_.")
}

// Reply answers a call.
func (s *Service) Reply(_ context.Context, r *api.ReplyRequest) (*api.Replied, error) {
	if !isInbox(r.ReplyTo) || strings.ContainsAny(r.ReplyTo, " \t\r\n*>") {
		return nil, errs.Invalid("reply_to", r.ReplyTo, "the reply_to of a request message")
	}
	message := api.NewMessage{Headers: r.Headers, Content: r.Content}
	if _, err := encodeMessage(&message); err != nil {
		return nil, err
	}
	network, err := s.attached()
	if err != nil {
		return nil, err
	}
	return &api.Replied{}, network.Send(r.ReplyTo, &message)
}

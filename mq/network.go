package mq

import (
	"context"
	"sync/atomic"

	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/services/errs"
)

// Network is the service's interface to this node's NATS listener.
type Network interface {
	// Status returns the status of the listener.
	Status(ctx context.Context) (*api.NATS, error)
	// Send publishes m on the subject root, followed by m's key if it has one.
	Send(root string, m *api.NewMessage) error
	// ShowEvent forwards a stored CloudEvent to the topic's subscribers, for the benefit of MQTT clients.
	ShowEvent(topic string, m *api.NewMessage)
	// HasEventSubscribers reports whether ShowEvent would reach a subscriber.
	HasEventSubscribers(topic string, m *api.NewMessage) bool
	// Request publishes like Send and returns up to maxReplies replies. With Everybody, it waits for as
	// many replies as the nodes announce in AskedHeader.
	Request(ctx context.Context, root string, m *api.NewMessage, maxReplies int) ([]api.Answer, error)
	// Listen subscribes handle to a subject. Subscribers with the same group share the messages, and a
	// subscriber without a group gets all of them.
	Listen(subject, group string, handle func(*api.Message)) (unsubscribe func(), err error)
	// AwaitTopic returns when NATS clients of this node can publish to a topic that was just set.
	AwaitTopic(ctx context.Context, name string)
	// SetLog, DeleteLog, Append and ReadLog operate on the streams of event logs.
	SetLog(ctx context.Context, topic *api.Topic) error
	DeleteLog(ctx context.Context, topic string) error
	Append(ctx context.Context, topic string, messages []api.NewMessage) (*api.Published, error)
	ReadLog(ctx context.Context, req *api.LogRequest) (*api.LogPage, error)
}

// Attach connects the service to the running NATS listener. The listener passes nil when it stops.
func (s *Service) Attach(n Network) {
	if n == nil {
		s.nats.network.Store(nil)
		return
	}
	s.nats.network.Store(&n)
}

// natsLink connects the service to the NATS listener, which may start and stop at any time.
type natsLink struct {
	network atomic.Pointer[Network]
	lastID  atomic.Uint64 // numbers the messages that arrive without being stored
}

// get returns the NATS listener, or an error if it is not running.
func (l *natsLink) get() (Network, error) {
	if n := l.network.Load(); n != nil {
		return *n, nil
	}
	return nil, errs.New(errs.ServiceOff,
		"the NATS listener of this node is disabled (mq.nats.listen), starting or stopping; try another node")
}

// GetNATS returns the status of this node's NATS listener.
func (s *Service) GetNATS(ctx context.Context, _ *api.NATSRequest) (*api.NATS, error) {
	n, err := s.nats.get()
	if err != nil {
		return nil, err
	}
	return n.Status(ctx)
}

// Names lists the names of topics, queues and consumer groups.
type Names struct {
	Topics []string
	Queues []QueueNames
}

// QueueNames names a queue and its consumer groups. The default group is "".
type QueueNames struct {
	Name   string
	Groups []string
}

// Names returns all names in this node's topology, which may be stale.
func (s *Service) Names() (out Names) {
	topo := s.topology()
	for name := range topo.Topics() {
		out.Topics = append(out.Topics, name)
	}
	for name := range topo.Queues() {
		queue := QueueNames{Name: name}
		for _, g := range topo.GroupsOf(name) {
			queue.Groups = append(queue.Groups, g.Name)
		}
		out.Queues = append(out.Queues, queue)
	}
	return out
}

// IsTopic reports whether this node knows a topic of that name, of any kind.
func (s *Service) IsTopic(name string) bool {
	_, known := s.topology().GetTopic(name)
	return known
}

// Streams returns what the NATS listener needs to serve topics and queues as JetStream streams and consumers.
func (s *Service) Streams() *streams.Store {
	return &streams.Store{Replica: s.replica, TopicSpec: s.topicSpec, QueueSpec: queueSpec, ParseReceipt: parseReceipt}
}

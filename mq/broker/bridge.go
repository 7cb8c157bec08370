package broker

import (
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/mq"
	"nekoq/services/auth"
)

// bridge connects the subjects of a running server with the service: what is published to a
// topic (ingest.go), and the JetStream API of the domain mq (callers.go, jetstream.go, consume.go).
type bridge struct {
	service *mq.Service
	server  *server.Server
	door    *Door
	conn    *nats.Conn
	js      jetstream.JetStream
	leaf    *leaf      // nil in process
	acks    *lane      // nil in process
	calls   *nats.Conn // in the system account; nil in process
	changes changes
	dropped logLimit

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	changing sync.Mutex // held by setLeading
	mu       sync.Mutex
	leads    bool                          // how it subscribes: see intake.go
	subjects map[string]*nats.Subscription // what it takes in; nil is a subscription of the leaf connection
	topics   map[string]*lane
	pulls    map[string][]*pull // of each inbox, those that wait for the one that is served
	closed   bool
}

// inProcess lets a NATS client connect without a port.
type inProcess struct{ *server.Server }

func openBridge(d *Door, srv *server.Server) (*bridge, error) {
	b := &bridge{service: d.deps.Service, server: srv, door: d, subjects: map[string]*nats.Subscription{}, topics: map[string]*lane{}, pulls: map[string][]*pull{}}
	b.changes = newChanges(b.service, d.deps.Auth)
	b.leads, _ = b.service.Leads()
	b.ctx, b.cancel = context.WithCancel(auth.NewContext(d.ctx, auth.Principal{Name: "client", Door: "nats"}))

	var err error
	b.conn, err = nats.Connect("", nats.InProcessServer(inProcess{srv}), nats.UserInfo(ownUser, d.access.secret), nats.Name("nekoq"),
		nats.CustomInboxPrefix(ownInboxes), nats.NoReconnect(), nats.ClosedHandler(func(*nats.Conn) { d.bridgeLost() }))
	if err != nil {
		b.cancel()
		return nil, err
	}

	b.js, err = newStreams(b.conn)
	if err == nil {
		err = b.subscribe()
	}
	if err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

func (b *bridge) subscribe() error {
	if !b.door.deps.InProcess {
		// The port of the leaf connection is this process's own, on the loopback interface.
		state, err := b.server.Varz(nil)
		if err != nil {
			return err
		}

		addr := "127.0.0.1:" + itoa(state.LeafNode.Port)
		b.acks = newLane(b, b.settle)
		if b.leaf, err = dialLeaf(addr, ownUser, b.door.access.secret, "nekoq-"+b.door.deps.NodeID, func(m *nats.Msg, headerBytes int) { b.receive(m, headerBytes, false) }, b.door.bridgeLost); err != nil {
			return err
		}

		b.mu.Lock()
		err = errors.Join(b.listen(nextPrefix+">"), b.listen(ackPrefix+">"))
		b.mu.Unlock()
		if err = errors.Join(err, b.serveCalls()); err != nil {
			return err
		}
	}

	if _, err := b.conn.Subscribe(server.JSAuditAdvisory, b.noteStream); err != nil {
		return err
	}

	b.followTopics()
	return b.conn.Flush()
}

// followTopics subscribes to the subjects of the topics that store messages.
func (b *bridge) followTopics() {
	b.mu.Lock()
	defer b.mu.Unlock()

	there := map[string]bool{}
	for _, topic := range b.service.Names().Topics {
		handle := func(all []*nats.Msg) { b.publish(topic, all) }
		switch {
		case b.service.IsStored(topic):
		case b.service.IsLog(topic) && b.door.outside != nil:
			handle = b.passOn
		default:
			continue // NATS alone carries its messages, or keeps them
		}

		there[topic] = true
		if b.topics[topic] != nil {
			continue
		}
		b.topics[topic] = newLane(b, handle)
		for _, subject := range subjectsOf(topic) {
			if err := b.listen(subject); err != nil {
				b.door.log.Warn("nats: a topic gets nothing that is published over NATS until the door connects again", "topic", topic, "error", err)
			}
		}
	}

	for topic := range b.topics {
		if there[topic] {
			continue
		}
		for _, subject := range subjectsOf(topic) {
			b.unlisten(subject, b.subjects[subject])
			delete(b.subjects, subject)
		}
		delete(b.topics, topic)
	}
}

// start runs f, unless the bridge is closed.
func (b *bridge) start(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.closed {
		b.wg.Go(f)
	}
}

// isWhole tells whether its connections are there.
func (b *bridge) isWhole() bool {
	return !b.conn.IsClosed() && (b.leaf == nil || !b.leaf.ended.Load() && !b.calls.IsClosed())
}

// close ends what runs and the connections.
func (b *bridge) close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.cancel()
	b.conn.Close()
	if b.calls != nil {
		b.calls.Close()
	}
	b.wg.Wait()
	if b.leaf != nil {
		b.leaf.close()
	}
}

// cutTopic parts a subject into topic and key.
func cutTopic(subject string) (topic, key string) {
	topic, key, _ = strings.Cut(subject, ".")
	return topic, key
}

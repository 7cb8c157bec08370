package broker

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"golang.org/x/sync/semaphore"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/jsapi"
	"nekoq/mq/broker/internal/legacymqtt"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
)

// bridge connects the embedded server to the messaging service. It stores the messages that clients
// publish to topics (ingest.go), and serves the JetStream API of the domain mq (api_calls.go, pulls.go,
// ack.go).
type bridge struct {
	bridgeDeps
	*instance
	onDisconnect func()           // called when a connection has closed
	leaf         *natsserver.Leaf // nil with Deps.InProcess
	acks         *batcher         // nil with Deps.InProcess
	api          *jsapi.API
	streams      *streams.Store
	dropWarnings logLimit

	subscriptions *server.Sublist // of all nodes' clients

	drainMu  sync.RWMutex // locked for reading during each handoff
	draining bool         // the listener hands over no more messages

	queued *semaphore.Weighted // bytes of local clients' messages in all batchers
	calls  chan struct{}       // has a value for each API call that is being served

	restores atomic.Int32 // those that endRestore is waiting for

	backlogs     backlogTracker
	legacyServer *legacymqtt.Server
	caughtUp     atomic.Bool

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	resubscribeMu sync.Mutex // held by setLeading and flush
	mu            sync.Mutex
	isLeader      bool                          // selects the connection that subscribes; see intake.go
	subjects      map[string]*nats.Subscription // subscribed subjects; the value is nil on the leaf connection
	owners        map[string]string             // subject → its topic
	followed      map[string]topology.Topic     // the topic definitions that the subscriptions reflect
	topics        map[string]*batcher
	pulls         map[consumerID]pullQueues
	closed        bool
}

// open connects a new bridge to a server.
func (k *bridgeKeeper) open(srv *server.Server) (*bridge, error) {
	b := &bridge{
		bridgeDeps:   k.bridgeDeps,
		onDisconnect: k.notifyDown,
		instance:     &instance{server: srv},
		calls:        make(chan struct{}, maxConcurrentCalls),
		subjects:     map[string]*nats.Subscription{},
		topics:       map[string]*batcher{},
		pulls:        map[consumerID]pullQueues{},
	}
	b.owners, b.followed = map[string]string{}, map[string]topology.Topic{}
	b.subscriptions = natsserver.SubscriptionsOf(srv)
	b.queued = semaphore.NewWeighted(b.maxQueued)
	b.api, b.streams = b.newAPI(), b.service.Streams()
	b.isLeader, _ = b.service.Leads()
	b.ctx, b.cancel = context.WithCancel(auth.NewContext(k.ctx, auth.Principal{Name: "client", Door: "nats"}))

	var err error
	b.conn, err = connectInProcess(srv, nats.UserInfo(internalUser, b.secret), nats.Name("nekoq"),
		nats.InProcessServer(b.access.dialer(srv)), nats.CustomInboxPrefix(internalInboxes), nats.ErrorHandler(b.onAsyncError),
		nats.ClosedHandler(func(*nats.Conn) { b.onDisconnect() }))
	if err != nil {
		b.cancel()
		return nil, err
	}

	b.js, err = newJetStream(b.conn)
	b.legacyServer = &legacymqtt.Server{
		Server: srv, Conn: b.conn, JetStream: b.js, Ctx: b.ctx, Hooks: b.legacy, IsMoving: func() bool { return isAnnounced(srv, movingMQTT) },
	}
	if err == nil {
		err = b.subscribe()
	}
	if err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

// subscribe opens the leaf and system connections, unless the broker is in-process, and creates all subscriptions.
func (b *bridge) subscribe() error {
	if !b.inProcess {
		b.acks = newBatcher(b, b.settle)
		leaf, err := natsserver.DialLeaf(b.server, internalUser, b.secret, "nekoq-"+b.nodeID, b.receiveFromLeaf, b.onDisconnect)
		if err != nil {
			return err
		}
		b.leaf = leaf

		if err := b.serveCalls(); err != nil {
			return err
		}

		b.mu.Lock()
		err = errors.Join(b.listen(nextPrefix+">"), b.listen(ackPattern))
		b.mu.Unlock()
		if err != nil {
			return err
		}
	}

	if err := subscribeAll(b.conn, map[string]nats.MsgHandler{server.JSAuditAdvisory: b.auditStreamCall, followSubject(b.nodeID): b.serveFollow}); err != nil {
		return err
	}

	// The server subscribes to the responses of its APIs during the first call, and can lose that of a simultaneous one.
	if err := b.conn.PublishRequest(apiPrefix+rejectedCall, b.conn.NewInbox(), nil); err != nil {
		return err
	}

	b.syncAllTopics()
	return b.conn.Flush()
}

// subscribeAll returns when the server has the subscriptions.
func subscribeAll(conn *nats.Conn, handlers map[string]nats.MsgHandler) error {
	for subject, handler := range handlers {
		if _, err := conn.Subscribe(subject, handler); err != nil {
			return err
		}
	}
	return conn.Flush()
}

// topicOf returns the topic that receives a subject, or "" if there is none.
func (b *bridge) topicOf(subject string) string {
	topic, _ := b.streams.Topology().TopicOf(subject, "")
	return topic
}

// flushBatchers waits until the publishes and acknowledgements that have arrived are handled.
func (b *bridge) flushBatchers() {
	b.mu.Lock()
	batchers := append(slices.Collect(maps.Values(b.topics)), b.acks)
	b.mu.Unlock()

	for _, q := range batchers {
		q.flush()
	}
}

const drainTimeout = 2 * time.Second

// drain stores the messages that have arrived, as far as the timeout allows, and cancels all other work.
func (b *bridge) drain(timeout time.Duration) {
	defer time.AfterFunc(timeout, b.cancel).Stop()
	b.drainMu.Lock()
	b.draining = true
	b.drainMu.Unlock()

	b.flushBatchers()
	b.cancel()
}

// isConnected reports whether all of the bridge's connections are open.
func (b *bridge) isConnected() bool {
	return !b.conn.IsClosed() && (b.leaf == nil || (!b.leaf.IsClosed() && !b.systemConn.IsClosed()))
}

// close closes the connections and waits for the bridge's goroutines.
func (b *bridge) close() {
	b.drain(drainTimeout)
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()

	b.conn.Close()
	if b.systemConn != nil {
		b.systemConn.Close()
	}
	b.wg.Wait()
	if b.leaf != nil {
		b.leaf.Close()
	}
}

// catchUp applies the changes of topics and leadership that happened while the bridge was being opened.
func (b *bridge) catchUp() {
	b.syncAllTopics()
	isLeader, _ := b.service.Leads()
	b.setLeading(isLeader)
	b.caughtUp.Store(true)
}

// serveCalls connects to the system account, and subscribes to the imported API calls and to the subjects
// on which nodes coordinate.
func (b *bridge) serveCalls() (err error) {
	b.systemConn, err = connectInProcess(b.server, nats.UserInfo(systemUser, b.secret), nats.ErrorHandler(b.onAsyncError),
		nats.ClosedHandler(func(*nats.Conn) { b.onDisconnect() }))
	if err != nil {
		return err
	}

	handlers := b.systemHandlers(b.server)
	handlers[callPrefix(b.server)+">"] = func(m *nats.Msg) { b.startCall(inbound{Msg: m}) }
	handlers[waitingSubject] = b.serveWaiting
	return subscribeAll(b.systemConn, handlers)
}

func (b *bridge) newAPI() *jsapi.API {
	return jsapi.New(jsapi.Deps{
		Service: b.service, Auth: b.auth, Waiting: b.countWaiting, EncodeHeaders: encodeHeaders,
		Nodes: b.voters,
		Changed: func(ctx context.Context, stream string) {
			b.awaitTopic(ctx, stream)
			b.grants.reauthorizeCaller(ctx)
		},
	})
}

// onAsyncError replaces the client library's handler, which writes to standard error.
func (b *bridge) onAsyncError(_ *nats.Conn, sub *nats.Subscription, err error) {
	if errors.Is(err, nats.ErrSlowConsumer) {
		b.watchBacklog(sub)
	} else if b.ctx.Err() == nil {
		b.log.Warn("nats: error on an internal connection", "error", err)
	}
}

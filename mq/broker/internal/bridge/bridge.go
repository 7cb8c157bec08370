// Package bridge connects NATS subjects to the topics and queues of package mq, which JetStream clients see
// as the streams and consumers of one domain. A Keeper opens a Bridge for each server, and replaces it when it
// loses a connection. Both are safe for concurrent use.
package bridge

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/loglimit"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/internal/heldacks"
	"nekoq/mq/internal/streams"
)

// Bridge connects the embedded server to the messaging service. It stores the messages that clients
// publish to topics (ingest.go), and serves the JetStream API of the domain mq (api_calls.go, pulls.go,
// ack.go).
type Bridge struct {
	link
	ctx          context.Context // canceled when the bridge has drained
	cancel       context.CancelFunc
	deps         Deps
	streams      *streams.Store
	onDisconnect func() // called when a connection has closed

	tasks     taskGroup
	intake    *intake
	backlogs  *backlogTracker
	batchers  *batcherGroup
	acks      *batcher // nil if the broker has no ports
	heldAcks  heldacks.Set
	publisher *publisher
	settler   *settler
	pulls     *pullServer
	calls     *callServer
	out       *responder

	drainMu  sync.RWMutex // locked for reading during each handoff
	draining bool         // the listener hands over no more messages

	restores     atomic.Int32 // those that endRestore is waiting for
	caughtUp     atomic.Bool
	dropWarnings loglimit.Limit
}

// link holds a bridge's connections to the server. They are set while the bridge opens.
type link struct {
	*embedded.Instance
	leaf          *natsserver.Leaf // nil if the broker has no ports
	subscriptions *server.Sublist  // of all nodes' clients
}

// Open connects a new bridge to a server.
func (k *Keeper) Open(srv *server.Server) (*Bridge, error) {
	b := newBridge(k.ctx, srv, k.deps, k.notifyDown)

	var err error
	b.Conn, err = embedded.ConnectInProcess(srv, nats.UserInfo(embedded.InternalUser, b.deps.Secret), nats.Name("nekoq"),
		nats.InProcessServer(b.deps.Access.Dialer(srv)), nats.CustomInboxPrefix(protocol.InternalInboxes), nats.ErrorHandler(b.onAsyncError),
		nats.ClosedHandler(func(*nats.Conn) { b.onDisconnect() }))
	if err != nil {
		b.cancel()
		return nil, err
	}

	b.JetStream, err = embedded.NewJetStream(b.Conn)
	if err == nil {
		err = b.subscribe()
	}
	if err != nil {
		b.Close()
		return nil, err
	}
	return b, nil
}

// subscribe opens the leaf and system connections, unless the broker is in-process, and creates all subscriptions.
func (b *Bridge) subscribe() error {
	if !b.deps.InProcess {
		b.acks = b.batchers.newBatcher(b.settler.settle)
		leaf, err := natsserver.DialLeaf(b.Server, embedded.InternalUser, b.deps.Secret, "nekoq-"+b.deps.NodeID, b.receiveFromLeaf, b.onDisconnect)
		if err != nil {
			return err
		}
		b.leaf = leaf

		if err := b.serveCalls(); err != nil {
			return err
		}

		if err := b.intake.listenToConsumers(); err != nil {
			return err
		}
	}

	handlers := map[string]nats.MsgHandler{
		server.JSAuditAdvisory:       b.calls.auditStreamCall,
		followSubject(b.deps.NodeID): b.intake.serveFollow,
	}
	if err := subscribeAll(b.Conn, handlers); err != nil {
		return err
	}

	// The server subscribes to the responses of its APIs during the first call, and can lose that of a simultaneous one.
	if err := b.Conn.PublishRequest(protocol.APIPrefix+protocol.RejectedCall, b.Conn.NewInbox(), nil); err != nil {
		return err
	}

	b.intake.syncAllTopics()
	return b.Conn.Flush()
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

// TopicOf returns the topic that receives a subject, or "" if there is none.
func (b *Bridge) TopicOf(subject string) string {
	topic, _ := b.streams.Topology().OwnerOf(subject, "")
	return topic
}

// flushBatchers waits until the publishes and acknowledgements that have arrived are handled.
func (b *Bridge) flushBatchers() {
	for _, q := range append(b.intake.allBatchers(), b.acks) {
		q.flush()
	}
	b.heldAcks.FlushAll()
}

// DrainTimeout is how long a bridge that stops may go on storing messages.
const DrainTimeout = 2 * time.Second

// Drain stores the messages that have arrived, as far as the timeout allows, and cancels all other work.
func (b *Bridge) Drain(timeout time.Duration) {
	defer time.AfterFunc(timeout, b.cancel).Stop()
	b.intake.close()
	b.drainMu.Lock()
	b.draining = true
	b.drainMu.Unlock()

	b.flushBatchers()
	b.cancel()
}

// isConnected reports whether all of the bridge's connections are open.
func (b *Bridge) isConnected() bool {
	return !b.Conn.IsClosed() && (b.leaf == nil || (!b.leaf.IsClosed() && !b.SystemConn.IsClosed()))
}

// IsReady reports whether the bridge is connected, and has subscribed for all topics.
func (b *Bridge) IsReady() bool { return b.isConnected() && b.caughtUp.Load() }

// Context returns a context that ends when the bridge has drained.
func (b *Bridge) Context() context.Context { return b.ctx }

// AwaitTopic waits until publishes to a new or changed topic are stored in order.
func (b *Bridge) AwaitTopic(ctx context.Context, name string) { b.intake.awaitTopic(ctx, name) }

// Close closes the connections and waits for the bridge's goroutines.
func (b *Bridge) Close() {
	b.Drain(DrainTimeout)
	b.tasks.close()
	b.pulls.close()

	b.Conn.Close()
	if b.SystemConn != nil {
		b.SystemConn.Close()
	}
	b.tasks.wait()
	b.pulls.wait()
	if b.leaf != nil {
		b.leaf.Close()
	}
}

// CatchUp applies the changes of topics and leadership that happened while the bridge was being opened.
func (b *Bridge) CatchUp() {
	b.intake.syncAllTopics()
	isLeader, _ := b.deps.Service.Leads()
	b.intake.setLeading(isLeader)
	b.caughtUp.Store(true)
}

// maxSystemResponses is more than the nodes that can respond to Instance.Ask. With the library's default,
// each of its calls would allocate half a MiB.
const maxSystemResponses = 1024

// serveCalls connects to the system account, and subscribes to the imported API calls and to the subjects
// on which nodes coordinate.
func (b *Bridge) serveCalls() (err error) {
	b.SystemConn, err = embedded.ConnectInProcess(b.Server, nats.UserInfo(embedded.SystemUser, b.deps.Secret), nats.ErrorHandler(b.onAsyncError),
		nats.ClosedHandler(func(*nats.Conn) { b.onDisconnect() }), nats.SyncQueueLen(maxSystemResponses))
	if err != nil {
		return err
	}

	handlers := b.deps.SystemHandlers(b.Server)
	handlers[callPrefix(b.Server)+">"] = func(m *nats.Msg) { b.calls.startCall(inbound{Msg: m}) }
	handlers[waitingSubject] = b.pulls.serveWaiting
	return subscribeAll(b.SystemConn, handlers)
}

// onAsyncError replaces the client library's handler, which writes to standard error.
func (b *Bridge) onAsyncError(_ *nats.Conn, sub *nats.Subscription, err error) {
	if errors.Is(err, nats.ErrSlowConsumer) {
		b.backlogs.watch(sub)
	} else if b.ctx.Err() == nil {
		b.deps.Log.Warn("nats: error on an internal connection", "error", err)
	}
}

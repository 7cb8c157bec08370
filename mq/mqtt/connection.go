package mqtt

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/sleep"
	"nekoq/mq/internal/session"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/mqtt/internal/packet"
	"nekoq/services/auth"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/limits"
)

// closeTimeout is how long a client has to read its last packets.
const closeTimeout = 2 * time.Second

var (
	errTakenOver  = packet.SessionTakenOver.Errorf("another connection has the session now; give each client its own client ID")
	errByOperator = packet.AdministrativeAction.Errorf("an operator has disconnected the client")
	// errLeft is the end of a connection that its client has closed.
	errLeft = errors.New("the client has disconnected")
)

// connection is one client. An idle one has a single goroutine, the reader.
type connection struct {
	listener *Listener
	socket   net.Conn
	id       uint64
	since    time.Time

	in       input
	out      output
	waitlist waitlist
	requests lane
	delivery delivery

	ctx    context.Context // ends with the reason to close the connection
	cancel context.CancelCauseFunc
	failMu sync.Mutex
	done   chan struct{} // closed when its end is in the log

	// The handshake sets these fields.
	caller      auth.Principal
	unconfirmed context.Context // carries the caller, for checks against this node's rules
	peer        packet.Peer
	clientID    string
	isBridge    bool
	session     *session.Session
	backlog     uint64
	connected   uint64     // the position of its CONNECT
	willTopic   *willTopic // nil unless its will is retained
	freePlace   func()     // among mq.mqtt.max_connections; nil if it has none
	leaveHost   func()     // gives up its place in the default virtual host; nil until it has one

	// Only the reader uses these fields.
	accepted      bool // CONNACK was sent
	keepWill      bool
	expiry        uint32 // of the session
	rate          *limits.Caller
	aliases       map[uint32]string // they end with the connection [MQTT-3.3.2-7]
	heard         uint64            // the node's position at the latest packet
	subscriptions map[string]*subscription
	granted       map[auth.Demand]int // what the subscriptions need
	levels        int                 // of their filters
	unfollow      func()

	logged         atomic.Uint64 // a position after all that it has put into the log
	unmarkedTopics atomic.Uint64 // a hash set of those that have bypassed the log since its last mark
	subscribing    atomic.Pointer[subscribeRequest]

	loggedIn                   atomic.Bool // the handshake has set its fields
	liveFilters                int         // guarded by liveSubscriptions.mu
	subscribed, received, sent atomic.Int64
}

func newConnection(l *Listener, socket net.Conn) *connection {
	c := &connection{
		listener: l, socket: socket, since: time.Now(), done: make(chan struct{}), unfollow: func() {},
		aliases: map[uint32]string{}, subscriptions: map[string]*subscription{}, granted: map[auth.Demand]int{},
	}
	c.caller = auth.Principal{Name: auth.Anonymous, Door: accessName, Addr: socket.RemoteAddr().String()}
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	c.delivery.paused = true
	c.in.init(c)
	c.out.init(c)
	c.waitlist.init(c)
	return c
}

func (c *connection) serve() {
	defer c.socket.Close()

	// The handshake needs a deeper stack than the reader should keep.
	result := make(chan error)
	go func() { result <- c.handshake() }()
	err := <-result
	if err == nil { // nothing is processed after a rejected CONNECT [MQTT-3.1.4-6]
		c.loggedIn.Store(true)
		lease := c.session.Context()
		defer context.AfterFunc(lease, func() { c.fail(context.Cause(lease)) })()
		defer c.listener.deps.TLS.Follow(doors.TLSState(c.socket), func() {
			c.fail(packet.NotAuthorized.Errorf("the client's certificate has expired or was revoked"))
		})()
		err = c.read()
	}

	c.fail(err)
	if c.leaveHost != nil {
		c.leaveHost()
	}
	c.close(context.Cause(c.ctx))
}

// fail starts to close the connection. Any goroutine may call it, and the first reason counts.
func (c *connection) fail(reason error) {
	c.failMu.Lock()
	defer c.failMu.Unlock()

	if c.ctx.Err() == nil {
		c.cancel(reason)
		_ = c.socket.SetReadDeadline(time.Now())
	}
}

// read handles packets until the connection ends. A malformed packet or a protocol error ends it [MQTT-4.13.1-1].
func (c *connection) read() error {
	for c.ctx.Err() == nil {
		c.listener.witness.notePacket(c)
		h, body, err := c.in.next()
		if err != nil {
			return err
		}

		switch h.Type {
		case packet.TypePublish:
			err = c.onPublish(h, body)
		case packet.TypePubAck, packet.TypePubRec, packet.TypePubRel, packet.TypePubComp:
			err = c.onAck(h.Type, body)
		case packet.TypeSubscribe, packet.TypeUnsubscribe:
			err = c.onSubscribe(h.Type, body)
		case packet.TypeDisconnect:
			err = c.onDisconnect(body)
		case packet.TypePingReq:
			c.out.send(packet.PingResp) // [MQTT-3.12.4-1]
		}
		c.in.releasePacket()
		if err != nil {
			return err
		}
	}
	return context.Cause(c.ctx)
}

func (c *connection) onDisconnect(body []byte) error {
	code, properties, err := packet.DecodeDisconnect(c.peer.Version, body)
	if err != nil {
		return err
	}

	if expiry, changed := properties.Get(packet.SessionExpiry); changed {
		if c.expiry == 0 && expiry.Number > 0 { // section 3.14.2.2.2
			return packet.ProtocolError.Errorf("DISCONNECT cannot extend a session whose expiry interval was 0; set it in CONNECT")
		}
		c.expiry = expiry.Number
	}
	c.heard = c.listener.progress.Position()
	c.keepWill = code != packet.Success // [MQTT-3.14.4-3]
	return errLeft
}

// pace applies the caller's rate limit to one request.
func (c *connection) pace() error {
	for {
		pause, counted := c.rate.Take()
		if pause > 0 && !sleep.For(c.ctx, pause) {
			return context.Cause(c.ctx)
		}
		if counted {
			return nil
		}

		limited := c.caller
		limited.Door = Name
		if c.listener.deps.Door.Rates.Refuses(&limited) {
			return packet.Banned.Errorf("a limit blocks all requests of %s", c.caller.Name)
		}
	}
}

// close records the end of the connection, and tells the client the reason.
func (c *connection) close(cause error) {
	c.in.releasePacket()
	c.unfollow()
	c.listener.witness.remove(c.willTopic)
	if c.session != nil {
		defer c.session.Leave()
		c.leaveSession(cause)
	} else {
		close(c.done)
	}

	// Its earlier publishes are acknowledged first. And a client that has seen the close finds its session offline.
	sleep.Unless(c.done, closeTimeout)
	c.sayGoodbye(cause)
	_ = c.socket.Close()
	<-c.done
}

// leaveSession stops the deliveries, and queues the operation that takes the session offline.
func (c *connection) leaveSession(cause error) {
	for filter := range c.subscriptions {
		c.removeSubscription(filter)
	}

	end := mqtttable.Disconnect{ClientID: c.clientID, KeepWill: c.keepWill, Expiry: c.expiry, Unsent: c.delivery.stop()}
	end.LastSeen = c.listener.witness.lastSeen(c, cause)
	c.waitlist.close()
	c.listener.batcher.add(c, &request{op: mqtttable.Op{Disconnect: &end}, done: func(mqtttable.Result, error) { close(c.done) }})
}

func (c *connection) sayGoodbye(cause error) {
	_ = c.socket.SetDeadline(time.Now().Add(closeTimeout))
	reason := reasonOf(cause)
	if cause != errLeft && cause != errShutdown {
		c.listener.service.deps.Logger.Info("mqtt: closing a connection", "from", c.caller.Addr, "client_id", c.clientID, "reason", reason)
	}
	switch {
	case cause == errLeft:
		c.out.close(nil)
	case c.accepted: // DISCONNECT only follows a successful CONNACK [MQTT-3.14.0-1]
		c.out.close(c.peer.Disconnect(*reason))
	case c.peer.Version != 0:
		c.out.close(c.peer.ConnAck(false /* sessionPresent */, *reason, nil)) // [MQTT-3.2.2-6] [MQTT-3.2.2-7]
	}

	// Closing a socket with unread input would reset it, and the client could miss the reason.
	if half, ok := c.socket.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.Copy(io.Discard, c.socket)
	}
}

// reasonOf returns the reason code and text of an error.
func reasonOf(err error) *packet.Reason {
	if reason, ok := errors.AsType[*packet.Reason](err); ok {
		return reason
	}

	failure := errs.From(err)
	code := packet.ServerUnavailable
	switch failure.Code {
	case errs.Forbidden, errs.Unauthenticated:
		code = packet.NotAuthorized
	case errs.QuotaExceeded, errs.StorageFull:
		code = packet.QuotaExceeded
	case errs.InvalidArgument, errs.TooLarge, errs.NotFound, errs.Conflict:
		code = packet.ImplementationSpecific
	}
	return &packet.Reason{Code: code, Text: failure.Message}
}

// needsReconnect reports whether a request has failed for a reason that a new connection may not have.
func needsReconnect(err error, reason *packet.Reason) bool {
	return reason.Code == packet.ServerUnavailable || errs.Has(err, errs.Unauthenticated)
}

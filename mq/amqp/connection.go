package amqp

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/sleep"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/session"
	"nekoq/services/auth"
	"nekoq/services/limits"
)

const (
	// finishTimeout is how long the methods of a failed connection may still wait for a resource.
	finishTimeout = 10 * time.Second
	// closeTimeout is how long a client has to read connection.close and to confirm it.
	closeTimeout = 3 * time.Second
)

// The ends of a connection that are not exceptions.
var (
	errClientClosed = errors.New("the client sent connection.close")
	errDisconnected = errors.New("the socket was closed")
)

// connection is one client. Its goroutine, the reader, passes methods to the workers of the channels.
type connection struct {
	listener *Listener
	socket   net.Conn
	since    time.Time
	caller   atomic.Pointer[auth.Principal]
	in       input
	out      output

	leaveHost func() // gives up its place in the virtual host; nil until it has one

	// reading ends with the reason to close the connection.
	reading     context.Context
	stopReading context.CancelCauseFunc
	// ctx carries the caller. It outlasts reading, so that the received methods still take effect.
	ctx    context.Context
	cancel context.CancelFunc

	// The handshake sets these fields.
	host         atomic.Pointer[openedHost]
	session      *session.Session
	holder       uint64 // identifies the connection in holds, because its channels crash together
	user         string // the authenticated user, or the name that the client gave if authentication is off
	clientName   string
	capabilities capabilities
	channelMax   uint16

	// Only the reader uses these fields.
	login    string // the user name that goes with a new secret
	rate     *limits.Caller
	unfollow func()

	mu       sync.Mutex
	channels map[uint16]*channel
	blockers int

	ownsQueues   atomic.Bool // the connection may have exclusive queues
	uncommitted  txMemory
	objects      objectAccount
	consumers    atomic.Int64
	lastConsumer atomic.Uint64 // numbers the consumers
}

// callerContext carries a principal that connection.update-secret can replace.
type callerContext struct {
	context.Context
	caller *atomic.Pointer[auth.Principal]
}

func (c callerContext) Value(key any) any {
	if key == auth.ContextKey {
		return c.caller.Load()
	}
	return c.Context.Value(key)
}

func newConnection(l *Listener, socket net.Conn) *connection {
	c := &connection{listener: l, socket: socket, since: time.Now(), channels: map[uint16]*channel{}, unfollow: func() {}}
	c.caller.Store(&auth.Principal{Name: auth.Anonymous, Door: Name, Addr: socket.RemoteAddr().String()})
	c.ctx, c.cancel = context.WithCancel(callerContext{context.Background(), &c.caller})
	c.reading, c.stopReading = context.WithCancelCause(c.ctx)
	c.in.init(c)
	c.out.init(c)
	c.uncommitted.memory.Init(l.deps.Door, inputOwner{c})
	c.objects.conn = c
	c.objects.memory.Share = l.deps.Door.Memory
	return c
}

func (c *connection) serve() {
	err := protect(c.handshake)
	if err == nil {
		lease := c.session.Context()
		defer context.AfterFunc(lease, func() {
			c.fail(context.Cause(lease))
			c.cancel()
		})()

		if err = protect(c.read); err != errClientClosed {
			c.fail(err)
		}
		c.finish()
	}

	c.fail(err)
	c.unfollow()
	c.cancel()
	if c.leaveHost != nil { // before the client sees the close, and connects again
		c.leaveHost()
	}
	c.close(context.Cause(c.reading), err == errClientClosed)
}

// fail starts to close the connection. Any goroutine may call it, and the first reason counts.
func (c *connection) fail(reason error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.reading.Err() == nil {
		c.stopReading(reason)
		_ = c.socket.SetReadDeadline(time.Now())
	}
}

// failAfterInput handles a failed write. The socket may still hold publishes, so the reader gets time to
// reach their end.
func (c *connection) failAfterInput() {
	c.listener.running.Go(func() {
		sleep.For(c.reading, finishTimeout)
		c.fail(errDisconnected)
	})
}

// abort is like fail, but waits neither for resources nor for the client.
func (c *connection) abort(reason error) {
	c.fail(reason)
	c.cancel()
	go c.socket.Close() // TLS may block to send an alert
}

// finish lets the channels run the methods that they have received, and releases what the connection holds.
func (c *connection) finish() {
	defer c.session.Leave()
	defer context.AfterFunc(c.reading, func() {
		timeout := finishTimeout
		if context.Cause(c.reading) == errShutdown {
			timeout = shutdownGrace - closeTimeout
		}
		sleep.For(c.ctx, timeout)
		c.cancel()
	})()

	c.mu.Lock()
	channels := slices.Collect(maps.Values(c.channels))
	c.mu.Unlock()
	for _, ch := range channels {
		c.in.dropContent(ch)
		ch.enqueue(task{last: true})
	}
	for _, ch := range channels {
		<-ch.done
	}

	c.cleanUp(c.closeQueues)
}

// cleanUp runs all hooks, even if one of them panics.
func (c *connection) cleanUp(hooks ...func()) {
	for _, hook := range hooks {
		if err := protect(func() error { hook(); return nil }); err != nil {
			c.fail(c.exception(err, nil))
		}
	}
}

// close tells the client the reason, and closes the socket. requested says that the client waits for close-ok.
func (c *connection) close(reason error, requested bool) {
	defer c.socket.Close()
	_ = c.socket.SetDeadline(time.Now().Add(closeTimeout))
	if reason == errDisconnected {
		c.out.close()
		return
	}

	var last []frame.Method
	if reason != errClientClosed {
		e := c.exception(reason, nil)
		c.listener.metrics.count(e)
		if reason != errShutdown {
			c.listener.deps.Logger.Info("amqp: closing a connection", "from", c.caller.Load().Addr, "reason", e)
		}
		last = append(last, &frame.ConnectionClose{ReplyCode: e.Code, ReplyText: e.Error(), Method: e.Method})
	}
	if requested {
		last = append(last, &frame.ConnectionCloseOk{})
	}

	c.out.close(last...)
	c.awaitClose()
}

// awaitClose discards input until the client confirms the close or hangs up. Closing a socket with unread
// input would reset it, and the client could miss the last frames.
func (c *connection) awaitClose() {
	frames := &c.in.frames
	frames.Source = c.socket
	for {
		h, err := frames.Next()
		if err != nil {
			_, _ = io.Copy(io.Discard, c.socket)
			return
		}
		if h.Type != frame.TypeMethod || h.Channel != 0 || h.Size > frame.MinSize {
			continue
		}

		switch m, _ := c.in.readMethod(); m.(type) {
		case *frame.ConnectionClose:
			_, _ = c.socket.Write(frame.Append(nil, 0, &frame.ConnectionCloseOk{}, frame.MinSize))
		case *frame.ConnectionCloseOk:
			return
		}
	}
}

// block tells the client that its publishes wait for a resource, until each caller has called unblock.
func (c *connection) block(reason string) (unblock func()) {
	c.addBlocker(1, &frame.ConnectionBlocked{Reason: reason})
	return sync.OnceFunc(func() { c.addBlocker(-1, &frame.ConnectionUnblocked{}) })
}

func (c *connection) addBlocker(delta int, notice frame.Method) {
	c.mu.Lock()
	defer c.mu.Unlock()

	wasBlocked := c.blockers > 0
	if c.blockers += delta; wasBlocked == (c.blockers > 0) {
		return
	}
	c.listener.metrics.blocked.Add(float64(delta))
	if c.capabilities.blocked {
		c.out.send(0, notice)
	}
}

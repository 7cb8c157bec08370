package eventlog

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/services/clock"
)

// tailConn is the connection of a tail. It is separate, so that a backlog neither delays the node's publishes nor
// gets their connection closed as a slow consumer.
type tailConn struct {
	logs     *Logs
	onChange func(stream string, hasNewLeader bool)
	onClose  func()

	dialing clock.Mutex
	current atomic.Pointer[nats.Conn]
}

// get returns the connection for an event log, and opens it if necessary.
func (c *tailConn) get(topic string) (*nats.Conn, error) {
	js, err := c.logs.jetStream(topic)
	if err != nil {
		return nil, err
	}

	c.dialing.Lock()
	defer c.dialing.Unlock()
	if conn := c.current.Load(); conn != nil && !conn.IsClosed() {
		return conn, nil
	}

	// Advisories are lost while it is broken, so it ends instead of reconnecting.
	options := js.Conn().Opts
	options.AllowReconnect = false
	options.RetryOnFailedConnect = false
	options.DisconnectedErrCB = nil
	options.ClosedCB = func(*nats.Conn) { c.onClose() }
	options.AsyncErrorCB = func(_ *nats.Conn, _ *nats.Subscription, err error) {
		if errors.Is(err, nats.ErrBadHeaderMsg) { // fetchHeader gets those
			return
		}
		c.logs.deps.Log.Warn("nats: error while reading the event logs for the backup", "error", err)
	}
	conn, err := options.Connect()
	if err != nil {
		return nil, err
	}

	if err := c.subscribe(conn); err != nil {
		conn.Close()
		return nil, err
	}
	c.current.Store(conn)
	return conn, nil
}

func (c *tailConn) subscribe(conn *nats.Conn) error {
	advisories := []string{
		server.JSAdvisoryStreamCreatedPre, server.JSAdvisoryStreamUpdatedPre, server.JSAdvisoryStreamDeletedPre,
		server.JSAdvisoryStreamRestoreCompletePre, server.JSAdvisoryStreamQuorumLostPre, server.JSAdvisoryStreamLeaderElectedPre,
	}
	for _, prefix := range advisories {
		endsConsumer := prefix == server.JSAdvisoryStreamLeaderElectedPre || prefix == server.JSAdvisoryStreamDeletedPre
		if _, err := conn.Subscribe(prefix+".*", func(m *nats.Msg) { c.onChange(lastToken(m.Subject), endsConsumer) }); err != nil {
			return err
		}
	}

	_, err := conn.Subscribe(server.JSAuditAdvisory, func(m *nats.Msg) {
		if stream := removalIn(m.Data); stream != "" {
			c.onChange(stream, false /* hasNewLeader */)
		}
	})
	return err
}

// removalIn returns the stream from which an audited call has removed messages, or "". No other advisory reports that.
func removalIn(advisory []byte) (stream string) {
	for _, method := range []string{".STREAM.PURGE.", ".STREAM.MSG.DELETE."} {
		if !bytes.Contains(advisory, []byte(method)) {
			continue
		}
		var call server.JSAPIAudit
		if json.Unmarshal(advisory, &call) == nil && strings.Contains(call.Subject, method) {
			return lastToken(call.Subject)
		}
	}
	return ""
}

func lastToken(subject string) string { return subject[strings.LastIndexByte(subject, '.')+1:] }

// flush waits briefly for what the server has already sent.
func (c *tailConn) flush() {
	if conn := c.current.Load(); conn != nil {
		_ = conn.FlushTimeout(maxWait / 5) // a connection that stays silent misses its heartbeats
	}
}

func (c *tailConn) close() {
	if conn := c.current.Load(); conn != nil {
		conn.Close()
	}
}

package natsserver

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/wake"
	"nekoq/services/errs"
)

// Leaf is a connection to the embedded server that uses the leaf node protocol. It can do two things that
// a client cannot: deliver a message under a subject other than the subscribed inbox, as JetStream does,
// and be the fallback member of a queue group.
type Leaf struct {
	conn    net.Conn
	receive func(m *nats.Msg, headers []byte)
	mu      sync.Mutex
	w       *bufio.Writer

	closed atomic.Bool
	pong   chan struct{}
}

const leafTimeout = 5 * time.Second

// DialLeaf connects to the server's leaf node port, with the credentials that it was configured with.
// receive gets the messages of all subscriptions, with their headers in wire format.
func DialLeaf(srv *server.Server, user, password, name string, receive func(m *nats.Msg, headers []byte), onClose func()) (*Leaf, error) {
	state, err := srv.Varz(nil)
	if err != nil {
		return nil, err
	}
	addr := net.JoinHostPort(state.LeafNode.Host, strconv.Itoa(state.LeafNode.Port))
	conn, err := net.DialTimeout("tcp", addr, leafTimeout)
	if err != nil {
		return nil, err
	}
	l := &Leaf{conn: conn, receive: receive, pong: make(chan struct{}, 1), w: bufio.NewWriterSize(conn, 64<<10)}
	connect, err := json.Marshal(map[string]any{
		"version": server.VERSION, "server_id": name, "name": name, "user": user,
		"pass": password, "headers": true, "protocol": 1, "isolate": true,
	})
	if err != nil {
		return nil, err
	}

	// The server sends INFO first, and responds to the PING once it has accepted the connection.
	r := bufio.NewReader(conn)
	_ = conn.SetDeadline(time.Now().Add(leafTimeout))
	if _, err = r.ReadString('\n'); err == nil {
		_, err = fmt.Fprintf(conn, "CONNECT %s\r\nPING\r\n", connect)
	}
	if err == nil {
		err = l.readUntil(r, "PONG")
	}
	if err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("the embedded server did not accept the listener's connection: %w", err)
	}
	_ = conn.SetDeadline(time.Time{})
	go func() {
		_ = l.readUntil(r, "")
		l.closed.Store(true)
		wake.Notify(l.pong) // unblocks a waiting flush
		onClose()
	}()
	return l, nil
}

// readUntil handles incoming operations until it has read line. If line is "", it runs until the connection ends.
func (l *Leaf) readUntil(r *bufio.Reader, line string) error {
	for {
		got, err := r.ReadString('\n')
		if err != nil {
			return err
		}
		got = strings.TrimSpace(got)
		verb, rest, _ := strings.Cut(got, " ")
		switch verb {
		case "PING":
			if err := l.write("PONG\r\n"); err != nil {
				return err
			}
		case "PONG":
			wake.Notify(l.pong)
		case "-ERR":
			return fmt.Errorf("the server responded with %s", rest)
		case "LMSG", "HMSG":
			m, headers, err := readMessage(r, verb == "HMSG", strings.FieldsFunc(rest, isSeparator))
			if err != nil {
				return err
			}
			l.receive(m, headers)
		}

		if line != "" && got == line {
			return nil
		}
	}
}

// isSeparator reports whether r separates the fields of a protocol line. Other white space can be part of a subject.
func isSeparator(r rune) bool { return r == ' ' || r == '\t' }

// readMessage reads the body of a message whose protocol line had these fields: the subject; optionally
// the reply subject, "+ reply queues" or "| queues"; the header size, if hasHeaders is true; and the
// total size.
func readMessage(r *bufio.Reader, hasHeaders bool, fields []string) (_ *nats.Msg, headers []byte, _ error) {
	sizeFields := 1
	if hasHeaders {
		sizeFields = 2
	}
	if len(fields) <= sizeFields {
		return nil, nil, fmt.Errorf("incomplete message line %q", fields)
	}
	m := &nats.Msg{Subject: fields[0]}
	switch between := fields[1 : len(fields)-sizeFields]; {
	case len(between) == 1:
		m.Reply = between[0]
	case len(between) > 1 && between[0] == "+":
		m.Reply = between[1]
	}

	size, err := strconv.Atoi(fields[len(fields)-1])
	if err != nil {
		return nil, nil, err
	}
	body := make([]byte, size+len("\r\n"))
	if _, err := io.ReadFull(r, body); err != nil {
		return nil, nil, err
	}
	m.Data = body[:size]
	if hasHeaders {
		headerSize, err := strconv.Atoi(fields[len(fields)-2])
		if err != nil || headerSize > size {
			return nil, nil, fmt.Errorf("a message of %d bytes has the invalid header size %q", size, fields[len(fields)-2])
		}
		headers, m.Data = m.Data[:headerSize], m.Data[headerSize:]
	}
	return m, headers, nil
}

// Subscribe joins a queue group.
func (l *Leaf) Subscribe(subject, queue string) error {
	return l.write("LS+ " + subject + " " + queue + " 1\r\n")
}

// Unsubscribe leaves a queue group.
func (l *Leaf) Unsubscribe(subject, queue string) error {
	return l.write("LS- " + subject + " " + queue + "\r\n")
}

// Flush waits until the server has processed all previous writes. It must not be called concurrently.
func (l *Leaf) Flush() error {
	select {
	case <-l.pong: // discard a PONG left by the handshake or a timed-out flush
	default:
	}
	if err := l.write("PING\r\n"); err != nil {
		return err
	}
	select {
	case <-l.pong:
		return nil
	case <-time.After(leafTimeout):
		return errs.New(errs.DeadlineExceeded, "the embedded server did not respond within %s", leafTimeout)
	}
}

func (l *Leaf) write(line string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, _ = l.w.WriteString(line)
	return l.w.Flush() // also returns the error of the write
}

// Delivery is a message for a client's inbox.
type Delivery struct {
	Subject string // the subject that the client sees; "" means the inbox
	Ack     string // the acknowledgement subject; required if Subject is set
	Headers []byte // in wire format, starting with NATS/1.0; may be nil
	Data    []byte
}

// maxGroupBytes keeps the line of a message below the server's limit.
const maxGroupBytes = 16 << 10

// Send writes messages in order. Of the inbox's queue groups, the server passes them only to those that are
// named. If the write fails, Send closes the connection.
func (l *Leaf) Send(inbox string, groups []string, deliveries ...Delivery) error {
	var names string
	for _, group := range groups {
		if len(names)+len(group) < maxGroupBytes {
			names += " " + group
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	for i := range deliveries {
		d := &deliveries[i]
		verb := "LMSG "
		if d.Headers != nil {
			verb = "HMSG "
		}
		_, _ = l.w.WriteString(verb)
		_, _ = l.w.WriteString(inbox)
		switch {
		case d.Ack != "" && names != "":
			_, _ = l.w.WriteString(" + " + d.Ack + "@" + d.Subject + names)
		case d.Ack != "":
			_, _ = l.w.WriteString(" " + d.Ack + "@" + d.Subject)
		case names != "":
			_, _ = l.w.WriteString(" |" + names)
		}
		if d.Headers != nil {
			_, _ = l.w.WriteString(" " + strconv.Itoa(len(d.Headers)))
		}
		_, _ = l.w.WriteString(" " + strconv.Itoa(len(d.Headers)+len(d.Data)) + "\r\n")

		_, _ = l.w.Write(d.Headers)
		_, _ = l.w.Write(d.Data)
		_, _ = l.w.WriteString("\r\n")
	}

	err := l.w.Flush() // returns the first error of all writes
	if err != nil {
		l.Close()
	}
	return err
}

// Close ends the connection.
func (l *Leaf) Close() { _ = l.conn.Close() }

// IsClosed reports whether the connection has ended.
func (l *Leaf) IsClosed() bool { return l.closed.Load() }

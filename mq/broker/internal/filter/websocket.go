package filter

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"time"

	"nekoq/mq/broker/internal/proxy"
)

// filteredWebSocket wraps a WebSocket client's connection. Read returns the upgrade request, followed
// by the filter's output in new frames.
type filteredWebSocket struct {
	net.Conn
	tls    *tls.Conn // nil without TLS
	frames frameReader
	filter *Filter

	request *http.Request
	out     bytes.Buffer
}

const maxUpgradeBytes = 1 << 20

// filterWebSocket terminates TLS and reads the upgrade request.
func (l *Listener) filterWebSocket(conn net.Conn) (*filteredWebSocket, error) {
	_ = conn.SetDeadline(time.Now().Add(proxy.GreetingTimeout))
	defer func() { _ = conn.SetDeadline(time.Time{}) }()

	w := &filteredWebSocket{Conn: conn}
	if l.tls != nil {
		w.tls = tls.Server(conn, l.tls)
		w.Conn = w.tls
		if err := l.handshake(w.tls); err != nil {
			return nil, err
		}
	}

	limited := &io.LimitedReader{R: w.Conn, N: maxUpgradeBytes}
	w.frames.source = bufio.NewReader(limited)
	request, err := http.ReadRequest(w.frames.source)
	if err != nil {
		return nil, err
	}
	if request.ContentLength != 0 { // the server would look for frames at another offset
		return nil, errors.New("the upgrade request has a body")
	}
	limited.N = math.MaxInt64

	w.request = request
	w.filter = l.newFilter(&w.frames)
	w.filter.proxied = true
	w.filter.conn = w
	return w, request.Write(&w.out)
}

func (w *filteredWebSocket) Read(p []byte) (int, error) {
	for w.out.Len() == 0 {
		shrink(&w.out, len(p))
		n, err := w.filter.Read(p[:min(len(p), math.MaxUint16)])
		switch {
		case errors.Is(err, errControlFrame):
			writeFrame(&w.out, w.frames.controlHead, w.frames.control)
		case n > 0:
			writeFrame(&w.out, finalFrame|binaryFrame, p[:n])
		case err != nil:
			return 0, err
		}
	}
	return w.out.Read(p)
}

func (w *filteredWebSocket) Write(p []byte) (int, error) {
	if err := w.filter.checkAccess(); err != nil {
		return 0, err
	}
	return w.Conn.Write(p)
}

// Unwrap lets package doors find the connection that it has accepted.
func (w *filteredWebSocket) Unwrap() net.Conn { return w.Conn }

func (w *filteredWebSocket) CloseWrite() error {
	proxy.CloseWrite(w.Conn)
	return nil
}

// Bits and values of the first two bytes of a frame (RFC 6455, section 5.2).
const (
	finalFrame     = 0x80
	extensionBits  = 0x70
	controlFrame   = 0x08
	binaryFrame    = 0x02
	maskedFrame    = 0x80
	maxShortLength = 125
	length16       = 126
	length64       = 127
)

var (
	errControlFrame = errors.New("a control frame was read")
	errInvalidFrame = errors.New("invalid WebSocket frame")
)

// frameReader reads the payload of a client's data frames as one stream. At a control frame it stores the
// frame and returns errControlFrame; reading can continue afterwards.
type frameReader struct {
	source    *bufio.Reader
	remaining uint64 // unread bytes of the current frame
	mask      [4]byte
	offset    int // into mask

	controlHead byte
	control     []byte
}

func (r *frameReader) Read(p []byte) (int, error) {
	if err := r.advance(); err != nil {
		return 0, err
	}

	n, err := r.source.Read(p[:min(uint64(len(p)), r.remaining)])
	r.unmask(p[:n])
	return n, err
}

// advance reads frame headers until payload follows.
func (r *frameReader) advance() error {
	for r.remaining == 0 {
		head, err := r.readHeader()
		if err != nil {
			return err
		}
		if head&controlFrame == 0 {
			continue
		}

		if r.remaining > maxShortLength {
			return errInvalidFrame
		}
		r.controlHead = head
		r.control = make([]byte, r.remaining)
		if _, err := io.ReadFull(r.source, r.control); err != nil {
			return err
		}
		r.unmask(r.control)
		return errControlFrame
	}
	return nil
}

func (r *frameReader) readHeader() (head byte, err error) {
	var b [8]byte
	if _, err := io.ReadFull(r.source, b[:2]); err != nil {
		return 0, err
	}
	if head = b[0]; head&extensionBits != 0 || b[1]&maskedFrame == 0 { // the server negotiates no extension
		return 0, errInvalidFrame
	}

	switch r.remaining = uint64(b[1] &^ maskedFrame); r.remaining {
	case length16:
		_, err = io.ReadFull(r.source, b[:2])
		r.remaining = uint64(binary.BigEndian.Uint16(b[:]))
	case length64:
		_, err = io.ReadFull(r.source, b[:])
		r.remaining = binary.BigEndian.Uint64(b[:])
	}
	if err != nil {
		return 0, err
	}

	r.offset = 0
	_, err = io.ReadFull(r.source, r.mask[:])
	return head, err
}

func (r *frameReader) unmask(p []byte) {
	for i := range p {
		p[i] ^= r.mask[(r.offset+i)%len(r.mask)]
	}
	r.offset = (r.offset + len(p)) % len(r.mask)
	r.remaining -= uint64(len(p))
}

// writeFrame writes up to 65,535 bytes as a client's frame, with a mask of zeros.
func writeFrame(out *bytes.Buffer, head byte, payload []byte) {
	if n := len(payload); n <= maxShortLength {
		out.Write([]byte{head, maskedFrame | byte(n), 0, 0, 0, 0})
	} else {
		out.Write([]byte{head, maskedFrame | length16, byte(n >> 8), byte(n), 0, 0, 0, 0})
	}
	out.Write(payload)
}

// OpenWebSocket opens the port, if it is configured and not open yet.
func (l *Listener) OpenWebSocket() error {
	if l.web.HasPort() || l.deps.WebSocketAddr == "" {
		return nil
	}
	port, err := l.deps.Limits.ListenToForward("mq.websocket.listen", l.deps.WebSocketAddr, proxy.FDsPerConn)
	if err != nil {
		return err
	}

	l.ports.set(&l.ports.web, port)
	l.web.Open(port, l.serveWebSocket)
	return nil
}

// CloseWebSocket closes the port and its connections. The server must be stopped first.
func (l *Listener) CloseWebSocket() { l.web.Close() }

// AddressOf returns the real address of a WebSocket client, and fallback for any other client.
func (l *Listener) AddressOf(id uint64, fallback string) string { return l.web.AddressOf(id, fallback) }

func (l *Listener) serveWebSocket(ctx context.Context, conn net.Conn) {
	greeting := proxy.ReadGreeting(conn)
	srv := l.deps.Running.CurrentServer()
	if len(greeting) == 0 || srv == nil {
		return
	}

	filtered, err := l.filterWebSocket(prepend(greeting, conn))
	if err != nil {
		return
	}
	defer filtered.filter.close()
	if l.ports.areClosed() { // the other clients may have been disconnected already
		return
	}
	if l.deps.ServesMQTT && asksForMQTT(filtered.request) {
		l.serveMQTT(filtered)
		return
	}

	l.web.Forward(ctx, filtered, srv, l.tls != nil)
}

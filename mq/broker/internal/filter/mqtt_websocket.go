package filter

import (
	"cmp"
	"crypto/sha1"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/mq/broker/internal/proxy"
	"nekoq/mq/internal/mqttlink"
	"nekoq/services/doors"
)

// MQTT clients share the WebSocket port with those of NATS, but do not reach the server. So their handshake and
// their frames end here.

var mqttSubprotocols = []string{"mqtt", "mqttv3.1", "mqttv3.1.1", "mqttv5"}

// subprotocolOf returns the subprotocol of MQTT that a client offers, or "".
func subprotocolOf(request *http.Request) string {
	offers := strings.Join(request.Header.Values("Sec-WebSocket-Protocol"), ",")
	for offer := range strings.SplitSeq(offers, ",") {
		name := strings.TrimSpace(offer)
		if slices.Contains(mqttSubprotocols, name) {
			return name
		}
	}
	return ""
}

func asksForMQTT(request *http.Request) bool {
	return subprotocolOf(request) != "" || strings.HasSuffix(request.URL.EscapedPath(), "/mqtt")
}

// serveMQTT responds to the upgrade request, and serves the connection until it has closed.
func (l *Listener) serveMQTT(w *filteredWebSocket) {
	doors.SkipForwarding(w)

	mqtt := l.MQTTListener()
	_ = w.SetWriteDeadline(time.Now().Add(proxy.GreetingTimeout))

	switch {
	case !isUpgrade(w.request.Header):
		rejectUpgrade(w.Conn, http.StatusBadRequest, "this port needs a WebSocket upgrade of version 13")
		return
	case !l.allowsOrigin(w):
		rejectUpgrade(w.Conn, http.StatusForbidden, "the origin of this page is not allowed; add it to mq.websocket.origins")
		return
	case mqtt == nil:
		rejectUpgrade(w.Conn, http.StatusServiceUnavailable, "the MQTT listener is starting")
		return
	}
	if err := acceptUpgrade(w.Conn, w.request); err != nil {
		return
	}

	_ = w.SetWriteDeadline(time.Time{})
	mqtt.Serve(&mqttWebSocket{Conn: w.Conn, frames: &w.frames})
}

// isUpgrade reports whether a request opens a WebSocket handshake.
func isUpgrade(header http.Header) bool {
	return strings.EqualFold(header.Get("Upgrade"), "websocket") &&
		header.Get("Sec-WebSocket-Version") == "13" &&
		header.Get("Sec-WebSocket-Key") != ""
}

// acceptUpgrade sends the server's part of the handshake (RFC 6455, section 4.2.2).
func acceptUpgrade(w io.Writer, request *http.Request) error {
	const keySuffix = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
	const response = "HTTP/1.1 101 Switching Protocols\r\n" +
		"Upgrade: websocket\r\n" +
		"Connection: Upgrade\r\n" +
		"Sec-WebSocket-Accept: %s\r\n" +
		"Sec-WebSocket-Protocol: %s\r\n" +
		"\r\n"

	digest := sha1.Sum([]byte(request.Header.Get("Sec-WebSocket-Key") + keySuffix))
	subprotocol := cmp.Or(subprotocolOf(request), "mqtt")
	_, err := fmt.Fprintf(w, response, base64.StdEncoding.EncodeToString(digest[:]), subprotocol)
	return err
}

func rejectUpgrade(w io.Writer, status int, problem string) {
	const response = "HTTP/1.1 %d %s\r\n" +
		"Content-Type: text/plain\r\n" +
		"Connection: close\r\n" +
		"\r\n" +
		"%s\n"
	_, _ = fmt.Fprintf(w, response, status, http.StatusText(status), problem) // the connection ends either way
}

// allowsOrigin keeps the pages of other sites from a listener that may need no authentication. Most programs send no origin.
func (l *Listener) allowsOrigin(w *filteredWebSocket) bool {
	origin := w.request.Header.Get("Origin")
	if origin == "" {
		return true
	}

	site := siteOf(origin)
	if site == "" {
		return false
	}
	return slices.ContainsFunc(l.allowedOrigins(w), func(allowed string) bool { return siteOf(allowed) == site })
}

// allowedOrigins returns the configured origins, or else those of the host that the client has dialled.
func (l *Listener) allowedOrigins(w *filteredWebSocket) []string {
	if len(l.deps.Origins) > 0 {
		return l.deps.Origins
	}
	if w.tls != nil {
		return []string{"https://" + w.request.Host}
	}

	// Paho for Python sends https even without TLS, and so does a page behind a proxy that ends TLS.
	return []string{"http://" + w.request.Host, "https://" + w.request.Host}
}

var defaultPorts = map[string]string{"http": "80", "https": "443"}

// siteOf returns the scheme, host and port of an origin, or "".
func siteOf(origin string) string {
	u, err := url.ParseRequestURI(strings.ToLower(origin))
	if err != nil {
		return ""
	}
	port := cmp.Or(u.Port(), defaultPorts[u.Scheme])
	return u.Scheme + "://" + net.JoinHostPort(u.Hostname(), port)
}

// The opcodes of control frames.
const (
	closeFrame = 0x08
	pingFrame  = 0x09
	pongFrame  = 0x0a
)

// mqttWebSocket is the stream of bytes in the binary frames of a connection.
type mqttWebSocket struct {
	net.Conn
	frames *frameReader

	writeMu sync.Mutex
	closed  bool // a close frame was sent
}

// Unwrap reveals the connection's TLS.
func (c *mqttWebSocket) Unwrap() net.Conn { return c.Conn }

func (c *mqttWebSocket) Read(p []byte) (int, error) {
	for {
		n, err := c.frames.Read(p)
		if !errors.Is(err, errControlFrame) {
			return n, err
		}

		switch c.frames.controlHead &^ finalFrame {
		case closeFrame:
			return 0, io.EOF
		case pingFrame:
			if err := c.writeFrame(pongFrame, c.frames.control); err != nil {
				return 0, err
			}
		}
	}
}

func (c *mqttWebSocket) Write(p []byte) (int, error) {
	for part := range slices.Chunk(p, math.MaxUint16) {
		if err := c.writeFrame(binaryFrame, part); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// CloseWrite sends the close frame.
func (c *mqttWebSocket) CloseWrite() error {
	const normalClosure = 1000
	return c.writeFrame(closeFrame, binary.BigEndian.AppendUint16(nil, normalClosure))
}

func (c *mqttWebSocket) writeFrame(opcode byte, payload []byte) error {
	frame := serverFrame(opcode, payload)

	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	c.closed = opcode == closeFrame
	_, err := c.Conn.Write(frame)
	return err
}

// AttachMQTT sets the listener that serves the MQTT clients of the WebSocket port.
func (l *Listener) AttachMQTT(mqtt mqttlink.Listener) { l.mqtt.Store(&mqtt) }

// MQTTListener returns nil until that has started.
func (l *Listener) MQTTListener() mqttlink.Listener {
	if attached := l.mqtt.Load(); attached != nil {
		return *attached
	}
	return nil
}

// serverFrame returns an unmasked frame with up to 65,535 bytes (RFC 6455, section 5.2).
func serverFrame(opcode byte, payload []byte) []byte {
	const maxHeadBytes = 4
	frame := make([]byte, 0, maxHeadBytes+len(payload))
	frame = append(frame, finalFrame|opcode)

	if len(payload) <= maxShortLength {
		frame = append(frame, byte(len(payload)))
	} else {
		frame = append(frame, length16)
		frame = binary.BigEndian.AppendUint16(frame, uint16(len(payload)))
	}
	return append(frame, payload...)
}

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
)

// MQTT clients share the WebSocket port with those of NATS, but do not reach the server. So their handshake and
// their frames end here.

// subprotocolOf returns the subprotocol of MQTT that a client offers, or "".
func subprotocolOf(request *http.Request) string {
	for offer := range strings.SplitSeq(strings.Join(request.Header.Values("Sec-WebSocket-Protocol"), ","), ",") {
		if name := strings.TrimSpace(offer); slices.Contains([]string{"mqtt", "mqttv3.1", "mqttv3.1.1", "mqttv5"}, name) {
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
	mqtt := l.MQTTListener()
	header := w.request.Header
	status := 0
	problem := ""
	switch {
	case !strings.EqualFold(header.Get("Upgrade"), "websocket") || header.Get("Sec-WebSocket-Version") != "13" || header.Get("Sec-WebSocket-Key") == "":
		status = http.StatusBadRequest
		problem = "this port needs a WebSocket upgrade of version 13"
	case !l.allowsOrigin(w):
		status = http.StatusForbidden
		problem = "the origin of this page is not allowed; add it to mq.websocket.origins"
	case mqtt == nil:
		status = http.StatusServiceUnavailable
		problem = "the MQTT listener is starting"
	}

	digest := sha1.Sum([]byte(header.Get("Sec-WebSocket-Key") + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11")) // RFC 6455, section 4.2.2
	response := "101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: " + base64.StdEncoding.EncodeToString(digest[:]) +
		"\r\nSec-WebSocket-Protocol: " + cmp.Or(subprotocolOf(w.request), "mqtt") + "\r\n\r\n"
	if status != 0 {
		response = fmt.Sprintf("%d %s\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n%s\n", status, http.StatusText(status), problem)
	}

	_ = w.SetWriteDeadline(time.Now().Add(proxy.GreetingTimeout))
	if _, err := io.WriteString(w.Conn, "HTTP/1.1 "+response); err == nil && status == 0 {
		_ = w.SetWriteDeadline(time.Time{})
		mqtt.Serve(&mqttWebSocket{Conn: w.Conn, frames: &w.frames})
	}
}

// allowsOrigin keeps the pages of other sites from a listener that may need no authentication. Most programs send no origin.
func (l *Listener) allowsOrigin(w *filteredWebSocket) bool {
	origin := w.request.Header.Get("Origin")
	allowed := l.deps.Origins
	if len(allowed) == 0 && w.tls != nil {
		allowed = []string{"https://" + w.request.Host}
	} else if len(allowed) == 0 {
		// Paho for Python sends https even without TLS, and so does a page behind a proxy that ends TLS.
		allowed = []string{"http://" + w.request.Host, "https://" + w.request.Host}
	}
	return origin == "" || (siteOf(origin) != "" && slices.ContainsFunc(allowed, func(other string) bool { return siteOf(other) == siteOf(origin) }))
}

// siteOf returns the scheme, host and port of an origin, or "".
func siteOf(origin string) string {
	u, err := url.ParseRequestURI(strings.ToLower(origin))
	if err != nil {
		return ""
	}
	return u.Scheme + "://" + net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme]))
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
	frame := append(make([]byte, 0, 4+len(payload)), finalFrame|opcode, byte(len(payload)))
	if len(payload) > maxShortLength {
		frame = binary.BigEndian.AppendUint16(append(frame[:1], length16), uint16(len(payload)))
	}

	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	c.closed = opcode == closeFrame
	_, err := c.Conn.Write(append(frame, payload...))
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

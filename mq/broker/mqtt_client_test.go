package broker_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

const (
	cleanSession = "\x02"
	keepSession  = "\x00"
	disconnected = "disconnected"
)

// dialDevice sends a CONNECT, and returns the body of the CONNACK.
func dialDevice(t *testing.T, addr, flags, id string) (*device, string) {
	conn, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })

	d := &device{conn, t}
	d.send(0x10, mqttText("MQTT")+"\x04"+flags+"\x00\x00"+mqttText(id))
	_, body := d.receive()
	return d, body
}

func (d *device) send(kind byte, body string) {
	_, err := d.Write(mqttPacket(kind, body))
	require.NoError(d.t, err)
}

func (d *device) ReadByte() (byte, error) {
	var b [1]byte
	_, err := io.ReadFull(d, b[:])
	return b[0], err
}

// receive returns the next packet, or the body disconnected.
func (d *device) receive() (kind byte, body string) {
	require.NoError(d.t, d.SetReadDeadline(time.Now().Add(wait.Timeout)))
	kind, err := d.ReadByte()
	require.NotErrorIs(d.t, err, os.ErrDeadlineExceeded)
	if err != nil {
		return 0, disconnected
	}

	length, err := binary.ReadUvarint(d)
	data := make([]byte, length)
	if _, readErr := io.ReadFull(d, data); err != nil || readErr != nil {
		return 0, disconnected
	}
	return kind, string(data)
}

// subscribe returns the return code of the SUBACK, or disconnected.
func (d *device) subscribe(filter string, qos byte) string {
	d.send(0x82, packetID+mqttText(filter)+string([]byte{qos}))
	_, body := d.receive()
	return strings.TrimPrefix(body, packetID)
}

func (d *device) retain(topic, text string) {
	require.Equal(d.t, "\x40\x02"+packetID, d.exchange(0x33, mqttText(topic)+packetID+text))
}

// messagesSoFar describes the messages that arrive before the response to a ping.
func (d *device) messagesSoFar() (messages []string) {
	d.send(0xc0, "")
	for kind, body := d.receive(); kind != 0xd0; kind, body = d.receive() {
		messages = append(messages, d.describe(kind, body))
	}
	return messages
}

// describe returns a PUBLISH as text, and acknowledges one of QoS 1.
func (d *device) describe(kind byte, body string) string {
	require.EqualValues(d.t, 3, kind>>4, "%q", body)
	end := 2 + int(binary.BigEndian.Uint16([]byte(body)))
	topic, text, qos := body[2:end], body[end:], kind>>1&3

	if qos == 1 {
		d.send(0x40, text[:2])
	}
	if qos > 0 {
		text = text[2:]
	}
	return fmt.Sprintf("%s=%s qos=%d retained=%d", topic, text, qos, kind&1)
}

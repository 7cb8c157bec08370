package broker_test

import (
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/server"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

// device is a client of MQTT 3.1.1.
type device struct {
	net.Conn
	t *testing.T
}

func connectDevice(t *testing.T, addr string) *device { return connectDeviceAs(t, addr, "device") }

// connectDeviceAs tries until it is let in: a new cluster has no streams at first.
func connectDeviceAs(t *testing.T, addr, id string) *device {
	d := &device{t: t}
	wait.For(t, "the device is let in", func() bool {
		var err error
		if d.Conn, err = net.Dial("tcp", addr); err != nil {
			return false
		}
		if d.exchange(0x10, mqttText("MQTT")+"\x04\x02\x00\x3c"+mqttText(id)) == "\x20\x02\x00\x00" {
			return true
		}
		_ = d.Close()
		return false
	})

	t.Cleanup(func() { _ = d.Close() })
	return d
}

// exchange sends a packet, and returns the four bytes of the response or the text of an error.
func (d *device) exchange(kind byte, body string) string {
	answer := make([]byte, 4)
	_, err := d.Write(mqttPacket(kind, body))
	if err == nil {
		_, err = io.ReadFull(d, answer)
	}
	if err != nil {
		return err.Error()
	}
	return string(answer)
}

const packetID = "\x00\x01"

func (d *device) publishQoS1(topic, text string) {
	require.Equal(d.t, "\x40\x02"+packetID, d.exchange(0x32, mqttText(topic)+packetID+text))
}

// takeTexts takes and acknowledges count messages.
func (n *node) takeTexts(queue string, count int) (texts []string) {
	n.t.Helper()
	for len(texts) < count {
		taken, err := n.client.MQ().Take(n.t.Context(), api.TakeRequest{Queue: queue, Max: 1, Wait: operation.Duration(time.Minute)})
		require.NoError(n.t, err)
		require.NotEmpty(n.t, taken, "after %q", texts)
		require.NoError(n.t, n.client.MQ().Ack(n.t.Context(), queue, taken...))
		texts = append(texts, string(taken[0].Bytes()))
	}
	return texts
}

func TestMQTTOverWebSocketOnAnyPath(t *testing.T) {
	t.Parallel()
	web := freeAddr(t)
	startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.MQTT.Listen, cfg.WebSocket.Listen = freeAddr(t), web })

	for _, path := range []string{"/", "/ws", "/mqtt"} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+web+path, nil)
		require.NoError(t, err)
		request.Header = http.Header{
			"Connection": {"Upgrade"}, "Upgrade": {"websocket"},
			"Sec-Websocket-Version": {"13"}, "Sec-Websocket-Key": {"AAAAAAAAAAAAAAAAAAAAAA=="}, "Sec-Websocket-Protocol": {"mqtt"},
		}

		response, err := http.DefaultClient.Do(request)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, "mqtt", response.Header.Get("Sec-WebSocket-Protocol"), path)
	}
}

func TestMQTTDoesNotAcknowledgeWhatIsTooLargeForAnEventLog(t *testing.T) {
	t.Parallel()
	addr := freeAddr(t)
	n := startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.MQTT.Listen = addr })
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log", MaxMessageBytes: 200}})

	d := connectDevice(t, addr)
	require.Equal(t, "\x40\x02\x00\x01", d.exchange(0x32, mqttText("events/a")+"\x00\x01small"))
	require.Equal(t, "EOF", d.exchange(0x32, mqttText("events/a")+"\x00\x02"+strings.Repeat("x", 200)))
}

package broker_test

import (
	"bufio"
	"encoding/binary"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/mq/cloudevents"
	"nekoq/server"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

// readPacket returns an MQTT packet without its fixed header.
func readPacket(t *testing.T, r *bufio.Reader) string {
	_, err := r.ReadByte()
	require.NoError(t, err)
	size, err := binary.ReadUvarint(r)
	require.NoError(t, err)

	body := make([]byte, size)
	_, err = io.ReadFull(r, body)
	require.NoError(t, err)
	return string(body)
}

// post sends a CloudEvent, or nothing, and asks for one.
func (n *node) post(path, event string) string {
	req, err := http.NewRequestWithContext(n.t.Context(), "POST", "http://"+n.app.HTTPAddr().String()+"/v1/mq"+path, strings.NewReader(event))
	require.NoError(n.t, err)
	req.Close, req.Header = true, http.Header{"Content-Type": {cloudevents.Type}, "Accept": {cloudevents.Type}}

	res, err := http.DefaultClient.Do(req)
	require.NoError(n.t, err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	require.NoError(n.t, err)
	require.Less(n.t, res.StatusCode, 300, string(body))
	return string(body)
}

// An event has the same attributes and data over REST, NATS and MQTT.
func TestCloudEventsCrossProtocols(t *testing.T) {
	t.Parallel()
	addr := freeAddr(t)
	n := startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.MQTT.Listen = addr })
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "live", TopicSpec: api.TopicSpec{Level: api.AtMostOnce}})
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "log", TopicSpec: api.TopicSpec{Kind: "log"}})
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "orders", TopicSpec: api.TopicSpec{DedupeWindow: -1}})
	call(n, &api.SetQueue, &api.SetQueueRequest{Queue: "work", QueueSpec: api.QueueSpec{AckWait: operation.Duration(time.Hour)}})
	_, err := n.client.MQ().Bind(t.Context(), api.Binding{Topic: "orders", Queue: "work"})
	require.NoError(t, err)

	eventOf := func(id string) string {
		return `{"specversion":"1.0","id":"` + id + `","source":"/a b","type":"made","rank":3,"data":{"n":2}}`
	}
	next := func() string { return n.post("/queues/work/next?wait=1m", "") }

	d := connectDevice(t, addr)
	d.publishQoS1("orders/mqtt", eventOf("mqtt"))
	require.JSONEq(t, eventOf("mqtt"), next())

	packets := bufio.NewReader(d)
	require.NoError(t, d.SetDeadline(time.Now().Add(wait.Timeout)))
	_, err = d.Write(mqttPacket(0x82, packetID+mqttText("+/made")+"\x00"))
	require.NoError(t, err)
	require.Equal(t, packetID+"\x00", readPacket(t, packets))

	for _, topic := range []string{"live", "log", "orders"} {
		n.post("/topics/"+topic+"/publish", eventOf(topic))
		require.JSONEq(t, eventOf(topic), strings.TrimPrefix(readPacket(t, packets), mqttText(topic+"/made")))
	}
	require.JSONEq(t, eventOf("orders"), next())
	kept := call(n, &api.ReadLog, &api.LogRequest{Topic: "log"}).Messages[0]
	require.JSONEq(t, `{"n":2}`, string(kept.Bytes()))
	require.JSONEq(t, eventOf("log"), string(cloudevents.JSON(&kept)))

	// The copy for subscribers is not stored: it would come before this one.
	n.publish(n.queues(), &nats.Msg{Subject: "orders.made", Header: nats.Header{"Content-Type": {cloudevents.Type}}, Data: []byte(eventOf("nats"))})
	require.JSONEq(t, eventOf("nats"), next())
}

package broker_test

import (
	"bufio"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/mq/cloudevents"
	pb "nekoq/mq/eventspb"
	"nekoq/server"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

// sampleEvent is an event in both modes, as the specifications write it.
type sampleEvent struct {
	name       string
	members    string            // of the JSON format, beside the required ones
	attributes map[string]string // of binary mode, beside the required ones
	data       string
	ofBinary   string // the members once binary mode has dropped their types, if they differ
}

func typed(contentType string) map[string]string {
	return map[string]string{"datacontenttype": contentType}
}

const innerEvent = `{"specversion":"1.0","id":"inner","source":"s","type":"t"}`

var sampleEvents = []sampleEvent{
	{name: "no data", members: `"subject":"x"`, attributes: map[string]string{"subject": "x"}},
	{name: "JSON", members: `"datacontenttype":"application/json","data":{"n": 12345678901234567890}`, attributes: typed("application/json"), data: `{"n": 12345678901234567890}`},
	{name: "JSON null", members: `"datacontenttype":"application/x+json","data":null`, attributes: typed("application/x+json"), data: `null`},
	{
		name: "implied JSON", members: `"data":"text"`, attributes: typed("application/json"), data: `"text"`,
		ofBinary: `"datacontenttype":"application/json","data":"text"`,
	},
	{name: "XML", members: `"datacontenttype":"application/xml; charset=utf-8","data":"<a b=\"ö\"/>"`, attributes: typed("application/xml; charset=utf-8"), data: `<a b="ö"/>`},
	{name: "form", members: `"datacontenttype":"application/x-www-form-urlencoded","data":"a=1"`, attributes: typed("application/x-www-form-urlencoded"), data: "a=1"},
	{name: "Protobuf", members: `"datacontenttype":"application/protobuf","data_base64":"CAESAmhp"`, attributes: typed("application/protobuf"), data: "\x08\x01\x12\x02hi"},
	{name: "untyped bytes", members: `"data_base64":"/wA="`, data: "\xff\x00"},
	{name: "untyped bytes like JSON", members: `"data_base64":"MTIz"`, data: "123"},
	{
		name: "text as bytes", members: `"datacontenttype":"text/plain","data_base64":"aGk="`, attributes: typed("text/plain"), data: "hi",
		ofBinary: `"datacontenttype":"text/plain","data":"hi"`,
	},
	{name: "empty text", members: `"datacontenttype":"text/plain","data":""`, attributes: typed("text/plain"), ofBinary: `"datacontenttype":"text/plain"`},
	{
		name: "attributes", members: `"subject":" \"Euro\" € 😀 %41 ","time":"2016-12-31t23:59:60.5z","count":-3,"urgent":true,"code":"3"`,
		attributes: map[string]string{"subject": ` "Euro" € 😀 %41 `, "time": "2016-12-31t23:59:60.5z", "count": "-3", "urgent": "true", "code": "3"},
		ofBinary:   `"subject":" \"Euro\" € 😀 %41 ","time":"2016-12-31t23:59:60.5z","count":"-3","urgent":"true","code":"3"`,
	},
	{name: "nested event", members: `"datacontenttype":"` + cloudevents.Type + `","data":` + innerEvent, attributes: typed(cloudevents.Type), data: innerEvent},
}

func eventJSON(members string) string {
	return `{"specversion":"1.0","id":"a 1","source":"/shop","type":"Object Created.*",` + members + `}`
}

func (e *sampleEvent) allAttributes() map[string]string {
	all := map[string]string{"specversion": "1.0", "id": "a 1", "source": "/shop", "type": "Object Created.*"}
	maps.Copy(all, e.attributes)
	return all
}

// wireMessage is a message of any binding.
type wireMessage struct {
	header map[string][]string
	body   string
	isHTTP bool
}

func (e *sampleEvent) binary(isHTTP bool) wireMessage {
	m := wireMessage{header: map[string][]string{}, body: e.data}
	for name, value := range e.allAttributes() {
		if isHTTP && name == "datacontenttype" {
			m.header["Content-Type"] = []string{value}
		} else {
			m.header["Ce-"+name] = []string{url.PathEscape(value)}
		}
	}
	return m
}

func (e *sampleEvent) protobuf() *pb.CloudEvent {
	all := e.allAttributes()
	event := &pb.CloudEvent{SpecVersion: all["specversion"], Id: all["id"], Source: all["source"], Type: all["type"], Attributes: map[string]*attribute{}}
	for name, value := range e.attributes {
		event.Attributes[name] = textAttribute(value)
	}

	switch contentType := all["datacontenttype"]; {
	case e.data == "":
	case contentType == "" || contentType == "application/protobuf":
		event.Data = &pb.CloudEvent_BinaryData{BinaryData: []byte(e.data)}
	default:
		event.Data = &pb.CloudEvent_TextData{TextData: e.data}
	}
	return event
}

// ofProtobuf returns an event in binary mode. The samples have no other types of attributes.
func ofProtobuf(e *pb.CloudEvent) wireMessage {
	all := map[string]string{"specversion": e.SpecVersion, "id": e.Id, "source": e.Source, "type": e.Type}
	for name, a := range e.Attributes {
		switch value := a.Attr.(type) {
		case *ceBoolean:
			all[name] = strconv.FormatBool(value.CeBoolean)
		case *ceInteger:
			all[name] = strconv.Itoa(int(value.CeInteger))
		default:
			all[name] = a.GetCeString()
		}
	}
	return (&sampleEvent{attributes: all, data: e.GetTextData() + string(e.GetBinaryData())}).binary(false)
}

// requireEvent reads a message as its binding prescribes.
func (e *sampleEvent) requireEvent(t *testing.T, got wireMessage, sentBinary bool) {
	attributes, contentType := map[string]string{}, ""
	for name, values := range got.header {
		if name, ok := strings.CutPrefix(strings.ToLower(name), "ce-"); ok {
			require.Len(t, values, 1, name)
			attributes[name], _ = url.PathUnescape(values[0])
		}
		if strings.EqualFold(name, "Content-Type") {
			contentType = values[0]
		}
	}

	if strings.HasPrefix(contentType, "application/cloudevents") {
		want := e.members
		if sentBinary && e.ofBinary != "" {
			want = e.ofBinary
		}
		require.Equal(t, membersOf(t, eventJSON(want)), membersOf(t, got.body))
		return
	}

	if got.isHTTP && contentType != "" {
		require.NotContains(t, attributes, "datacontenttype")
		attributes["datacontenttype"] = contentType
	}
	require.Equal(t, e.allAttributes(), attributes)
	require.Equal(t, e.data, got.body)
}

// membersOf keeps the bytes of each value.
func membersOf(t *testing.T, event string) map[string]string {
	var raw map[string]json.RawMessage
	require.NoError(t, json.Unmarshal([]byte(event), &raw), event)
	members := map[string]string{}
	for name, value := range raw {
		members[name] = string(value)
	}
	return members
}

func (n *node) postHTTP(path string, m wireMessage) wireMessage {
	req, err := http.NewRequestWithContext(n.t.Context(), "POST", "http://"+n.app.HTTPAddr().String()+"/v1/mq"+path, strings.NewReader(m.body))
	require.NoError(n.t, err)
	req.Close, req.Header = true, m.header

	res, err := http.DefaultClient.Do(req)
	require.NoError(n.t, err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	require.NoError(n.t, err)
	require.Less(n.t, res.StatusCode, 300, string(body))
	return wireMessage{res.Header, string(body), true}
}

type eventProducer struct {
	name   string
	binary bool
	send   func(e *sampleEvent)
}

func (n *node) eventProducers(d *device) []eventProducer {
	js, events := n.queues(), n.grpc()
	overHTTP := func(m wireMessage) { n.postHTTP("/topics/orders/publish", m) }
	overNATS := func(m wireMessage) {
		n.publish(js, &nats.Msg{Subject: "orders.made", Header: m.header, Data: []byte(m.body)})
	}
	as := func(contentType, body string) wireMessage {
		return wireMessage{header: map[string][]string{"Content-Type": {contentType}}, body: body}
	}

	return []eventProducer{
		{"HTTP binary", true, func(e *sampleEvent) { overHTTP(e.binary(true)) }},
		{"HTTP structured", false, func(e *sampleEvent) {
			overHTTP(as("Application/CloudEvents+JSON; charset=UTF-8", eventJSON(e.members)))
		}},
		{"HTTP batch", false, func(e *sampleEvent) { overHTTP(as(cloudevents.BatchType, "["+eventJSON(e.members)+"]")) }},
		{"NATS binary", true, func(e *sampleEvent) { overNATS(e.binary(false)) }},
		{"NATS structured", false, func(e *sampleEvent) { overNATS(as(cloudevents.Type, eventJSON(e.members))) }},
		{"MQTT", false, func(e *sampleEvent) { d.publishQoS1("orders/made", eventJSON(e.members)) }},
		{"gRPC", true, func(e *sampleEvent) {
			_, err := events.Publish(n.t.Context(), &pb.PublishRequest{Topic: "orders", Event: e.protobuf()})
			require.NoError(n.t, err)
		}},
		{"client port", false, func(e *sampleEvent) {
			messages, err := cloudevents.OfJSON([]byte(eventJSON(e.members)), false)
			require.NoError(n.t, err)
			call(n, &api.Publish, &api.PublishRequest{Topic: "orders", Messages: messages})
		}},
	}
}

// eventConsumers returns a function for each binding and mode that receives the next event of the topic orders.
func (n *node) eventConsumers() map[string]func() wireMessage {
	makeQueue := func(name string) {
		call(n, &api.SetQueue, &api.SetQueueRequest{Queue: name, QueueSpec: api.QueueSpec{AckWait: operation.Duration(time.Hour)}})
		call(n, &api.Bind, &api.Binding{Topic: "orders", Queue: name})
	}
	overHTTP := func(queue, accept string) func() wireMessage {
		makeQueue(queue)
		return func() wireMessage {
			m := n.postHTTP("/queues/"+queue+"/next?wait=1m", wireMessage{header: map[string][]string{"Accept": {accept}}})
			if accept == cloudevents.BatchType {
				m.body = strings.TrimSuffix(strings.TrimPrefix(m.body, "["), "]")
			}
			return m
		}
	}
	byWebhook := func(format string) func() wireMessage {
		requests := make(chan wireMessage, 10)
		srv := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			requests <- wireMessage{r.Header, string(body), true}
		}))
		n.t.Cleanup(srv.Close)
		makeQueue(format)
		call(n, &api.SetWebhook, &api.Webhook{Queue: format, URL: srv.URL, Format: format, Timeout: operation.Duration(time.Minute)})
		return func() wireMessage { return wait.Receive(n.t, "a webhook request", requests) }
	}

	makeQueue("pulled")
	consumer, err := n.queues().Consumer(n.t.Context(), "orders", "pulled")
	require.NoError(n.t, err)

	makeQueue("streamed")
	makeQueue("taken")
	streamed := n.subscribe(n.grpc(), &pb.SubscribeRequest{Queue: "streamed", Prefetch: 1000})

	return map[string]func() wireMessage{
		"gRPC": func() wireMessage { return ofProtobuf(streamed().Event) },
		"client port": func() wireMessage {
			taken := call(n, &api.Take, &api.TakeRequest{Queue: "taken", Wait: operation.Duration(time.Minute)})
			return wireMessage{header: map[string][]string{"Content-Type": {cloudevents.Type}}, body: string(cloudevents.JSON(&taken.Messages[0]))}
		},
		"HTTP": overHTTP("any", "*/*"), "HTTP structured": overHTTP("structured", cloudevents.Type), "HTTP batch": overHTTP("batch", cloudevents.BatchType),
		"webhook": byWebhook("raw"), "webhook structured": byWebhook("cloudevents"),
		"NATS": func() wireMessage {
			m := fetchOne(n.t, consumer)
			require.NoError(n.t, m.DoubleAck(n.t.Context()))
			return wireMessage{header: m.Headers(), body: string(m.Data())}
		},
	}
}

// subscribeOverMQTT returns a function that receives the next event of the topic orders.
func subscribeOverMQTT(t *testing.T, addr string) func() wireMessage {
	d := connectDeviceAs(t, addr, "subscriber")
	require.NoError(t, d.SetDeadline(time.Now().Add(10*time.Minute)))
	_, err := d.Write(mqttPacket(0x82, packetID+mqttText("orders/+/+")+"\x00"+mqttText("orders/made")+"\x00"))
	require.NoError(t, err)

	packets := bufio.NewReader(d)
	require.Equal(t, packetID+"\x00\x00", readPacket(t, packets))
	return func() wireMessage {
		_, err := d.Write(mqttPacket(0xc0, "")) // a ping, against the keep-alive timeout
		require.NoError(t, err)
		packet := ""
		for packet == "" {
			packet = readPacket(t, packets)
		}
		return wireMessage{header: map[string][]string{"Content-Type": {cloudevents.Type}}, body: packet[2+int(packet[1]):]}
	}
}

// An event arrives unchanged between any two of HTTP, gRPC, NATS, MQTT and the client port.
func TestEventsAreUnchangedThroughEveryPairOfBindings(t *testing.T) {
	t.Parallel()
	addr := freeAddr(t)
	n := startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.MQTT.Listen, cfg.GRPC.Listen = addr, "127.0.0.1:0" })
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "orders", TopicSpec: api.TopicSpec{DedupeWindow: -1}})

	consumers, producers := n.eventConsumers(), n.eventProducers(connectDevice(t, addr))
	consumers["MQTT"] = subscribeOverMQTT(t, addr)

	for _, e := range sampleEvents {
		for _, producer := range producers {
			if producer.name == "HTTP binary" && e.data == innerEvent {
				continue // that request would be the inner event in structured mode
			}
			producer.send(&e)

			for name, receive := range consumers {
				got := receive()
				t.Run(e.name+"/"+producer.name+" to "+name, func(t *testing.T) {
					if producer.name == "NATS binary" && name == "MQTT" {
						require.Equal(t, e.data, got.body, "nats-server passes the payload alone to MQTT 3.1.1")
						return
					}
					e.requireEvent(t, got, producer.binary)
				})
			}
		}
	}
}

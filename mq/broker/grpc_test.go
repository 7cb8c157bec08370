package broker_test

import (
	"context"
	"encoding/base64"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/mq/cloudevents"
	pb "nekoq/mq/eventspb"
	"nekoq/server"
	access "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

type (
	attribute   = pb.CloudEvent_CloudEventAttributeValue
	ceBoolean   = pb.CloudEvent_CloudEventAttributeValue_CeBoolean
	ceInteger   = pb.CloudEvent_CloudEventAttributeValue_CeInteger
	ceString    = pb.CloudEvent_CloudEventAttributeValue_CeString
	ceBytes     = pb.CloudEvent_CloudEventAttributeValue_CeBytes
	ceURI       = pb.CloudEvent_CloudEventAttributeValue_CeUri
	ceURIRef    = pb.CloudEvent_CloudEventAttributeValue_CeUriRef
	ceTimestamp = pb.CloudEvent_CloudEventAttributeValue_CeTimestamp
)

// patient is a queue that redelivers only when it is told to.
var patient = api.QueueSpec{AckWait: operation.Duration(time.Hour)}

func withGRPC(cfg *configs.Config) { cfg.GRPC.Listen = "127.0.0.1:0" }

func (n *node) grpc() pb.EventsClient {
	conn, err := grpc.NewClient(n.app.GRPCAddr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(n.t, err)
	n.t.Cleanup(func() { _ = conn.Close() })
	return pb.NewEventsClient(conn)
}

// subscribe returns a function that receives the next delivery.
func (n *node) subscribe(c pb.EventsClient, r *pb.SubscribeRequest) func() *pb.Delivery {
	ctx, cancel := context.WithTimeout(n.t.Context(), wait.Timeout)
	n.t.Cleanup(cancel)
	stream, err := c.Subscribe(ctx, r)
	require.NoError(n.t, err)

	return func() *pb.Delivery {
		d, err := stream.Recv()
		require.NoError(n.t, err)
		return d
	}
}

func (n *node) settle(c pb.EventsClient, queue string, action pb.AcknowledgeRequest_Action, d *pb.Delivery) {
	_, err := c.Acknowledge(n.t.Context(), &pb.AcknowledgeRequest{Queue: queue, Action: action, Receipts: []string{d.Receipt}})
	require.NoError(n.t, err)
}

func protoEvent(id string) *pb.CloudEvent {
	return &pb.CloudEvent{SpecVersion: "1.0", Id: id, Source: "/shop", Type: "order.made", Attributes: map[string]*attribute{}}
}

func textAttribute(text string) *attribute { return &attribute{Attr: &ceString{CeString: text}} }

func batchOf(topic string, events ...*pb.CloudEvent) *pb.PublishBatchRequest {
	return &pb.PublishBatchRequest{Topic: topic, Batch: &pb.CloudEventBatch{Events: events}}
}

func requireStatus(t *testing.T, err error, code codes.Code, reason errs.Code, text string) {
	t.Helper()
	st := status.Convert(err)
	require.Equal(t, code, st.Code(), err)
	require.Contains(t, st.Message(), text)
	require.Len(t, st.Details(), 1)
	require.EqualValues(t, reason, st.Details()[0].(*errdetails.ErrorInfo).Reason)
}

func TestGRPCKeepsEveryType(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, withGRPC)
	n.makeQueue("orders", "work", patient)
	c := n.grpc()
	receive := n.subscribe(c, &pb.SubscribeRequest{Queue: "work", Prefetch: 1000})

	at := &ceTimestamp{CeTimestamp: timestamppb.New(time.Date(2026, 12, 24, 18, 0, 0, 123456789, time.UTC))}
	all := protoEvent("all")
	all.Attributes = map[string]*attribute{
		"urgent": {Attr: &ceBoolean{CeBoolean: true}}, "count": {Attr: &ceInteger{CeInteger: -1 << 31}}, "code": textAttribute("3"), "empty": textAttribute(""),
		"digest": {Attr: &ceBytes{CeBytes: []byte{0xff, 0}}}, "home": {Attr: &ceURI{CeUri: "https://shop.test/a%20b"}}, "parent": {Attr: &ceURIRef{CeUriRef: "../1"}},
		"due": {Attr: at}, "time": {Attr: at}, "dataschema": {Attr: &ceURI{CeUri: "urn:order"}}, "subject": textAttribute("\"€\"\r\n%41"),
	}
	events := []*pb.CloudEvent{all}
	for _, contentType := range []string{"", "application/json", "text/plain", "application/protobuf", cloudevents.Type} {
		variants := []*pb.CloudEvent{{}}
		for _, data := range []string{"", "123", "not JSON", innerEvent} {
			variants = append(variants,
				&pb.CloudEvent{Data: &pb.CloudEvent_TextData{TextData: data}},
				&pb.CloudEvent{Data: &pb.CloudEvent_BinaryData{BinaryData: []byte(data)}},
				&pb.CloudEvent{Data: &pb.CloudEvent_ProtoData{ProtoData: &anypb.Any{TypeUrl: "types.test/a,b=%41", Value: []byte(data)}}})
		}
		for _, variant := range variants {
			e := protoEvent(strconv.Itoa(len(events)))
			e.Data = variant.Data
			if contentType != "" {
				e.Attributes["datacontenttype"] = textAttribute(contentType)
			}
			events = append(events, e)
		}
	}

	_, err := c.PublishBatch(t.Context(), batchOf("orders", events...))
	require.NoError(t, err)
	for _, want := range events {
		got := receive().Event
		require.True(t, proto.Equal(want, got), "sent %v\ngot  %v", want, got)
	}

	t.Run("to JSON", func(t *testing.T) {
		stored := call(n, &api.Peek, &api.PeekRequest{Queue: "work", Query: "urgent"}).Messages
		require.Len(t, stored, 1)
		require.JSONEq(t, `{"specversion":"1.0","id":"all","source":"/shop","type":"order.made","urgent":true,"count":-2147483648,"code":"3","empty":"",
			"digest":"/wA=","home":"https://shop.test/a%20b","parent":"../1","due":"2026-12-24T18:00:00.123456789Z","time":"2026-12-24T18:00:00.123456789Z",
			"dataschema":"urn:order","subject":"\"€\"\r\n%41"}`, string(cloudevents.JSON(&stored[0])))
	})

	t.Run("from JSON", func(t *testing.T) {
		n.post("/topics/orders/publish", eventJSON(`"time":"2026-12-24T19:00:00.123456789+01:00","count":3,"urgent":false`))
		got := receive().Event.Attributes
		require.True(t, proto.Equal(at.CeTimestamp, got["time"].GetCeTimestamp()))
		require.Equal(t, &ceInteger{CeInteger: 3}, got["count"].Attr)
		require.Equal(t, &ceBoolean{}, got["urgent"].Attr)
	})

	t.Run("other messages", func(t *testing.T) {
		forged := api.Headers{
			{Name: "ce-specversion", Value: "1.0"},
			{Name: "ce-id", Value: "\xff"},
			{Name: "ce-source", Value: "s"},
			{Name: "ce-type", Value: "t"},
			{Name: "ce-count", Value: "many"},
			{Name: cloudevents.TypesHeader, Value: "count=integer,data=text"},
		}
		binary := api.Content{Data: []byte{0xff}}
		ids := call(n, &api.Publish, &api.PublishRequest{Topic: "orders", Messages: []api.NewMessage{{Key: "plain", Content: binary}, {Headers: forged, Content: binary}}}).IDs

		plain := receive().Event
		require.Equal(t, []string{ids[0], "/v1/mq/topics/orders", "plain"}, []string{plain.Id, plain.Source, plain.Type})
		require.Equal(t, binary.Data, plain.GetBinaryData())
		odd := receive().Event
		require.Equal(t, "many", odd.Attributes["count"].GetCeString())
		require.Equal(t, binary.Data, odd.GetBinaryData())
	})
}

// The bytes are written by hand from the field numbers of io.cloudevents.v1.CloudEventBatch.
func TestTraceCrossesGRPCAndNATS(t *testing.T) {
	t.Parallel()
	const parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	n := startNode(t, server.Deps{}, withGRPC)
	n.makeQueue("orders", "work", patient)
	c := n.grpc()
	receive := n.subscribe(c, &pb.SubscribeRequest{Queue: "work", Prefetch: 10})

	_, err := c.PublishBatch(metadata.AppendToOutgoingContext(t.Context(), "traceparent", parent, "tracestate", "a=1, b=2"), batchOf("orders", protoEvent("1")))
	require.NoError(t, err)
	n.publish(n.queues(), &nats.Msg{Subject: "orders.made", Header: nats.Header{"Traceparent": {parent}, "Tracestate": {"a=1, b=2"}}})

	for range 2 {
		attributes := receive().Event.Attributes
		require.Equal(t, parent, attributes["traceparent"].GetCeString())
		require.Equal(t, "a=1, b=2", attributes["tracestate"].GetCeString())
	}
}

func TestGRPCEventsHaveTheStandardWireFormat(t *testing.T) {
	field := func(number byte, value string) string { return string([]byte{number<<3 | 2, byte(len(value))}) + value }
	entry := func(name, value string) string { return field(5, field(1, name)+field(2, value)) }
	wire := field(1, field(1, "1")+field(2, "/shop")+field(3, "1.0")+field(4, "order.made")+
		entry("a", "\x08\x01")+entry("b", "\x10\x07")+entry("c", field(3, "s"))+entry("d", field(4, "b"))+
		entry("e", field(5, "u:"))+entry("f", field(6, "/r"))+entry("g", field(7, "\x08\x09"))+field(6, "bytes")) +
		field(1, field(7, "text")) + field(1, field(8, field(1, "url")))

	first := protoEvent("1")
	first.Data = &pb.CloudEvent_BinaryData{BinaryData: []byte("bytes")}
	first.Attributes = map[string]*attribute{
		"a": {Attr: &ceBoolean{CeBoolean: true}}, "b": {Attr: &ceInteger{CeInteger: 7}}, "c": textAttribute("s"), "d": {Attr: &ceBytes{CeBytes: []byte("b")}},
		"e": {Attr: &ceURI{CeUri: "u:"}}, "f": {Attr: &ceURIRef{CeUriRef: "/r"}}, "g": {Attr: &ceTimestamp{CeTimestamp: &timestamppb.Timestamp{Seconds: 9}}},
	}
	want := batchOf("", first, &pb.CloudEvent{Data: &pb.CloudEvent_TextData{TextData: "text"}},
		&pb.CloudEvent{Data: &pb.CloudEvent_ProtoData{ProtoData: &anypb.Any{TypeUrl: "url"}}}).Batch

	got := &pb.CloudEventBatch{}
	require.NoError(t, proto.Unmarshal([]byte(wire), got))
	require.True(t, proto.Equal(want, got), got)
}

func TestGRPCRejectsBadRequests(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, withGRPC)
	n.makeQueue("orders", "work", patient)
	c := n.grpc()

	for text, change := range map[string]func(*pb.CloudEvent){
		`id: ""`:                 func(e *pb.CloudEvent) { e.Id = "" },
		`specversion: "0.3"`:     func(e *pb.CloudEvent) { e.SpecVersion = "0.3" },
		`attributes: "source"`:   func(e *pb.CloudEvent) { e.Attributes["source"] = textAttribute("other") },
		`Upper: "x"`:             func(e *pb.CloudEvent) { e.Attributes["Upper"] = textAttribute("x") },
		`unset: ""`:              func(e *pb.CloudEvent) { e.Attributes["unset"] = &attribute{} },
		`subject: "1"`:           func(e *pb.CloudEvent) { e.Attributes["subject"] = &attribute{Attr: &ceInteger{CeInteger: 1}} },
		`time: "today"`:          func(e *pb.CloudEvent) { e.Attributes["time"] = textAttribute("today") },
		`proto_data.type_url: "`: func(e *pb.CloudEvent) { e.Data = &pb.CloudEvent_ProtoData{ProtoData: &anypb.Any{}} },
		`due: "`: func(e *pb.CloudEvent) {
			e.Attributes["due"] = &attribute{Attr: &ceTimestamp{CeTimestamp: &timestamppb.Timestamp{Nanos: -1}}}
		},
	} {
		bad := protoEvent("bad")
		change(bad)
		_, err := c.PublishBatch(t.Context(), batchOf("orders", protoEvent("good"), bad))
		requireStatus(t, err, codes.InvalidArgument, errs.InvalidArgument, "event 2: "+text)
	}

	foreign := protoEvent("foreign")
	foreign.ProtoReflect().SetUnknown([]byte("\x5a\x04data"))
	_, err := c.Publish(t.Context(), &pb.PublishRequest{Topic: "orders", Event: foreign})
	requireStatus(t, err, codes.InvalidArgument, errs.UnknownField, "events.proto")
	_, err = c.Publish(t.Context(), &pb.PublishRequest{Topic: "orders"})
	requireStatus(t, err, codes.InvalidArgument, errs.InvalidArgument, "event")
	_, err = c.PublishBatch(t.Context(), batchOf("orders", slices.Repeat([]*pb.CloudEvent{{}}, 1001)...))
	requireStatus(t, err, codes.ResourceExhausted, errs.TooLarge, "1001 events, but the limit is 1000")

	wide := protoEvent("wide")
	for i := range 101 {
		wide.Attributes[strconv.Itoa(i)] = &attribute{}
	}
	_, err = c.PublishBatch(t.Context(), batchOf("orders", slices.Repeat([]*pb.CloudEvent{wide}, 1000)...))
	requireStatus(t, err, codes.ResourceExhausted, errs.TooLarge, "101000 attributes")
	require.Empty(t, call(n, &api.Peek, &api.PeekRequest{Queue: "work"}).Messages)

	_, err = c.Acknowledge(t.Context(), &pb.AcknowledgeRequest{Queue: "work", Receipts: make([]string, 1001)})
	requireStatus(t, err, codes.ResourceExhausted, errs.TooLarge, "1001 receipts")
	_, err = c.Acknowledge(t.Context(), &pb.AcknowledgeRequest{Queue: "work", Receipts: []string{"x"}, Action: 99})
	requireStatus(t, err, codes.InvalidArgument, errs.InvalidArgument, `action: "99"`)
	requireStatus(t, firstError(t.Context(), c, &pb.SubscribeRequest{Queue: "missing"}), codes.NotFound, errs.NotFound, "missing")
	requireStatus(t, firstError(t.Context(), c, &pb.SubscribeRequest{Queue: "work", Prefetch: -1}), codes.InvalidArgument, errs.InvalidArgument, "prefetch")
}

// firstError returns the result of a subscription's first delivery.
func firstError(ctx context.Context, c pb.EventsClient, r *pb.SubscribeRequest) error {
	stream, err := c.Subscribe(ctx, r)
	if err == nil {
		_, err = stream.Recv()
	}
	return err
}

func TestGRPCFlowControlAndSettlement(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, withGRPC)
	n.makeQueue("orders", "work", api.QueueSpec{})
	c := n.grpc()

	published, err := c.PublishBatch(t.Context(), batchOf("orders", protoEvent("1"), protoEvent("2"), protoEvent("1"), protoEvent("3")))
	require.NoError(t, err)
	require.Equal(t, []int32{2}, published.Duplicates)

	receive := n.subscribe(c, &pb.SubscribeRequest{Queue: "work", Prefetch: 2, AckWait: durationpb.New(time.Hour), Member: "ann"})
	first, second := receive(), receive()
	require.Equal(t, []string{published.MessageIds[0], "orders", "order.made"}, []string{first.MessageId, first.Topic, first.Key})
	group := call(n, &api.GetQueue, &api.GetQueueRequest{Queue: "work"}).Groups[0]
	require.Equal(t, []uint64{2, 1}, []uint64{group.Held, group.Waiting}, "prefetch holds the third back")

	n.settle(c, "work", pb.AcknowledgeRequest_ACTION_ACK, first)
	third := receive()
	require.Equal(t, "3", third.Event.Id)
	n.settle(c, "work", pb.AcknowledgeRequest_ACTION_RETRY, second)
	again := receive()
	require.Equal(t, "2", again.Event.Id)
	require.EqualValues(t, 2, again.Attempt)

	settled, err := c.Acknowledge(t.Context(), &pb.AcknowledgeRequest{
		Queue: "work", Action: pb.AcknowledgeRequest_ACTION_REJECT, Reason: "no such order", Receipts: []string{second.Receipt, third.Receipt},
	})
	require.NoError(t, err)
	require.Len(t, settled.Invalid, 1)
	require.Equal(t, []string{second.Receipt, "stale_token"}, []string{settled.Invalid[0].Receipt, settled.Invalid[0].Code})
	dead := call(n, &api.ListDead, &api.DeadRequest{Queue: "work"}).Messages
	require.Len(t, dead, 1)
	require.Contains(t, dead[0].Death.Reason, "no such order")
}

func TestGRPCAuthenticatesAndAuthorizes(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, withGRPC)
	n.makeQueue("orders", "work", patient)
	roles := []string{"shop"}
	call(n, &access.SetRole, &access.SetRoleRequest{Role: "shop", Rules: []string{"allow write topic/orders via grpc", "allow read,consume queue/work"}})
	call(n, &access.SetUser, &access.SetUserRequest{User: "ann", Roles: &roles})
	token := call(n, &access.CreateToken, &access.CreateTokenRequest{User: "ann"}).Text
	call(n, &access.Enable, &access.EnableRequest{Password: "secret"})

	root := nodes.Connect(t, client.Config{Endpoints: []string{n.app.NativeAddr().String()}, Token: "Basic " + base64.StdEncoding.EncodeToString([]byte("root:secret"))})
	admin := &node{t, n.app, root}

	c := n.grpc()
	as := func(token string) context.Context {
		return metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+token)
	}
	publish := func(ctx context.Context, topic string, size int) error {
		e := protoEvent(strconv.Itoa(size))
		e.Data = &pb.CloudEvent_TextData{TextData: strings.Repeat("x", size)}
		_, err := c.Publish(ctx, &pb.PublishRequest{Topic: topic, Event: e})
		return err
	}
	for _, size := range []int{1, 500_000} {
		requireStatus(t, publish(t.Context(), "orders", size), codes.Unauthenticated, errs.Unauthenticated, "")
		requireStatus(t, publish(as("guess"), "orders", size), codes.Unauthenticated, errs.Unauthenticated, "not valid")
		requireStatus(t, publish(as(token), "other", size), codes.PermissionDenied, errs.Forbidden, "other")
		require.NoError(t, publish(as(token), "orders", size))
	}
	requireStatus(t, firstError(t.Context(), c, &pb.SubscribeRequest{Queue: "work"}), codes.Unauthenticated, errs.Unauthenticated, "")
	_, err := c.Acknowledge(as(token), &pb.AcknowledgeRequest{Queue: "other", Receipts: []string{"x"}})
	requireStatus(t, err, codes.PermissionDenied, errs.Forbidden, "other")

	stream, err := c.Subscribe(as(token), &pb.SubscribeRequest{Queue: "work", Prefetch: 1})
	require.NoError(t, err)
	_, err = stream.Recv()
	require.NoError(t, err)
	require.True(t, slices.ContainsFunc(call(admin, &peerapi.GetClients, &peerapi.ClientsRequest{}).Clients,
		func(c peerapi.Client) bool { return c.Door == "grpc" && c.Name == "ann" }))

	call(admin, &access.SetRole, &access.SetRoleRequest{Role: "shop", Rules: []string{"allow write topic/orders"}})
	_, err = stream.Recv()
	requireStatus(t, err, codes.PermissionDenied, errs.Forbidden, "work")
}

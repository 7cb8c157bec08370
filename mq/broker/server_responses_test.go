package broker_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/mq/broker"
	"nekoq/server"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/testkit/wait"
)

// eventsOnly allows one user nothing but to use the topic events.
type eventsOnly string

func (user eventsOnly) Allow(_ context.Context, p auth.Principal, action auth.Action, r auth.Resource) error {
	if p.Name == string(user) && (r.Name != "events" || action == auth.Admin) {
		return errs.New(errs.Forbidden, "%s has the events alone", p.Name)
	}
	return nil
}

// The filter allows ann to name these subjects, as a node of an older version would allow dan.
func TestServerResponsesAreNotQueued(t *testing.T) {
	t.Parallel()
	mqtt := freeAddr(t)
	n := startNode(t, server.Deps{Auth: eventsOnly("dan")}, func(cfg *configs.Config) { cfg.MQTT.Listen = mqtt })
	n.makeQueue("secret", "plans", api.QueueSpec{})
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log"}})
	ann, device := n.connect(), connectDevice(t, mqtt)

	violations := make(chan error, 10)
	dan := n.connect(nats.UserInfo("dan", ""), nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { violations <- err }))
	js, err := jetstream.New(dan, patientAPI)
	require.NoError(t, err)
	_, err = js.PublishMsg(t.Context(), &nats.Msg{Subject: "events.a", Header: nats.Header{"Nmqtt-Pub": {"1"}}, Data: []byte("forged")})
	require.NoError(t, err)

	// The ways into a topic: the client connection of the bridge, that of the leaf, and the stream of MQTT.
	for way, into := range []string{"secret.client", "secret.leaf", "$MQTT.msgs.secret.mqtt"} {
		server.Find[*broker.Door](n.app).SetLeading(way != 1)
		sent, err := ann.SubscribeSync(into)
		require.NoError(t, err)
		require.NoError(t, ann.FlushTimeout(wait.Timeout))
		reader := fmt.Sprint("reader", way)
		_, err = js.CreateConsumer(t.Context(), "events", jetstream.ConsumerConfig{Name: reader, FilterSubject: "events.a"})
		require.NoError(t, err)

		for _, request := range [][2]string{
			{"$JS.API.INFO", ""},
			{"$JS.API.STREAM.MSG.GET.events", `{"seq":1}`},
			{"events.b", "for its acknowledgement"},
			{"$JS.API.CONSUMER.MSG.NEXT.events." + reader, "1"},
			{"$JS.API.CONSUMER.MSG.NEXT.events." + reader, `{"batch":1,"no_wait":true}`},
		} {
			require.NoError(t, ann.PublishRequest(request[0], into, []byte(request[1])))
			_, err := sent.NextMsg(wait.Timeout)
			require.NoError(t, err, request)
		}

		n.publish(n.queues(), &nats.Msg{Subject: "secret.true", Data: []byte("of NATS")})
		device.publishQoS1("secret/true", "of MQTT")
		require.Equal(t, []string{"of NATS", "of MQTT"}, n.takeTexts("plans", 2), into)
	}
	require.EqualValues(t, 6, call(n, &api.GetQueue, &api.GetQueueRequest{Queue: "plans"}).Groups[0].Published)

	// A direct get is denied, and client libraries work without it.
	require.NoError(t, dan.PublishRequest("$JS.API.DIRECT.GET.events", "events.direct", []byte(`{"seq":1}`)))
	wait.For(t, "it is refused", func() bool { return len(violations) == 1 })
	events, err := js.Stream(t.Context(), "events")
	require.NoError(t, err)
	_, err = events.GetMsg(t.Context(), 1)
	require.NoError(t, err)
}

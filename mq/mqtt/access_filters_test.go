package mqtt_test

import (
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	access "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	mqtt "nekoq/test/mqttclient"
	"nekoq/test/nodes"
)

// sdkOf returns an SDK client with the token of an MQTT login.
func (b *broker) sdkOf(login mqtt.Options) *client.Client {
	return nodes.Connect(b.t, client.Config{Endpoints: []string{b.Config.Native.Listen}, NoDiscovery: true, Token: login.Password, OnPartialList: func(string) {}})
}

func TestRulesOnFilters(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.makeQueue("plant", "work", api.QueueSpec{})
		call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "closed"})
		ann := b.addUser("ann", "allow * mqtt/+/%u/#", "allow * mqtt//devices/%c", `allow * mqtt/"Living Room/*"`,
			"allow * mqtt/$SYS/broker/connection/%c/state", "deny * mqtt/+/+/key", "deny * topic/closed")
		ann.ID = "m7"

		for topic, allowed := range map[string]bool{
			"plant/ann/power": true, "plant/bob/power": false, "plant/ann/key": false, "closed/ann": false,
			"spBv1.0/ann": true, "$KV/ann": false, "/devices/m7": true, "/devices/m8": false,
			"Living Room/*": true, "Living Room/lamp": false, "$SYS/broker/connection/m7/state": true,
		} {
			d := b.connect(ann)
			require.Equal(t, allowed, d.publish(topic, topic) == 0, topic)
			require.Equal(t, allowed, d.trySubscribe(topic, 1) == 1, topic)
			require.Equal(t, allowed, d.trySubscribe("$share/g/"+topic, 1) == 1, topic)
			verdict := call(b, &access.Can, &access.CanRequest{User: "ann", Action: "write", Resource: "mqtt/" + topic, ClientID: "m7"})
			require.Equal(t, allowed, verdict.Allowed, verdict.Reason)
			d.leave()
		}
		require.Equal(t, "plant/ann/power", b.takeText("work"))

		for _, ann.ID = range []string{"+", "#", "m8/x"} {
			d := b.connect(ann)
			require.Equal(t, notAuthorized, d.publish("/devices/m8", ""))
			require.Equal(t, notAuthorized, d.publish("/devices/m8/x", ""))
			require.Equal(t, notAuthorized, d.trySubscribe("/devices/"+ann.ID, 0))
		}
	})
}

func TestWideFilterNeedsNoAdminPermission(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "z"})
		require.Equal(t, notAuthorized, b.connect(b.addUser("bob", "allow write mqtt")).trySubscribe("#", 0))
		root := b.connect(mqtt.Options{})
		root.retain("a/m7", "hidden")
		root.retain("z/m7", "retained")

		for _, rule := range []string{"allow read topic/z", "allow read mqtt/z/%c"} {
			ann := b.addUser("ann", rule)
			ann.ID = "m7"
			for qos, filter := range []string{"#", "+/m7"} {
				d := b.connect(ann).subscribe(filter, byte(qos))
				require.Equal(t, "retained", d.receive().Payload)
				root.publish("a/m7", "hidden")
				root.publish("z/m7", "live")
				require.Equal(t, "live", d.receive().Payload)
				d.leave()
			}
		}
	})
}

func TestMembersGetWhatTheirFiltersAllow(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ann := b.addUser("ann", "allow read mqtt/jobs/%c")
		first := b.connect(lasting("a", ann)).subscribe("$share/g/jobs/#", 1)
		second := b.connect(lasting("b", ann)).subscribe("$share/g/jobs/#", 1)

		root := b.connect(mqtt.Options{})
		for _, id := range []string{"a", "a", "nobody", "b", "b"} {
			root.publish("jobs/"+id, id)
		}
		require.Equal(t, []string{"a", "a"}, first.payloads(2))
		require.Equal(t, []string{"b", "b"}, second.payloads(2))
		first.expectNothing(time.Second)
		second.expectNothing(time.Second)
	})
}

func TestRevokedFilter(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		d := b.connect(lasting("m7", b.addUser("ann", "allow read mqtt/d/%c/#"))).subscribe("d/#", 1)
		root := b.connect(mqtt.Options{})

		b.setRules("ann", "allow read mqtt/d/%c/#", "deny read mqtt/d/+/key")
		root.publish("d/m7/key", "hidden")
		d.expectNothing(time.Second)
		root.publish("d/m7/cmd", "visible")
		require.Equal(t, "visible", d.receive().Payload)

		b.setRules("ann", "allow read mqtt/e/#")
		d.expectClose(notAuthorized)
	})
}

func TestDelayedWillIsCheckedWithItsClientID(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ann := b.addUser("ann", "allow write mqtt/status/+")
		ann.Password = call(b, &access.CreateToken, &access.CreateTokenRequest{User: "ann", Rules: []string{"allow write mqtt/status/%c"}}).Text
		root := b.connect(mqtt.Options{}).subscribe("status/+", 1)

		for _, id := range []string{"kept", "revoked"} {
			ann.Will = &mqtt.Message{Topic: "status/" + id, Payload: id, Properties: mqtt.Properties{{ID: mqtt.WillDelay, Number: 2}}}
			require.Contains(t, reasonIn(b.try(lasting("other", ann)).connAck), "the token")
			require.NoError(t, b.connect(lasting(id, ann)).Close())
		}
		b.setRules("ann", "allow write mqtt/status/+", "deny write mqtt/status/revoked")

		require.Equal(t, "kept", root.receive().Payload)
		root.expectNothing(time.Minute)
	})
}

func TestFiltersApplyToRetainedMessagesOverREST(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "d"})
		sdk := b.sdkOf(b.addUser("ann", "allow read,admin system/mq/*", "allow * mqtt/d/%u/#", "deny * mqtt/e/%c/key"))
		root := b.connect(mqtt.Options{})
		for _, topic := range []string{"d/ann/x", "d/bob/x", "e/m7/key"} {
			root.retain(topic, "value")
		}

		for filter, filtered := range map[string]bool{"": true, "d/#": true, "d/ann/+": false} {
			list, err := client.Call(t.Context(), sdk, &api.ListMQTTRetained, &api.ListMQTTRetainedRequest{Filter: filter})
			require.NoError(t, err)
			require.Len(t, list.Messages, 1)
			require.Equal(t, filtered, list.Filtered, filter)
		}

		for _, req := range []api.DeleteMQTTRetainedRequest{{Topic: "e/m7/key"}, {Filter: "d/#"}} {
			_, err := client.Call(t.Context(), sdk, &api.DeleteMQTTRetained, &req)
			require.True(t, errs.Has(err, errs.Forbidden), err)
			require.NotContains(t, err.Error(), "bob")
		}
		removed, err := client.Call(t.Context(), sdk, &api.DeleteMQTTRetained, &api.DeleteMQTTRetainedRequest{Filter: "d/ann/#"})
		require.NoError(t, err)
		require.Equal(t, 1, removed.Deleted)
	})
}

func TestOwnTokenHasFewFilters(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		sdk := b.sdkOf(b.addUser("ann"))
		rules := slices.Repeat([]string{"allow read mqtt/a"}, 65)

		_, err := client.Call(t.Context(), sdk, &access.CreateToken, &access.CreateTokenRequest{Rules: rules})
		require.ErrorContains(t, err, "the limit is 64")
		_, err = client.Call(t.Context(), sdk, &access.CreateToken, &access.CreateTokenRequest{Rules: rules[1:]})
		require.NoError(t, err)
	})
}

func TestQueueHasItsOwnPermission(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.makeQueue("plant", "work", api.QueueSpec{})
		ann := b.addUser("ann", "allow * mqtt")
		require.Equal(t, notAuthorized, b.connect(ann).trySubscribe("$queue/work", 1))

		role := call(b, &access.SetRole, &access.SetRoleRequest{Role: "ann", Rules: []string{"allow * queue", "allow * topic", "deny read mqtt/plant/key"}})
		require.Len(t, role.Warnings, 1)
		require.Contains(t, role.Warnings[0], "does not apply to messages in the queues")
		b.connect(mqtt.Options{}).publish("plant/key", "bound by root")
		require.Equal(t, "bound by root", b.connect(ann).subscribe("$queue/work", 1).receive().Payload)

		_, err := client.Call(t.Context(), b.sdkOf(ann), &api.Bind, &api.Binding{Topic: "plant", Queue: "work"})
		require.ErrorContains(t, err, "denied by deny read mqtt/plant/key")
	})
}

// natsAllows reports whether a user may subscribe to a subject as a NATS client. It must agree with publishing.
func (b *broker) natsAllows(login mqtt.Options, subject string) bool {
	b.t.Helper()
	succeeds := func(try func(*nats.Conn) error) bool {
		ignoreErrors := nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
		conn, err := nats.Connect(b.Config.NATS.Listen, nats.Token(login.Password), nats.Timeout(wait.Timeout), ignoreErrors)
		require.NoError(b.t, err)
		defer conn.Close()

		require.NoError(b.t, try(conn))
		require.NoError(b.t, conn.FlushTimeout(wait.Timeout))
		return conn.LastError() == nil
	}

	subscribes := succeeds(func(conn *nats.Conn) error {
		_, err := conn.SubscribeSync(subject)
		return err
	})
	require.Equal(b.t, subscribes, succeeds(func(conn *nats.Conn) error { return conn.Publish(subject, nil) }), subject)
	return subscribes
}

func TestDeniedFilterIsClosedToOtherProtocols(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "plant"})
	js, err := jetstream.NewWithDomain(b.nats(), "mq")
	require.NoError(t, err)
	for _, name := range []string{"east", "west"} {
		_, err = js.CreateStream(wait.Context(t), jetstream.StreamConfig{Name: name, Subjects: []string{"site." + name + ".>"}, Retention: jetstream.InterestPolicy})
		require.NoError(t, err)
	}
	ann := b.addUser("ann", "allow * mqtt")
	require.False(t, b.natsAllows(ann, "plant.key"), "an allow rule is only for MQTT")

	sdk := b.sdkOf(ann)
	subjects := map[string]string{"plant": "plant.key", "east": "site.east.key", "west": "site.west.key", "": "other.key"}
	for filter, closed := range map[string][]string{
		"plant/key":     {"plant"},
		"plant/%c":      {"plant"},
		"site/east/key": {"east"},
		"site/+/key":    {"east", "west", ""},
		"other/key":     {""},
		"+/key":         {"plant", "east", "west", ""},
		"$SYS/#":        nil,
	} {
		b.setRules("ann", "allow * *", "deny * mqtt/"+filter)
		for topic, subject := range subjects {
			isOpen := !slices.Contains(closed, topic)
			require.Equal(t, isOpen, b.natsAllows(ann, subject), "%s and %s", filter, subject)
			if topic != "" {
				_, err := client.Call(t.Context(), sdk, &api.GetTopic, &api.GetTopicRequest{Topic: topic})
				require.Equal(t, isOpen, err == nil, "%s and %s: %v", filter, topic, err)
				require.Equal(t, isOpen, call(b, &access.Can, &access.CanRequest{User: "ann", Action: "write", Resource: "topic/" + topic}).Allowed)
			}
		}
		require.Zero(t, b.connect(ann).publish("plant/power", "MQTT keeps the rest"))
	}
}

func TestTopicWithADotIsClosedToNATS(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "spBv1.0"})

	for denied, isOpen := range map[string]bool{"topic/spBv1.0": false, "mqtt/spBv1.0/+/NCMD/#": false, "topic/other": true} {
		ann := b.addUser("ann", "allow * *", "deny * "+denied)
		require.Equal(t, isOpen, b.natsAllows(ann, "spBv1//0.plant.NCMD.line1"), denied)
	}
}

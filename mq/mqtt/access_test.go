package mqtt_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/mq/api"
	access "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	mqtt "nekoq/test/mqttclient"
	"nekoq/test/nodes"
)

const notAuthorized = byte(0x87)

func TestLogin(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		guest := b.connect(mqtt.Options{})
		ann := b.addUser("ann")
		call(b, &access.SetUser, &access.SetUserRequest{User: "ann", Password: new("pass:word")})
		guest.expectClose(notAuthorized)

		b.connect(mqtt.Options{User: "ann", Password: "pass:word"})
		require.Equal(t, byte(0x86), b.try(mqtt.Options{User: "ann", Password: "wrong"}).connAck.Code)
		require.Equal(t, byte(5), b.try(mqtt.Options{Version: 4, User: "root"}).connAck.Code)

		d := b.connect(ann)
		call(b, &access.DeleteUser, &access.UserRequest{User: "ann"})
		d.expectClose(notAuthorized)
	})
}

func TestNameWithColons(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		for name, password := range map[string]string{"a": "b:c", "a:b": "d"} {
			b.addUser(name)
			call(b, &access.SetUser, &access.SetUserRequest{User: name, Password: &password})
			b.connect(mqtt.Options{User: name, Password: password})
		}

		require.Equal(t, byte(0x86), b.try(mqtt.Options{User: "a:b", Password: "c"}).connAck.Code)
		require.Equal(t, byte(0x86), b.try(mqtt.Options{User: "a", Password: "b:d"}).connAck.Code)
	})
}

func TestPermissionsOfTopics(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.makeQueue("open", "work", api.QueueSpec{})
		b.makeQueue("secret", "hidden", api.QueueSpec{})
		ann := b.addUser("ann", "allow read,write topic/open", "allow read queue/work")
		root := b.connect(mqtt.Options{}).subscribe("#", 1)

		d := b.connect(ann)
		for _, filter := range []string{"secret", "other", "other/#", "$share/g/secret/#", "$queue/work"} {
			require.Equal(t, notAuthorized, d.trySubscribe(filter, 1), filter)
		}
		require.Equal(t, notAuthorized, d.publish("secret", "refused"))
		d.send(mqtt.Message{Topic: "other", Payload: "refused", QoS: 1})
		refusal := d.expect(mqtt.PubAck)
		require.Equal(t, notAuthorized, refusal.Code)
		require.Contains(t, reasonIn(refusal), "no existing topic")
		ann.Will = &mqtt.Message{Topic: "secret", Payload: "will"}
		require.Equal(t, notAuthorized, b.try(ann).connAck.Code)

		// MQTT 3.1.1 cannot be told.
		ann.Version = 4
		old := b.connect(ann)
		require.Zero(t, old.publish("secret", "dropped"))
		require.NoError(t, old.Close())
		time.Sleep(time.Second)
		require.Zero(t, d.publish("open/a", "allowed"))
		require.Equal(t, "allowed", root.receive().Payload)
		require.Zero(t, b.group("hidden").Published)
	})
}

func TestWildcardSubscriberGetsOnlyWhatItMayRead(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "secret"})
		ann := b.addUser("ann", "allow admin,read system/mq/*")
		root := b.connect(mqtt.Options{})
		root.retain("secret/a", "retained")
		root.retain("z", "visible")

		for qos := range byte(2) {
			d := b.connect(ann).subscribe("#", qos)
			require.Equal(t, "visible", d.receive().Payload)
			root.publish("secret/b", "live")
			d.expectNothing(time.Second)
		}

		sdk := nodes.Connect(t, client.Config{Endpoints: []string{b.Config.Native.Listen}, NoDiscovery: true, Token: ann.Password, OnPartialList: func(string) {}})
		list, err := client.Call(t.Context(), sdk, &api.ListMQTTRetained, &api.ListMQTTRetainedRequest{})
		require.NoError(t, err)
		require.Len(t, list.Messages, 1)
		require.True(t, list.Filtered)
		require.False(t, call(b, &api.ListMQTTRetained, &api.ListMQTTRetainedRequest{}).Filtered)
		_, err = client.Call(t.Context(), sdk, &api.DeleteMQTTRetained, &api.DeleteMQTTRetainedRequest{Topic: "secret/a"})
		require.True(t, errs.Has(err, errs.Forbidden), err)
	})
}

func TestRevokedPermission(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.makeQueue("orders", "work", api.QueueSpec{})
		ann := lasting("meter", b.addUser("ann", "allow read,write topic/orders", "allow read,consume queue/work"))
		ann.Will = &mqtt.Message{Topic: "orders/status", Payload: "will"}
		d := b.connect(ann).subscribe("orders/#", 1).subscribe("$share/g/orders/#", 1).subscribe("$queue/work", 1)

		b.setRules("ann")
		d.expectClose(notAuthorized)
		root := b.connect(mqtt.Options{}).subscribe("$share/g/orders/#", 1)
		ann.Will = nil
		d = b.connect(ann)
		require.True(t, d.connAck.Present)

		sender := b.connect(mqtt.Options{})
		sender.publish("orders", "a")
		sender.publish("orders", "b")
		require.Equal(t, []string{"a", "b"}, root.payloads(2))
		d.expectNothing(time.Minute)
		require.Equal(t, "a", b.takeText("work"), "the will was discarded, and the queue has no other consumer")
	})
}

func TestClientIDsHaveOwners(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ann, bob := b.addUser("ann"), b.addUser("bob")
		d := b.connect(lasting("meter", ann))
		ann.ID, bob.ID = "once", "once"
		b.connect(ann).leave()

		require.Equal(t, notAuthorized, b.try(bob).connAck.Code)
		time.Sleep(61 * time.Second)
		b.connect(bob)

		require.Equal(t, notAuthorized, b.try(lasting("meter", bob)).connAck.Code)
		d.expectNothing(time.Second)

		refusal := b.try(mqtt.Options{ID: "meter"}).connAck
		require.Equal(t, notAuthorized, refusal.Code, "not even root takes it")
		require.Contains(t, reasonIn(refusal), "nekoq mq mqtt delete-session")
		d.expectNothing(time.Second)

		call(b, &api.DeleteMQTTSession, &api.MQTTClientRequest{ClientID: "meter"})
		require.False(t, b.connect(lasting("meter", bob)).connAck.Present)
	})
}

func TestSessionFromBeforeAuthentication(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		for _, topic := range []string{"open", "secret"} {
			call(b, &api.SetTopic, &api.SetTopicRequest{Topic: topic})
		}
		b.connect(lasting("meter", mqtt.Options{})).subscribe("open/#", 1).subscribe("secret/#", 1).leave()
		sender := b.connect(mqtt.Options{})
		sender.publish("secret/a", "hidden")
		sender.publish("open/a", "visible")

		ann, bob := b.addUser("ann", "allow read topic/open"), b.addUser("bob", "allow admin system/mq/*")
		require.Equal(t, notAuthorized, b.try(lasting("meter", bob)).connAck.Code)
		bob.ID = "meter"
		require.Equal(t, notAuthorized, b.try(bob).connAck.Code, "a clean start would end the session")

		d := b.connect(lasting("meter", ann))
		require.Equal(t, "visible", d.receive().Payload)
		d.expectNothing(time.Second)
	})
}

func TestRateLimitSlowsAClientDown(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, func(cfg *configs.Config) { cfg.Limits.Rules = []string{"10/s burst 10 via mqtt"} })
		d, start := b.connect(mqtt.Options{}), time.Now()
		for range 50 {
			require.Zero(t, d.publish("t", ""))
		}
		require.InDelta(t, 4, time.Since(start).Seconds(), 1)
	})
}

func TestTopicCannotOpenTheSubjectsOfBuckets(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		d := b.connect(b.addUser("team", "allow * topic"))
		for _, level := range []string{"$KV", "$O"} {
			call(b, &api.SetTopic, &api.SetTopicRequest{Topic: level})
			require.EqualValues(t, 0x87, d.publish(level+"/bucket/key", "value"))
		}
	})
}

func TestWideSessionFromBeforeAuthenticationIsNotForEveryReader(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.connect(lasting("archive", mqtt.Options{})).subscribe("#", 1).subscribe("meter/+/state", 1).leave()

		require.EqualValues(t, 0x87, b.try(lasting("archive", b.addUser("meter", "allow read mqtt/meter/%u/#"))).connAck.Code)
		require.True(t, b.connect(lasting("archive", b.addUser("archiver", "allow read mqtt/#"))).connAck.Present)
	})
}

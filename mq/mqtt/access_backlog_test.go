package mqtt_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq/api"
	access "nekoq/services/access/api"
	"nekoq/services/testkit/virtual"
	mqtt "nekoq/test/mqttclient"
)

func TestUnreadableMessagesTakeNoRoomInABacklog(t *testing.T) {
	for name, c := range map[string]struct {
		filter       string
		rules, token []string
	}{
		"topic":       {"#", []string{"allow read topic/ann"}, nil},
		"user":        {"#", []string{"allow read mqtt/%u/#"}, nil},
		"client ID":   {"+/+", []string{"allow read mqtt/+/%c"}, nil},
		"deny":        {"#", []string{"allow read mqtt", "deny read mqtt/bob/#"}, nil},
		"deny topic":  {"#", []string{"allow read mqtt", "deny read topic/bob"}, nil},
		"all but one": {"#", []string{"allow * *", "deny read topic/bob"}, nil},
		"admin":       {"+/+", []string{"allow admin system/mq/*", "allow read topic/ann"}, nil},
		"many rules":  {"#", append(longRules(), "allow read mqtt/ann/#"), nil},
		"address":     {"#", []string{"allow read mqtt/ann/# via nats", "allow read mqtt from 192.0.2.0/24"}, nil},
		"token":       {"#", []string{"allow read mqtt"}, []string{"allow read mqtt/ann/#"}},
		"shared":      {"$share/g/#", []string{"allow read mqtt/%u/#"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				b := startBroker(t, func(cfg *configs.Config) { cfg.MQTT.BacklogMessages = 3 })
				call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "ann"})
				call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "bob"})
				ann := lasting("m7", b.addUser("ann", c.rules...))
				ann.Password = call(b, &access.CreateToken, &access.CreateTokenRequest{User: "ann", Rules: c.token}).Text
				b.connect(ann).subscribe(c.filter, 1).leave()

				root := b.connect(mqtt.Options{})
				root.publish("ann/m7", "first")
				for range 10 {
					root.publish("bob/m8", "hidden")
				}
				root.publish("ann/m7", "last")

				d := b.connect(ann)
				require.Equal(t, []string{"first", "last"}, d.payloads(2))
				d.expectNothing(time.Second)
			})
		})
	}
}

func TestBacklogOutlastsTheCredentialsOfItsClient(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ann := lasting("m7", b.addUser("ann", "allow read mqtt/a"))
		token := call(b, &access.CreateToken, &access.CreateTokenRequest{User: "ann"})
		ann.Password = token.Text
		b.connect(ann).subscribe("#", 1).leave()
		root := b.connect(mqtt.Options{})

		call(b, &access.RevokeToken, &access.TokenRequest{ID: token.ID})
		root.publish("a", "without a token")
		b.setRules("ann", "allow read mqtt/+")
		root.publish("b", "with a new rule")
		call(b, &access.DeleteUser, &access.UserRequest{User: "ann"})
		root.publish("c", "without a user")

		d := b.connect(lasting("m7", b.addUser("ann", "allow read mqtt/+")))
		require.Equal(t, []string{"without a token", "with a new rule", "without a user"}, d.payloads(3))
	})
}

// longRules take about a tenth of the work that a command spends on the permissions for a message.
func longRules() (rules []string) {
	for i := range 999 {
		rules = append(rules, fmt.Sprint("allow read mqtt/", i, "/", strings.Repeat("x", 400)))
	}
	return rules
}

func TestPermissionsThatTakeSeveralCommands(t *testing.T) {
	for _, filter := range []string{"#", "$share/g/#"} {
		virtual.Test(t, func(t *testing.T) {
			b := startBroker(t, func(cfg *configs.Config) { cfg.MQTT.BacklogMessages = 3 })
			fleet := b.addUser("fleet", append(longRules(), "allow read mqtt/cmd/%c")...)
			for i := range 50 {
				b.connect(lasting(fmt.Sprint(i), fleet)).subscribe(filter, 1).leave()
			}

			root := b.connect(mqtt.Options{})
			root.publish("cmd/49", "first")
			for range 5 {
				root.publish("cmd/nobody", "hidden")
			}
			root.publish("cmd/49", "last")
			time.Sleep(time.Second)

			require.Equal(t, []string{"first", "last"}, b.connect(lasting("49", fleet)).payloads(2), filter)
		})
	}
}

func TestBacklogOutlastsARevokedPermission(t *testing.T) {
	for filter, rule := range map[string]string{
		"orders/#":          "allow read topic/orders",
		"$share/g/orders/#": "allow read topic/orders",
		"orders/+":          "allow read mqtt/orders/#",
		"#":                 "allow * *",
		"+/+":               "allow read mqtt/#",
	} {
		virtual.Test(t, func(t *testing.T) {
			b := startBroker(t)
			call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "orders"})
			ann := lasting("m7", b.addUser("ann", rule))
			b.connect(ann).subscribe(filter, 1).leave()

			b.setRules("ann", "allow read key/other")
			b.connect(mqtt.Options{}).publish("orders/1", "meanwhile")
			b.setRules("ann", rule)
			require.Equal(t, "meanwhile", b.connect(ann).receive().Payload, filter)
		})
	}
}

func TestResumedSubscriptionFollowsANarrowerPermission(t *testing.T) {
	for filter, readable := range map[string]string{"cmd/#": "cmd/ann", "$share/g/cmd/#": "cmd/ann", "cmd/bob": "other/ann"} {
		virtual.Test(t, func(t *testing.T) {
			b := startBroker(t, func(cfg *configs.Config) { cfg.MQTT.BacklogMessages = 1 })
			ann := lasting("m7", b.addUser("ann", "allow read mqtt"))
			b.connect(ann).subscribe(filter, 1).leave()
			b.setRules("ann", "allow read mqtt/+/%u")
			b.connect(ann).subscribe("other/ann", 1).leave()

			root := b.connect(mqtt.Options{})
			root.publish(readable, "readable")
			root.publish("cmd/bob", "hidden")
			require.Equal(t, "readable", b.connect(ann).receive().Payload, filter)
		})
	}
}

func TestWideFilterFollowsGrantsAndRevocations(t *testing.T) {
	for _, filter := range []string{"dev/+/cfg", "$share/g/dev/+/cfg"} {
		for qos := range byte(2) {
			virtual.Test(t, func(t *testing.T) {
				const own = "allow read mqtt/dev/%u/#"
				b := startBroker(t)
				ann := b.connect(lasting("m7", b.addUser("ann", own))).subscribe(filter, qos)
				root := b.connect(mqtt.Options{})

				root.publish("dev/bob/cfg", "hidden")
				root.publish("dev/ann/cfg", "own")
				require.Equal(t, "own", ann.receive().Payload)

				b.setRules("ann", own, "allow read mqtt/dev/bob/#")
				root.publish("dev/bob/cfg", "granted")
				require.Equal(t, "granted", ann.receive().Payload)

				b.setRules("ann", own)
				root.publish("dev/bob/cfg", "revoked")
				b.setRules("ann", own, "allow read mqtt/dev/bob/#", "deny read mqtt/dev/bob/cfg")
				root.publish("dev/bob/cfg", "denied")
				root.publish("dev/ann/cfg", "last")
				require.Equal(t, "last", ann.receive().Payload)
			})
		}
	}
}

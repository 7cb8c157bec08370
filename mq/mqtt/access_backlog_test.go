package mqtt_test

import (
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
		"topic":     {"#", []string{"allow read topic/ann"}, nil},
		"user":      {"#", []string{"allow read mqtt/%u/#"}, nil},
		"client ID": {"+/+", []string{"allow read mqtt/+/%c"}, nil},
		"deny":      {"#", []string{"allow read mqtt", "deny read mqtt/bob/#"}, nil},
		"address":   {"#", []string{"allow read mqtt/ann/# via nats", "allow read mqtt from 192.0.2.0/24"}, nil},
		"token":     {"#", []string{"allow read mqtt"}, []string{"allow read mqtt/ann/#"}},
		"shared":    {"$share/g/#", []string{"allow read mqtt/%u/#"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				b := startBroker(t, func(cfg *configs.Config) { cfg.MQTT.BacklogMessages = 3 })
				call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "ann"})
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

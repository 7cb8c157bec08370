package amqp_test

import (
	"fmt"
	"net/http"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	access "nekoq/services/access/api"
	"nekoq/services/testkit/virtual"
)

// rabbitUser is a user with RabbitMQ's permissions in the virtual host /.
type rabbitUser struct {
	b       *broker
	name    string
	headers []string // for wantHTTP
}

const rabbitPassword = "a long passphrase"

func (b *broker) addRabbitUser(name, tags, configure, write, read string) rabbitUser {
	b.t.Helper()
	b.enableAuth()
	b.wantHTTP(201, fmt.Sprintf(`PUT users/%s {"password":%q,"tags":%q}`, name, rabbitPassword, tags))
	b.wantHTTP(201, fmt.Sprintf(`PUT permissions/%%2F/%s {"configure":%q,"write":%q,"read":%q}`, name, configure, write, read))

	login := http.Request{Header: http.Header{}}
	login.SetBasicAuth(name, rabbitPassword)
	return rabbitUser{b, name, []string{"Authorization", login.Header.Get("Authorization")}}
}

func (u rabbitUser) channel() *amqp091.Channel {
	return openChannel(u.b.t, u.b.dialAs(u.name, rabbitPassword))
}

func TestPurgeNeedsRabbitMQsRead(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		b.wantHTTP(201, "PUT queues/%2F/q")

		for _, c := range []struct {
			name, configure, write, read string
			purges                       bool
		}{
			{"configure", ".*", "", "", false},
			{"write", "", ".*", "", false},
			{"both", ".*", ".*", "^other$", false},
			{"read", "", "", "^q$", true},
			{"all", ".*", ".*", ".*", true},
		} {
			user := b.addRabbitUser(c.name, "management", c.configure, c.write, c.read)
			_, err := user.channel().QueuePurge("q", false)
			if c.purges {
				require.NoError(t, err, c.name)
				b.wantHTTP(204, "DELETE queues/%2F/q/contents", user.headers...)
			} else {
				requireException(t, err, 403, "access to queue 'q'")
				b.wantHTTP(401, "DELETE queues/%2F/q/contents", user.headers...)
			}
		}
	})
}

func TestOwnRulesPurgeWithoutRead(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		b.wantHTTP(201, "PUT queues/%2F/q")
		const rule = "allow admin,delete queue/q via amqp" // as configure is translated

		token := b.addUser("cleaner", rule)
		require.NoError(t, errorOf(openChannel(t, b.dialAs("cleaner", token)).QueuePurge("q", false)))

		ann := b.addRabbitUser("ann", "", ".*", "", "")
		call(b, &access.SetUser, &access.SetUserRequest{User: "ann", Roles: &[]string{"rabbitmq:ann", "cleaner"}})
		require.NoError(t, errorOf(ann.channel().QueuePurge("q", false)))

		bob := b.addRabbitUser("bob", "", ".*", "", "")
		b.setRules("rabbitmq:bob", "allow read vhost/%2F/open", "allow admin,delete queue/* via amqp", "allow delete queue/q")
		require.NoError(t, errorOf(bob.channel().QueuePurge("q", false)))
	})
}

func TestNewAlternateExchangeNeedsRabbitMQsRead(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		writer := b.addRabbitUser("writer", "management", ".*", ".*", "")
		reader := b.addRabbitUser("reader", "management", ".*", ".*", "^orders$")
		declare := func(ch *amqp091.Channel, name string) error {
			return ch.ExchangeDeclare(name, "direct", false, false, false, false, amqp091.Table{"alternate-exchange": "rest"})
		}
		const put = `PUT exchanges/%2F/orders {"arguments":{"alternate-exchange":"rest"}}`

		requireException(t, declare(writer.channel(), "orders"), 403, "access to exchange 'orders'")
		b.wantHTTP(401, put, writer.headers...)
		require.NoError(t, declare(reader.channel(), "orders"))

		// A redeclaration needs no more than before.
		require.NoError(t, declare(writer.channel(), "orders"))
		b.wantHTTP(204, put, writer.headers...)

		token := b.addUser("own", "allow admin topic/own", "allow write topic/rest")
		require.NoError(t, declare(openChannel(t, b.dialAs("own", token)), "own"))
	})
}

package accounts

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
)

func TestRabbitAccountsMoveWithTheirHosts(t *testing.T) {
	broker := RabbitMQ{Hosts: map[string]string{"/": "/", "old": "new", "older": "new"}}
	require.NoError(t, json.Unmarshal([]byte(`{
		"users": [{"name": "ann", "tags": "administrator"}, {"name": "bob", "tags": ["management"]}, {"name": "probe", "tags": ["monitoring"]}],
		"permissions": [
			{"user": "ann", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"},
			{"user": "ann", "vhost": "older", "read": ".*"}, {"user": "ann", "vhost": "old", "read": "^a$"},
			{"user": "bob", "vhost": "stays", "read": ".*"}],
		"topic_permissions": [
			{"user": "ann", "vhost": "/", "exchange": "events", "write": "^{username}", "read": ".*"},
			{"user": "ann", "vhost": "stays", "exchange": "logs"}]}`), &broker))

	s := FromRabbitMQ(broker)
	require.Equal(t, s, FromRabbitMQ(broker), "the translation has changed its input")
	require.Len(t, s.users, 2)
	require.Equal(t, "probe", s.users[1].Name)
	require.Equal(t, []string{"rabbitmq/new/ann", "rabbitmq:ann"}, s.users[0].Roles)
	require.True(t, s.users[0].Confined)
	require.Contains(t, fmt.Sprint(s.left), `write on the exchange "events"`)
	require.Contains(t, fmt.Sprint(s.left), `merge into "new"`)

	allows := checker(t, append(s.roles[0].Rules, s.roles[1].Rules...), "amqp")
	require.False(t, allows(auth.Write, "topic", "events"))
	require.True(t, allows(auth.Read, "topic", "events"))
	require.True(t, allows(auth.Write, "topic", "logs"))
	require.True(t, allows(auth.Read, "vhost", "new/queue/a"))
	require.False(t, allows(auth.Read, "vhost", "new/queue/b"))
	require.False(t, allows(auth.Read, "vhost", "old/open"))
}

package migrate_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
)

// The second virtual host moves between two attempts at the first. Only bob has both.
func rabbitAccounts(t *testing.T, first, second rabbitHost) {
	n := clusterTarget(t, process.WithAMQP)
	leader := n.Leader()
	publishes := func(user string, h rabbitHost) bool {
		return dialAMQP(t, h.url("amqps", user+":pw@"+leader.AMQP), amqp.Config{TLSClientConfig: leader.TLS.Clone()}).confirmed("amq.fanout", "", amqp.Publishing{})
	}
	for _, user := range []string{"bob", "evelyn", "kim"} {
		first.api("PUT", "users/"+user, `{"password": "pw", "tags": ""}`)
		first.permit(user, ".*", ".*")
	}
	second.permit("bob", ".*", ".*")
	source := first.channel()
	source.queue("jobs", nil)
	source.publish("", "jobs", "moved")

	n.start(first.ownArgs("--follow")...).waitOutput("lag: 0 messages")
	n.migrate(0, first.ownArgs("--abort")...)
	require.True(t, publishes("kim", first))
	first.api("DELETE", "users/evelyn", "")
	first.permit("kim", "^$", "^$")
	require.Regexp(t, "evelyn.*only in NekoQ", n.migrate(4, first.ownArgs("--verify")...))
	require.Regexp(t, "left.*evelyn.*revoked", n.migrate(4, "rabbitmq", "http://"+first.Management, "--verify"))

	n.migrate(0, second.ownArgs("--cut-over")...)
	n.migrate(0, first.ownArgs("--cut-over", "--merge")...)
	require.True(t, publishes("bob", first))
	require.True(t, publishes("bob", second))
	require.False(t, publishes("kim", first))
	require.NotContains(t, n.MustNekoq("auth", "user", "list"), "evelyn")
}

package amqp_test

import (
	"net"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	rabbithole "github.com/michaelklishin/rabbit-hole/v3"
	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/slow"
	"nekoq/test/harness"
)

func TestManagementTools(t *testing.T) {
	slow.Test(t, "needs rabbitmqadmin")
	t.Parallel()
	const password = "a-long-passphrase"
	address := loopback.Addr(t)
	c := harness.StartLocalSwitch(t, bin, process.WithAMQP, "mq.amqp.management.listen="+address)
	c.MustNekoq("auth", "enable", "--password", password)
	conn, err := amqp091.Dial("amqp://root:" + password + "@" + c.Nodes[0].AMQP)
	require.NoError(t, err)
	defer conn.Close()

	t.Run("rabbitmqadmin", func(t *testing.T) { runRabbitmqadmin(t, address, password) })
	t.Run("rabbit-hole", func(t *testing.T) {
		api := got(rabbithole.NewClient("http://"+address, "root", password))(t)
		readBackResources(t, api)
		listConsumers(t, api, conn)
		monitorNode(t, api)
	})
}

// got returns the result of a call that must succeed.
func got[T any](result T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		require.NoError(t, err)
		return result
	}
}

func runRabbitmqadmin(t *testing.T, address, password string) {
	host, port, _ := net.SplitHostPort(address)
	config := filepath.Join(t.TempDir(), "rabbitmqadmin.conf")
	require.NoError(t, os.WriteFile(config, []byte("[default]\n"), 0o600))

	for _, step := range [][2]string{
		{"declare vhost name=eu/shop", "declared"},
		{"declare exchange name=orders type=topic", "declared"},
		{"declare queue name=sales queue_type=quorum", "declared"},
		{"declare binding source=orders destination=sales routing_key=new.#", "declared"},
		{`publish exchange=orders routing_key=new.book payload=hello properties={"delivery_mode":2}`, "Message published\n"},
		{"get queue=sales", "hello"},
		{"list queues name type messages", "sales\tquorum\t1"},
		{"list bindings", "orders\tsales\tnew.#"},
		{"list connections", "\troot\t0"},
		{"list nodes", "\tdisc\t"},
		{"show overview", "\t1\t1"},
		{"delete binding source=orders destination_type=queue destination=sales properties_key=new.#", "deleted"},
		{"publish exchange=orders routing_key=new.book payload=lost", "NOT routed"},
		{"purge queue name=sales", "purged"},
		{"list vhosts", "eu/shop\t0"},
		{"delete vhost name=eu/shop", "deleted"},
	} {
		args := []string{"-c", config, "-H", host, "-P", port, "-u", "root", "-p", password, "-V", "eu/shop", "-f", "tsv"}
		output, err := program(t, "", "rabbitmqadmin", append(args, strings.Fields(step[0])...)...).CombinedOutput()
		require.NoError(t, err, "%s: %s", step[0], output)
		require.Contains(t, string(output), step[1], step[0])
	}
}

// readBackResources acts as Terraform's provider, which replaces a resource that reads back differently.
func readBackResources(t *testing.T, api *rabbithole.Client) {
	const host = "staging"
	got(api.PutVhost(host, rabbithole.VhostSettings{Description: "for tests", Tags: rabbithole.VhostTags{"a", "b"}}))(t)
	require.Equal(t, rabbithole.VhostTags{"a", "b"}, got(api.GetVhost(host))(t).Tags)
	require.Empty(t, got(api.GetVhostLimits(host))(t))

	got(api.PutUser("app", rabbithole.UserSettings{Password: "another-long-passphrase", Tags: rabbithole.UserTags{"monitoring"}}))(t)
	require.Equal(t, rabbithole.UserTags{"monitoring"}, got(api.GetUser("app"))(t).Tags)
	got(api.UpdatePermissionsIn(host, "app", rabbithole.Permissions{Configure: "^app", Write: ".*", Read: ".*"}))(t)
	require.Equal(t, "^app", got(api.GetPermissionsIn(host, "app"))(t).Configure)

	policy := rabbithole.Policy{Vhost: host, Name: "short", Pattern: ".*", ApplyTo: "queues", Definition: rabbithole.PolicyDefinition{"max-length": 5.0}}
	got(api.PutPolicy(host, policy.Name, policy))(t)
	require.Equal(t, &policy, got(api.GetPolicy(host, policy.Name))(t))

	arguments := map[string]any{"team": "sales", "x-message-ttl": 60000.0}
	got(api.DeclareExchange(host, "orders", rabbithole.ExchangeSettings{Type: "headers", Durable: true, Arguments: arguments}))(t)
	require.Equal(t, arguments, got(api.GetExchange(host, "orders"))(t).Arguments)
	require.Len(t, got(api.ListExchangesIn(host))(t), 7)
	got(api.DeclareQueue(host, "a/b c", rabbithole.QueueSettings{Durable: true, Arguments: arguments}))(t)
	queue := got(api.GetQueue(host, "a/b c"))(t)
	require.Equal(t, []any{arguments, policy.Name}, []any{queue.Arguments, queue.Policy})
	require.Len(t, got(api.PagedListQueuesWithParametersIn(host, url.Values{"page": {"1"}}))(t).Items, 1)

	for _, b := range []rabbithole.BindingInfo{
		{Destination: "a/b c", DestinationType: "queue", Arguments: map[string]any{}},
		{Destination: "a/b c", DestinationType: "queue", RoutingKey: "a ~/%+#", Arguments: arguments},
		{Destination: "amq.fanout", DestinationType: "exchange", RoutingKey: "k", Arguments: arguments},
	} {
		b.Vhost, b.Source = host, "orders"
		location := got(api.DeclareBinding(host, b))(t).Header.Get("Location")
		b.PropertiesKey = got(url.PathUnescape(path.Base(location)))(t)
		require.Equal(t, []rabbithole.BindingInfo{b}, got(api.ListExchangeBindingsWithSource(host, "orders"))(t))
		require.Equal(t, 204, got(api.DeleteBinding(host, b))(t).StatusCode)
	}

	require.Equal(t, 204, got(api.DeleteExchange(host, "orders"))(t).StatusCode)
	require.Equal(t, 204, got(api.DeleteQueue(host, "a/b c"))(t).StatusCode)
	_, err := api.GetQueue(host, "a/b c")
	require.ErrorContains(t, err, "404")
}

func listConsumers(t *testing.T, api *rabbithole.Client, conn *amqp091.Connection) {
	ch := got(conn.Channel())(t)
	got(ch.QueueDeclare("work", true, false, false, false, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": -1}))(t)
	got(ch.Consume("work", "worker", false, false, false, false, nil))(t)

	consumer := got(api.ListConsumersIn("/"))(t)[0]
	require.Equal(t, []string{"worker", "work"}, []string{consumer.ConsumerTag, consumer.Queue.Name})
	require.Equal(t, 1, got(api.GetChannel(consumer.ChannelDetails.Name))(t).ConsumerCount)
	require.Len(t, got(api.ListChannels())(t), 1)
	require.Equal(t, 1, got(api.GetQueue("/", "work"))(t).Consumers)
	require.Equal(t, rabbithole.StateEnabled, got(api.ListFeatureFlags())(t)[0].State)
}

func monitorNode(t *testing.T, api *rabbithole.Client) {
	overview := got(api.Overview())(t)
	require.Equal(t, 1, overview.ObjectTotals.Connections)
	require.True(t, got(api.GetNode(overview.Node))(t).IsRunning)
	require.Equal(t, "ok", got(api.HealthCheckAlarms())(t).Status)
	require.Equal(t, "ok", got(api.HealthCheckProtocolListener(rabbithole.AMQP091))(t).Status)
	require.Equal(t, "failed", got(api.HealthCheckPortListener(1))(t).Status)

	got(api.CloseConnection(got(api.ListConnections())(t)[0].Name))(t)
	require.Empty(t, got(api.ListConnections())(t))
}

package amqp_test

import (
	"net"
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

// TestNagiosPlugins runs all of Debian's plug-ins except check_rabbitmq_shovels, which fails without a shovel.
func TestNagiosPlugins(t *testing.T) {
	slow.Test(t, "needs nagios-plugins-rabbitmq")
	t.Parallel()
	const password = "a-long-passphrase"
	address := loopback.Addr(t)
	c := harness.StartLocalSwitch(t, bin, process.WithAMQP, "mq.amqp.management.listen="+address)
	c.MustNekoq("auth", "enable", "--password", password)

	api := got(rabbithole.NewClient("http://"+address, "root", password))(t)
	got(api.PutUser("nagios", rabbithole.UserSettings{Password: password, Tags: rabbithole.UserTags{"monitoring"}}))(t)
	got(api.UpdatePermissionsIn("/", "nagios", rabbithole.Permissions{Configure: "^aliveness-test$", Write: `^amq\.default$`, Read: "^aliveness-test$"}))(t)
	got(api.DeclareQueue("/", "orders", rabbithole.QueueSettings{Durable: true}))(t)
	node := got(api.Overview())(t).Node

	conn := got(amqp091.Dial("amqp://root:" + password + "@" + c.Nodes[0].AMQP))(t)
	defer conn.Close()
	got(got(conn.Channel())(t).Consume("orders", "", false, false, false, false, nil))(t)

	const ok, critical, unknown = 0, 2, 3
	host, port, _ := net.SplitHostPort(address)
	for _, check := range []struct {
		command string
		status  int
		output  string
	}{
		{"aliveness", ok, "vhost: /"},
		{"connections", ok, "connections OK (1)"},
		{"objects", ok, "Gathered Object Counts"},
		{"overview", ok, "messages OK (0)"},
		{"partition --node " + node, ok, "No Partitions"},
		{"queue --queue orders", ok, "consumers OK (1)"},
		{"queue --queue orders --critical=-1,-1,-1,0", critical, "consumers CRITICAL (1)"},
		{"server --node " + node, ok, "Sockets OK"},
		{"server --node missing", unknown, "Not found"},
		{"watermark --node " + node, ok, "mem_alarm"},
	} {
		words := strings.Fields(check.command)
		cmd := program(t, "", "check_rabbitmq_"+words[0], append(words[1:], "-H", host, "--port", port, "-u", "nagios", "-p", password, "--noproxy")...)
		output, err := cmd.CombinedOutput()
		require.Equal(t, check.status, cmd.ProcessState.ExitCode(), "%s: %v: %s", check.command, err, output)
		require.Contains(t, string(output), check.output, check.command)
		require.NotContains(t, string(output), "uninitialized", "%s misses a field", check.command)
	}
}

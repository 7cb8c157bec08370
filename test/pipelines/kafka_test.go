package pipelines_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

func TestBinaryKafkaHeadersReachEveryConsumer(t *testing.T) {
	broker, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "in", "direct", "queued"))
	require.NoError(t, err)
	defer broker.Close()
	kafka, err := kgo.NewClient(kgo.SeedBrokers(broker.ListenAddrs()...), kgo.ConsumeTopics("direct", "queued"))
	require.NoError(t, err)
	defer kafka.Close()

	c := harness.StartLocalSwitch(t, bin, process.WithAMQP)
	run := func(command string) string { return c.MustNekoq(strings.Fields(command)...) }
	run("mq topics create events")
	for _, queue := range []string{"amqp", "text", "back"} {
		run("mq queues create " + queue)
		run("mq bind events " + queue)
	}

	topic := func(name string) string {
		return fmt.Sprintf("{kafka: {brokers: [%q], topic: %s}}", broker.ListenAddrs()[0], name)
	}
	for name, definition := range map[string]string{
		"in":     "source: " + topic("in") + "\nsteps: [jq: .data.n]\nsink: {topic: events}",
		"direct": "source: " + topic("in") + "\nsink: " + topic("direct"),
		"queued": "source: {queue: back}\nsink: " + topic("queued"),
	} {
		file := filepath.Join(t.TempDir(), name+".yaml")
		require.NoError(t, os.WriteFile(file, []byte("name: "+name+"\n"+definition), 0o600))
		run("pipeline apply -f " + file)
	}

	id := []byte("\xff\x00\r\n")
	headers := []kgo.RecordHeader{{Key: "id", Value: id}, {Key: "dd:span", Value: []byte("7")}, {Key: "plain", Value: []byte("größe")}}
	require.NoError(t, kafka.ProduceSync(t.Context(), &kgo.Record{Topic: "in", Key: id, Headers: headers, Value: []byte(`{"n":1}`)}).FirstErr())

	require.Contains(t, run("mq sub text -n 1 -o json"), "/wANCg==")

	conn, err := amqp.Dial("amqp://" + c.Nodes[0].AMQP)
	require.NoError(t, err)
	defer conn.Close()
	channel, err := conn.Channel()
	require.NoError(t, err)
	delivery, _, err := channel.Get("amqp", true)
	require.NoError(t, err)
	require.Subset(t, delivery.Headers, amqp.Table{"id": id, "dd:span": "7", "plain": "größe", "ce-type": "in"})
	require.Equal(t, "application/json", delivery.ContentType)
	require.Equal(t, amqp.Persistent, delivery.DeliveryMode)

	ctx := wait.Context(t)
	for arrived := map[string]bool{}; len(arrived) < 2; {
		fetches := kafka.PollFetches(ctx) // may return none
		require.Empty(t, fetches.Errors())
		for _, record := range fetches.Records() {
			require.Subset(t, record.Headers, headers, record.Topic)
			require.Equal(t, id, record.Key, record.Topic)
			arrived[record.Topic] = true
		}
	}
}

package binary_test

import (
	"fmt"
	"net/http"
	"syscall"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// Below the disk reserve, a publish waits behind connection.blocked while consumers go on.
func TestDiskFullBlocksAMQPPublishers(t *testing.T) {
	t.Parallel()
	if !inNamespaces(t, syscall.CLONE_NEWNS) {
		return
	}
	const reserve = 16 << 20
	c := prepareCluster(t, 1, process.WithAMQP, fmt.Sprintf("cluster.disk_reserve_bytes=%d", reserve), "cluster.wal_segment_bytes=262144")
	n := c.Nodes[0]
	mountDisk(t, n.Dir, 64<<20)
	c.Start()

	var conn *amqp091.Connection
	wait.NoError(t, "a connection", func() (err error) {
		conn, err = amqp091.DialTLS("amqps://root:"+n.Token+"@"+n.AMQP, n.TLS.Clone())
		return err
	})
	defer conn.Close()
	notices := conn.NotifyBlocked(make(chan amqp091.Blocking, 2))
	producer, err := conn.Channel()
	require.NoError(t, err)
	require.NoError(t, producer.Confirm(false))
	_, err = producer.QueueDeclare("q", true, false, false, false, nil)
	require.NoError(t, err)
	publish := func(body string) *amqp091.DeferredConfirmation {
		confirm, err := producer.PublishWithDeferredConfirm("", "q", false, false, amqp091.Publishing{Body: []byte(body)})
		require.NoError(t, err)
		return confirm
	}
	require.True(t, publish("before").Wait())

	free := fillDisk(t, n.Dir, reserve/2)
	wait.For(t, "storage_full", func() bool {
		code, _ := harness.Call(t, n, "PUT", "/v1/warehouse/kv/probe", "x")
		return code == http.StatusInsufficientStorage
	})
	blocked := publish("blocked")
	require.Equal(t, amqp091.Blocking{Active: true, Reason: "low on disk"}, wait.Receive(t, "connection.blocked", notices))

	consumer, err := conn.Channel()
	require.NoError(t, err)
	deliveries, err := consumer.Consume("q", "", false, false, false, false, nil)
	require.NoError(t, err)
	require.NoError(t, wait.Receive(t, "the first message", deliveries).Ack(false))
	require.NoError(t, consumer.Qos(1, 0, false)) // its reply follows the command for the ack

	free()
	require.False(t, wait.Receive(t, "connection.unblocked", notices).Active)
	require.True(t, blocked.Wait())
	require.Equal(t, "blocked", string(wait.Receive(t, "the second message", deliveries).Body))
}

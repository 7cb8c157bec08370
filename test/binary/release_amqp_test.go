package binary_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

var (
	releasedArguments = amqp.Table{"x-max-priority": int32(5)}
	releasedMessage   = amqp.Publishing{
		DeliveryMode: amqp.Persistent, Priority: 3, CorrelationId: "c7", Body: []byte("parcel"),
		Headers: amqp.Table{"weight": int16(17), "fragile": true},
	}
)

// fillAMQP stores an exchange, a queue with arguments, a binding, and a message with typed headers.
func fillAMQP(t *testing.T, n *process.Nekoq) {
	ch := openChannel(t, n)
	require.NoError(t, ch.ExchangeDeclare("parcels", "topic", true, false, false, false, nil))
	_, err := ch.QueueDeclare("parcels.eu", true, false, false, false, releasedArguments)
	require.NoError(t, err)
	require.NoError(t, ch.QueueBind("parcels.eu", "#.eu", "parcels", false, nil))

	publishParcel(t, ch)
}

// useAMQP requires the definitions and the message of fillAMQP.
func useAMQP(t *testing.T, n *process.Nekoq) {
	ch := openChannel(t, n)
	_, err := ch.QueueDeclare("parcels.eu", true, false, false, false, releasedArguments)
	require.NoError(t, err)
	publishParcel(t, ch)

	for range 2 {
		got, ok, err := ch.Get("parcels.eu", true)
		require.NoError(t, err)
		require.True(t, ok)
		require.Equal(t, releasedMessage, amqp.Publishing{
			DeliveryMode: got.DeliveryMode, Priority: got.Priority, CorrelationId: got.CorrelationId, Body: got.Body, Headers: got.Headers,
		})
	}
}

func publishParcel(t *testing.T, ch *amqp.Channel) {
	confirm, err := ch.PublishWithDeferredConfirm("parcels", "small.eu", false, false, releasedMessage)
	require.NoError(t, err)
	confirmed, err := confirm.WaitContext(wait.Context(t))
	require.NoError(t, err)
	require.True(t, confirmed)
}

// openChannel returns a channel with publisher confirms.
func openChannel(t *testing.T, n *process.Nekoq) *amqp.Channel {
	url := "amqp://" + n.AMQP
	if n.TLS != nil {
		url = "amqps://" + n.AMQP
	}

	var conn *amqp.Connection
	wait.NoError(t, "the AMQP listener accepts a client", func() (err error) {
		login := &amqp.PlainAuth{Password: n.Token}
		conn, err = amqp.DialConfig(url, amqp.Config{TLSClientConfig: n.TLS.Clone(), SASL: []amqp.Authentication{login}})
		return err
	})
	t.Cleanup(func() { _ = conn.Close() })

	ch, err := conn.Channel()
	require.NoError(t, err)
	require.NoError(t, ch.Confirm(false))
	return ch
}

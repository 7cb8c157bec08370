package topology

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/content"
)

func TestAPolicysDeliveryLimitAddsTheDeliveryCount(t *testing.T) {
	queue := &Queue{AMQP: &AMQPQueue{}}
	require.False(t, queue.CountsDeliveries())

	queue.Policy = content.Table{}.Append("x-delivery-limit", content.Int(3))
	require.True(t, queue.CountsDeliveries())
}

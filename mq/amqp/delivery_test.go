package amqp

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/topology"
)

func TestAPolicysDeliveryLimitAddsTheDeliveryCount(t *testing.T) {
	queue := &topology.Queue{AMQP: &topology.AMQPQueue{}}
	require.False(t, countsDeliveries(queue))

	queue.Policy = content.Table{}.Append("x-delivery-limit", content.Int(3))
	require.True(t, countsDeliveries(queue))
}

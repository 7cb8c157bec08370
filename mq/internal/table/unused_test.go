package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
)

func TestDelayQueueThatExpiresWithItsTTLPassesItsMessageOn(t *testing.T) {
	const ttl = 2000
	b := newTransferBroker(t)
	b.queue("work", topology.AMQPQueue{})
	lasting := b.Rows(topology.Queues)
	for name, messageTTL := range map[string]uint64{"delay": ttl, "too slow": 10 * ttl} {
		b.queue(name, deadLetteringTo("work", topology.AMQPQueue{MessageTTL: &messageTTL, Expires: ttl}))
	}

	b.wait(30)
	b.transfer(plainBodies("", "delay", "job"), plainBodies("", "too slow", "lost"))
	b.wait(ttl)
	b.wait(amqptable.DeadLetterGrace)

	b.expect("work", "job")
	require.Equal(t, lasting, b.Rows(topology.Queues))
}

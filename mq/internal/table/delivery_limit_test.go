package table

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
)

// newBrokerAtVersion3 returns the state of a cluster that has AMQP, but no default delivery limit.
func newBrokerAtVersion3(t *testing.T) transferBroker {
	b := transferBroker{exchangeBroker: exchangeBroker{newBroker(t, topology.TopicSpec{}, topology.QueueSpec{}, 0)}}
	b.Apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.AMQP).Payload)
	data, _ := b.do(amqptable.KindOpenListener, &amqptable.OpenListener{Node: "n", TTL: 10_000})
	b.client = stored.Intact(record.Decode[topology.Client](data))
	return b
}

func (b transferBroker) quorumQueueWithMessage(name string) {
	arguments := content.Table{}.Append("x-queue-type", content.String("quorum"))
	d := declarationOf(b.client, name, topology.AMQPQueue{Durable: true, Arguments: arguments})
	d.MaxDeliveries = topology.UnlimitedDeliveries
	b.do(amqptable.KindDeclareQueue, d)
	b.transfer(plainBodies("", name, "order"))
}

// retry returns how often a queue delivers a message that always fails, up to limit.
func (b transferBroker) retry(queue string, limit int) (deliveries int) {
	for ; deliveries < limit; deliveries++ {
		receipts := b.hold(queue, 1)
		if len(receipts) == 0 {
			break
		}
		b.do(queuetable.KindSettle, &queuetable.Settle{Queue: queue, Action: queuetable.Retry, Receipts: receipts})
	}
	return deliveries
}

func TestDefaultDeliveryLimitSparesOlderQueues(t *testing.T) {
	const many = 2 * topology.QuorumDeliveries
	for name, c := range map[string]struct {
		before func(transferBroker)
		want   int
	}{
		"directly": {func(transferBroker) {}, many},
		"through a held restore": {func(b transferBroker) {
			now := time.UnixMilli(int64(b.Now))
			_, err := b.FinishRestore(state.Restoration{Taken: now, Now: now, Held: true}, 1000)
			require.NoError(t, err)
		}, many},
		"through the release that has the limit": {func(b transferBroker) {
			b.Apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.AMQPManagement).Payload)
		}, topology.QuorumDeliveries},
	} {
		b := newBrokerAtVersion3(t)
		b.quorumQueueWithMessage("old")
		c.before(b)
		b.Upgrade()
		b.quorumQueueWithMessage("new")

		require.Equal(t, c.want, b.retry("old", many), name)
		require.Equal(t, topology.QuorumDeliveries, b.retry("new", many), name)
	}
}

package streams_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/lease"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/virtual"
)

func TestOnlyTheLatestDeliveryIsAcknowledgedDuringAnUpgrade(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := cluster.New(t, cluster.Options{Nodes: 1, Register: func(reg *state.Registry) {
			lease.Register(reg)
			table.Register(reg)
		}})
		store := &streams.Store{Replica: c.WaitLeader().Replica}
		submit := func(kind command.Kind, payload []byte) []byte {
			return stored.Intact(replica.Submit(t.Context(), store, kind, payload)).Data
		}
		take := func() []queuetable.Receipt {
			take := queuetable.Take{Queue: "q", Workers: []queuetable.Worker{{MaxMessages: 1}}}
			taken := stored.Intact(record.Decode[queuetable.Taken](submit(queuetable.KindTake, record.Encode(&take))))
			require.Len(t, taken.Slots, 1)
			return []queuetable.Receipt{{Group: taken.Group, ID: taken.Slots[0].ID, Token: taken.Token}}
		}

		submit(state.KindClusterVersion, state.SetClusterVersion(clusterversion.LateAcknowledgements-1).Payload)
		submit(topology.KindSetQueue, record.Encode(&topology.SetQueue{Name: "q"}))
		submit(queuetable.KindPublish, (&queuetable.Publish{Messages: [][]byte{stored.EncodeMessage(&stored.Message{Key: "q"})}}).Encode())

		first := take()
		stale, err := store.Acknowledge(t.Context(), []queuetable.Settle{{Action: queuetable.Retry, Receipts: first}, {Receipts: first}})
		require.NoError(t, err)
		require.Equal(t, map[queuetable.Receipt]bool{first[0]: true}, stale)

		stale, err = store.Acknowledge(t.Context(), []queuetable.Settle{{Receipts: take()}})
		require.NoError(t, err)
		require.Empty(t, stale)
		view, _, err := store.View(t.Context(), replica.ConsistencyOf(false /* stale */))
		require.NoError(t, err)
		defer view.Release()
		require.EqualValues(t, 1, queuetable.ReadCount(view, first[0].Group).Acked)
	})
}

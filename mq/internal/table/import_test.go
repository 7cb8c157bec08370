package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/replay"
)

var beginImport = record.Encode(&migrationtable.Begin{System: amqptable.ImportSystem, Source: "rabbit"})

func sampleDefinitions(fence migrationtable.Fence, remove bool) []byte {
	return record.Encode(&amqptable.ImportDefinitions{
		Fence: fence, Remove: remove,
		Exchanges: []amqptable.ExchangeImport{{DeclareExchange: amqptable.DeclareExchange{Name: "moved", Exchange: topology.Exchange{Type: topology.FanoutExchange}}, EffectiveAlternate: "amq.fanout"}},
		Queues: []amqptable.QueueImport{{
			Name: "moved", Definition: topology.AMQPQueue{MaxLength: new(uint64(3)), Expires: 1000},
			Policy: content.Table{}.Append("x-max-length", content.Int(3)), MaxDeliveries: 4, AckTimeout: 5000,
		}},
		Bindings: []amqptable.BindingImport{{ChangeBinding: amqptable.ChangeBinding{Topic: "moved", Queue: "moved"}}, {ChangeBinding: amqptable.ChangeBinding{Topic: "missing", Queue: "moved"}}},
	})
}

func importSamples() []formats.Command {
	const token = 69 // the revision of the first sample
	fence := func(batch uint64) migrationtable.Fence {
		return migrationtable.Fence{System: amqptable.ImportSystem, Token: token, Batch: batch}
	}
	return []formats.Command{
		{Kind: migrationtable.KindBegin, Payload: beginImport},
		{Kind: amqptable.KindImportDefinitions, Payload: sampleDefinitions(fence(1), false)},
		{Kind: amqptable.KindImportMessages, Payload: record.Encode(&amqptable.ImportMessages{Fence: fence(2), Queue: "moved", Messages: plainBodies("gone", "key", "a")})},
		{Kind: amqptable.KindImportDefinitions, Payload: sampleDefinitions(fence(3), true)},
	}
}

func TestImportedQueueExpiresAfterAnAbortOnlyOnceClaimed(t *testing.T) {
	b := newQueueBroker(t)
	b.try(state.KindClusterVersion, state.SetClusterVersion(clusterversion.AMQPManagement).Payload)
	token := stored.Intact(record.Decode[migrationtable.Record](b.try(migrationtable.KindBegin, beginImport).Data)).Token
	fence := func(batch uint64) migrationtable.Fence {
		return migrationtable.Fence{System: amqptable.ImportSystem, Token: token, Batch: batch}
	}
	queuesAfterExpiry := func() int {
		b.Now += 2 * amqptable.MinPostponement
		b.try(queuetable.KindCome, record.Encode(&queuetable.FireTimers{Now: b.Now}))
		return b.Rows(topology.Queues)
	}

	b.try(amqptable.KindImportDefinitions, sampleDefinitions(fence(1), false))
	b.try(migrationtable.KindUpdate, record.Encode(&migrationtable.Update{Fence: fence(2), Phase: migrationtable.Aborting}))
	b.try(migrationtable.KindDelete, record.Encode(&migrationtable.Delete{System: amqptable.ImportSystem, Token: token}))
	require.Equal(t, 1, queuesAfterExpiry())

	b.try(amqptable.KindChangeBinding, record.Encode(&amqptable.ChangeBinding{Topic: "moved", Queue: "moved"}))
	require.Zero(t, queuesAfterExpiry())
}

func TestImportIsFencedAndLosesNoMessage(t *testing.T) {
	t.Run("before claims", func(t *testing.T) { checkImport(t, clusterversion.AMQP) })
	t.Run("with claims", func(t *testing.T) { checkImport(t, clusterversion.AMQPManagement) })
}

func checkImport(t *testing.T, version uint32) {
	b := newQueueBroker(t)
	b.try(state.KindClusterVersion, state.SetClusterVersion(version).Payload)
	queues := transferBroker{exchangeBroker: exchangeBroker{&b.broker}}
	fence := migrationtable.Fence{System: amqptable.ImportSystem}
	fence.Token = stored.Intact(record.Decode[migrationtable.Record](b.try(migrationtable.KindBegin, beginImport).Data)).Token
	next := func() migrationtable.Fence {
		fence.Batch++
		return fence
	}
	move := func(fence migrationtable.Fence, queue string, bodies ...string) errs.Code {
		if err := b.try(amqptable.KindImportMessages, record.Encode(&amqptable.ImportMessages{Fence: fence, Queue: queue, Messages: plainBodies("gone", "key", bodies...)})).Err; err != nil {
			return errs.CodeOf(err)
		}
		return ""
	}
	expire := func() {
		b.Now += 2 * amqptable.MinPostponement
		b.try(queuetable.KindCome, record.Encode(&queuetable.FireTimers{Now: b.Now}))
	}

	b.try(amqptable.KindImportDefinitions, sampleDefinitions(next(), false))
	require.Empty(t, move(next(), "moved", "a", "b"))
	require.Empty(t, move(fence, "moved", "a", "b"), "a retry")
	require.Equal(t, errs.StaleToken, move(migrationtable.Fence{System: amqptable.ImportSystem, Batch: 9}, "moved", "c"))
	require.Equal(t, errs.NotFound, move(next(), "missing", "c"))
	require.Equal(t, errs.QuotaExceeded, move(next(), "moved", "c", "d"))
	b.try(amqptable.KindImportDefinitions, sampleDefinitions(next(), true))
	expire()
	queues.expect("moved", "a", "b")

	for _, phase := range []string{migrationtable.Frozen, migrationtable.Opening, migrationtable.Open} {
		b.try(amqptable.KindImportDefinitions, record.Encode(&amqptable.ImportDefinitions{Fence: next()}))
		b.try(migrationtable.KindUpdate, record.Encode(&migrationtable.Update{Fence: next(), Phase: phase}))
	}
	expire()
	require.Zero(t, b.Rows(topology.Queues))
	replay.Check(t, register, b.log.cmds)
}

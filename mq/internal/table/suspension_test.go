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
	"nekoq/services/migration/migrationtable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
)

// copyTTL is the TTL and the x-expires of these tests, in milliseconds.
const copyTTL = 10_000

// suspensionSamples go on after virtualHostSamples.
func suspensionSamples() []formats.Command {
	fence := migrationtable.Fence{System: amqptable.ImportSystem, Token: 69, Batch: 5}
	return []formats.Command{
		{Kind: amqptable.KindImportDefinitions, Payload: record.Encode(&amqptable.ImportDefinitions{Fence: fence, Queues: []amqptable.QueueImport{{Name: "suspended"}}})},
		{Kind: queuetable.KindTake, Payload: record.Encode(&queuetable.Take{Queue: "suspended", Workers: []queuetable.Worker{{MaxMessages: 1}}})},
	}
}

// copyBroker is a transferBroker to which RabbitMQ is being migrated.
type copyBroker struct {
	transferBroker
	fence migrationtable.Fence
}

func newCopyBroker(t *testing.T, queues map[string]topology.AMQPQueue) *copyBroker {
	return beginCopy(newTransferBroker(t), queues)
}

func beginCopy(to transferBroker, queues map[string]topology.AMQPQueue) *copyBroker {
	b := &copyBroker{transferBroker: to}
	data, _ := b.do(migrationtable.KindBegin, &migrationtable.Begin{System: amqptable.ImportSystem, Source: "rabbit"})
	b.fence = migrationtable.Fence{System: amqptable.ImportSystem, Token: stored.Intact(record.Decode[migrationtable.Record](data)).Token}

	definitions := &amqptable.ImportDefinitions{Fence: b.next()}
	for name, q := range queues {
		definitions.Queues = append(definitions.Queues, amqptable.QueueImport{Name: name, Definition: q, MaxDeliveries: topology.UnlimitedDeliveries})
	}
	b.do(amqptable.KindImportDefinitions, definitions)
	return b
}

func (b *copyBroker) next() migrationtable.Fence {
	b.fence.Batch++
	return b.fence
}

func (b *copyBroker) move(queue string, messages [][]byte) {
	b.do(amqptable.KindImportMessages, &amqptable.ImportMessages{Fence: b.next(), Queue: queue, Messages: messages})
}

func (b *copyBroker) enter(phase string) {
	b.do(migrationtable.KindUpdate, &migrationtable.Update{Fence: b.next(), Phase: phase})
}

func (b *copyBroker) cutOver() {
	b.enter(migrationtable.Frozen)
	b.enter(migrationtable.Opening)
	b.do(amqptable.KindImportDefinitions, &amqptable.ImportDefinitions{Fence: b.next(), Remove: true})
	b.enter(migrationtable.Open)
}

func (b *copyBroker) abort() {
	b.enter(migrationtable.Aborting)
	b.do(migrationtable.KindDelete, &migrationtable.Delete{System: amqptable.ImportSystem, Token: b.fence.Token})
}

func (b *copyBroker) hasQueue(name string) bool {
	_, exists := b.topology().GetQueue(name)
	return exists
}

func withTTL(ttl uint64) topology.AMQPQueue { return topology.AMQPQueue{MessageTTL: &ttl} }

func TestNothingExpiresInTheCopyBeforeTheCutOver(t *testing.T) {
	b := newCopyBroker(t, map[string]topology.AMQPQueue{
		"queue":    withTTL(copyTTL),
		"message":  {},
		"instant":  withTTL(0),
		"consumed": withTTL(copyTTL),
		"work":     deadLetteringTo("parked", withTTL(copyTTL)),
		"parked":   {},
	})
	b.consume(1, "consumed", 1)
	for _, name := range []string{"queue", "instant", "consumed", "work"} {
		b.move(name, plainBodies("", name, "a"))
	}
	b.move("message", encodeBodies("", "message", content.Properties{content.Expiration: []byte("10000")}, "a"))

	b.wait(10 * copyTTL)
	b.expect("instant", "a")

	b.cutOver()
	b.wait(copyTTL - 1000)
	lasting := []string{"queue", "message", "consumed", "work"}
	for _, name := range lasting {
		b.expect(name, "a")
	}

	b.wait(2000)
	for _, name := range lasting {
		b.expect(name)
	}
	b.expect("parked", "a")

	b.deleteQueues()
	require.Zero(t, b.Rows(queuetable.Suspensions))
}

func TestSuspensionWaitsForItsClusterVersion(t *testing.T) {
	old := newQueueBroker(t)
	old.try(state.KindClusterVersion, state.SetClusterVersion(clusterversion.SuspendedLimits-1).Payload)
	b := beginCopy(transferBroker{exchangeBroker: exchangeBroker{&old.broker}}, map[string]topology.AMQPQueue{"jobs": withTTL(copyTTL)})
	b.move("jobs", plainBodies("", "jobs", "a"))
	require.Zero(t, b.Rows(queuetable.Suspensions))

	b.Try(state.KindClusterVersion, state.SetClusterVersion(clusterversion.SuspendedLimits).Payload)
	b.move("jobs", plainBodies("", "jobs", "b"))
	b.wait(10 * copyTTL)
	b.expect("jobs", "a", "b")
}

func TestMergedQueueKeepsItsLimitsUntilMessagesMove(t *testing.T) {
	own := newTransferBroker(t)
	own.queue("jobs", withTTL(copyTTL))
	own.transfer(plainBodies("", "jobs", "own"))

	b := beginCopy(own, map[string]topology.AMQPQueue{"jobs": withTTL(copyTTL)})
	b.wait(2 * copyTTL)
	b.expect("jobs")

	b.move("jobs", plainBodies("", "jobs", "moved"))
	b.wait(2 * copyTTL)
	b.expect("jobs", "moved")
}

func TestLongBacklogExpiresAfterTheCutOver(t *testing.T) {
	const backlog = 2*queuetable.MaxRowsPerCommand + 500
	b := newCopyBroker(t, map[string]topology.AMQPQueue{"jobs": withTTL(copyTTL)})
	for range backlog / 250 {
		b.move("jobs", plainBodies("", "jobs", make([]string, 250)...))
	}
	b.wait(2 * copyTTL)

	b.cutOver()
	b.wait(copyTTL / 2)
	require.EqualValues(t, backlog, b.countOf("jobs").Messages)
	b.wait(copyTTL)
	require.Zero(t, b.countOf("jobs").Messages)
}

func TestRetriesInTheCopyWaitForTheirWorker(t *testing.T) {
	for name, arrive := range map[string]func(*copyBroker){
		"a consumer": func(b *copyBroker) { b.consume(1, "jobs", 1) },
		"a poll":     func(b *copyBroker) { b.hold("jobs", 1) },
		"after an abort": func(b *copyBroker) {
			b.abort()
			b.wait(10 * copyTTL)
			b.hold("jobs", 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newCopyBroker(t, map[string]topology.AMQPQueue{
				"jobs":   {MessageTTL: new(uint64(copyTTL)), DeadLetterExchange: new("all")},
				"retry":  deadLetteringTo("second", withTTL(copyTTL)),
				"second": deadLetteringTo("jobs", withTTL(copyTTL)),
				"audit":  {},
			})
			b.bindToAll("retry", "audit")
			b.consume(2, "audit", 1)
			b.move("jobs", plainBodies("", "jobs", "new"))
			b.move("retry", plainBodies("", "retry", "failed"))

			b.wait(10 * copyTTL)
			b.expect("jobs", "new")
			b.expect("retry", "failed")

			arrive(b)
			b.wait(copyTTL / 2)
			b.expect("second", "failed")
			b.wait(2 * copyTTL)
			b.wait(10 * copyTTL)
			b.expect("jobs", "new", "failed")
		})
	}
}

func TestDelayOfAMovedWorkerIgnoresTheCutOver(t *testing.T) {
	b := newCopyBroker(t, map[string]topology.AMQPQueue{
		"jobs":  {},
		"delay": {MessageTTL: new(uint64(copyTTL)), DeadLetterExchange: new("later")},
	})
	b.declare("later", delayedFanout())
	b.change(amqptable.ChangeBinding{Topic: "later", Queue: "jobs"})
	b.consume(1, "jobs", 1)
	b.move("delay", delayedBodies("", "delay", content.Int(100), "a"))

	b.wait(copyTTL - 1000)
	b.cutOver()
	b.wait(2000)
	b.wait(1000)
	b.expect("jobs", "a")
}

func TestNothingOverflowsInTheCopyBeforeTheCutOver(t *testing.T) {
	for name, limit := range map[string]topology.AMQPQueue{
		"messages":       {MaxLength: new(uint64(1))},
		"bytes":          {MaxLengthBytes: new(uint64(1))},
		"reject-publish": {MaxLength: new(uint64(1)), Overflow: topology.RejectPublish},
	} {
		t.Run(name, func(t *testing.T) {
			b := newCopyBroker(t, map[string]topology.AMQPQueue{
				"jobs":  limit,
				"retry": deadLetteringTo("jobs", withTTL(copyTTL)),
			})
			b.hold("jobs", 1)
			b.move("retry", plainBodies("", "retry", "a", "b", "c"))
			b.wait(2 * copyTTL)
			b.transfer(plainBodies("", "jobs", "d"))
			b.expect("jobs", "a", "b", "c", "d")

			b.cutOver()
			b.wait(copyTTL)
			b.transfer(plainBodies("", "jobs", "e"))
			if limit.Overflow == topology.DropHead {
				b.expect("jobs", "e")
			} else {
				b.expect("jobs", "a", "b", "c", "d")
			}
		})
	}
}

func TestAbortedCopyKeepsItsMessagesUntilAClientPublishes(t *testing.T) {
	jobs := topology.AMQPQueue{MessageTTL: new(uint64(copyTTL)), Expires: 3 * copyTTL}
	b := newCopyBroker(t, map[string]topology.AMQPQueue{"jobs": jobs})
	b.queue("jobs", jobs)
	b.move("jobs", plainBodies("", "jobs", "a"))

	b.abort()
	b.wait(2 * amqptable.MinPostponement)
	b.transfer(plainBodies("", "jobs", "b"))
	b.wait(copyTTL - 1000)
	b.expect("jobs", "a", "b")

	b.wait(2000)
	b.expect("jobs")
	b.wait(2 * copyTTL)
	require.False(t, b.hasQueue("jobs"))
}

func TestUnusedQueueGetsItsWholeTimeAfterTheCutOver(t *testing.T) {
	b := newCopyBroker(t, map[string]topology.AMQPQueue{"jobs": {Expires: copyTTL}})
	b.wait(copyTTL - 1000)

	b.cutOver()
	b.wait(copyTTL - 1000)
	require.True(t, b.hasQueue("jobs"))
	b.wait(2000)
	require.False(t, b.hasQueue("jobs"))
}

func TestLookingAtACopyIsNoConsumer(t *testing.T) {
	b := newCopyBroker(t, map[string]topology.AMQPQueue{"jobs": deadLetteringTo("failed", withTTL(copyTTL)), "failed": {}})
	b.move("jobs", plainBodies("", "jobs", "job"))
	get := func(receiver string) {
		b.do(amqptable.KindDeliver, &amqptable.Deliver{Queue: "failed", Client: b.client, Receivers: []queuetable.Receiver{{Name: receiver, MaxMessages: 1}}})
		b.wait(10 * copyTTL)
	}

	get(amqptable.InspectorName)
	b.expect("jobs", "job")

	get("basic.get")
	b.expect("failed", "job")
}

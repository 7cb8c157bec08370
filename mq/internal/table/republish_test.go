package table

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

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

func (b transferBroker) wait(ms uint64) {
	b.Now += ms
	b.drain()
	checkFigures(b.t, b.Machine.Machine)
}

func (b transferBroker) countOf(queue string) queuetable.Count {
	view := b.View()
	defer view.Release()
	g, _ := topology.Read(view).GetGroup(queue, topology.DefaultGroup)
	return queuetable.StoredCount(view, g.Number)
}

func delayedFanout() topology.Exchange {
	return topology.Exchange{Type: topology.FanoutExchange, Delayed: true, Arguments: content.Table{}.Append("x-delayed-type", content.String("fanout"))}
}

func delayedBodies(exchange, key string, delay content.Value, bodies ...string) [][]byte {
	return encodeBodies(exchange, key, content.Properties{content.Headers: content.Table{}.Append("x-delay", delay)}, bodies...)
}

func expiringAtLeastOnce(exchange string) topology.AMQPQueue {
	return topology.AMQPQueue{
		MessageTTL: new(uint64(0)), DeadLetterExchange: &exchange,
		Arguments: content.Table{}.Append("x-dead-letter-strategy", content.String("at-least-once")),
	}
}

func TestAtLeastOnceKeepsADeadLetterUntilAQueueTakesIt(t *testing.T) {
	b, q := newTransferBroker(t), expiringAtLeastOnce("later")
	q.MaxLength, q.Overflow = new(uint64(2)), topology.RejectPublish
	b.queue("source", q)
	long := strings.Repeat("b", queuetable.MaxInlineBytes)
	b.transfer(plainBodies("", "source", "a", long))
	b.wait(1)
	require.Equal(t, []queuetable.Outcome{queuetable.OutcomeOverflow}, b.transfer(plainBodies("", "source", "c")).Outcomes)

	b.declare("later", topology.Exchange{Type: topology.FanoutExchange})
	b.do(queuetable.KindRedrive, &queuetable.Redrive{Queue: "source", Limit: 1})
	b.wait(1000)
	require.Zero(t, b.Rows(queuetable.DeadOrder), "neither limits nor retention apply")
	require.Equal(t, []int{2, 2}, []int{b.Rows(queuetable.Dead), b.Rows(queuetable.Due)})

	b.change(amqptable.ChangeBinding{Topic: "later", Queue: "r"})
	b.wait(180_000)
	b.expect("r", "a", long)
	count := b.countOf("source")
	require.Equal(t, []uint64{2, 0, 0}, []uint64{count.Forwarded, count.Dropped, count.Dead})
	require.Zero(t, b.Rows(queuetable.Due))
	b.deleteQueues()
}

func TestOnlyALostDeadLetterCountsAsDropped(t *testing.T) {
	b := newTransferBroker(t)
	b.queue("source", topology.AMQPQueue{MessageTTL: new(uint64(0)), DeadLetterExchange: new("")})
	b.bindToAll("source")
	b.transfer(plainBodies("all", "r", "a", "b"), plainBodies("all", "nobody", "c"))
	b.wait(1)

	count := b.countOf("source")
	require.Equal(t, []uint64{2, 1, 0}, []uint64{count.Forwarded, count.Dropped, count.Dead})
	require.Equal(t, queuetable.DropDeadLetterUnrouted, count.Drops.LastReason)
}

func TestRetriesReachOnlyTheQueuesThatWereFull(t *testing.T) {
	for _, exchange := range []string{"", "timer"} {
		b := newTransferBroker(t)
		b.queue("source", expiringAtLeastOnce("all"))
		b.declare("timer", delayedFanout())
		b.change(amqptable.ChangeBinding{Topic: "timer", ToTopic: "all"})
		b.queue("one", topology.AMQPQueue{MaxLength: new(uint64(1)), Overflow: topology.RejectPublish})
		b.bindToAll("one", "r")

		b.transfer(delayedBodies(exchange, "source", content.Int(5), "a", "b", "c"))
		for _, body := range []string{"a", "b", "c"} {
			b.wait(180_000)
			b.expect("r", "a", "b", "c")
			b.expect("one", body)
			b.do(queuetable.KindPurge, &queuetable.Purge{Queue: "one"})
		}
		require.Zero(t, b.Rows(queuetable.Due)+b.Rows(queuetable.Delayed)+b.Rows(queuetable.Dead))
	}
}

func TestDelayedExchangeHoldsMessagesFromEverySource(t *testing.T) {
	b, delay := newTransferBroker(t), content.Int(500)
	b.declare("timer", delayedFanout())
	b.declare("second", delayedFanout())
	b.declare("fallback", topology.Exchange{Alternate: "timer"})
	b.queue("dying", expiringAtLeastOnce("timer"))
	b.change(amqptable.ChangeBinding{Topic: "all", ToTopic: "timer"}, amqptable.ChangeBinding{Topic: "all", ToTopic: "second"})
	b.bindToAll("q")

	result := b.transfer(delayedBodies("timer", "", delay, "direct"), delayedBodies("all", "", delay, "bound", "too"),
		delayedBodies("fallback", "", content.String("500"), "alternate"), delayedBodies("", "dying", delay, "dead"))
	require.NotContains(t, result.Outcomes, queuetable.OutcomeUnrouted)
	b.drain()
	native := queuetable.Publish{Topic: "timer", Messages: [][]byte{
		stored.EncodeMessage(&stored.Message{Headers: []stored.Header{{Name: "x-delay", Value: "500"}}, Data: []byte("native")}),
	}}
	b.Apply(queuetable.KindPublish, native.Encode())
	data, _ := b.Apply(queuetable.KindPrepare, native.Encode())
	prepared := stored.ID{Revision: stored.Intact(record.Decode[queuetable.Published](data)).Revision}
	b.do(queuetable.KindFinish, &queuetable.Finish{Topic: "timer", Commit: true, IDs: []stored.ID{prepared}})

	b.change(amqptable.ChangeBinding{Topic: "timer", Queue: "r"}, amqptable.ChangeBinding{Topic: "second", Queue: "q"})
	b.wait(499)
	b.expect("r")
	b.expect("q", "bound", "too")
	b.wait(1)
	b.expect("r", "direct", "bound", "too", "alternate", "dead", "native", "native")
	b.expect("q", "bound", "too", "bound", "too")
	require.Zero(t, b.Rows(queuetable.Delayed))
}

func TestInvalidDelaysRouteAtOnce(t *testing.T) {
	b := newTransferBroker(t)
	b.declare("timer", delayedFanout())
	b.change(amqptable.ChangeBinding{Topic: "timer", Queue: "r"})
	delays := []content.Value{content.Int(0), content.Int(-1), content.Int(math.MaxUint32 + 1), content.String("NaN"), content.Bool(true)}
	for _, delay := range append(delays, content.Int(math.MaxUint32)) {
		b.transfer(delayedBodies("timer", "", delay, delay.Text()))
	}
	b.expect("r", "0", "-1", "4294967296", "NaN", "true")
}

func TestDelayedMessagesKeepTheirOrderAndGoWithTheirExchange(t *testing.T) {
	b := newTransferBroker(t)
	b.declare("timer", delayedFanout())
	b.change(amqptable.ChangeBinding{Topic: "timer", Queue: "r"})
	var bodies []string
	for i := range queuetable.MaxRowsPerCommand + 1 {
		bodies = append(bodies, fmt.Sprint(i))
	}
	b.transfer(delayedBodies("timer", "", content.Int(5), bodies...), delayedBodies("timer", "", content.Int(9000), bodies...))
	b.wait(5)
	b.expect("r", bodies...)

	b.do(amqptable.KindDeleteExchange, &amqptable.DeleteExchange{Name: "timer"})
	b.deleteQueues()
	require.Zero(t, b.Rows(queuetable.Due)+b.Rows(queuetable.Delayed)+b.Rows(queuetable.DelayedFor))
}

func TestCopiesForDelayedExchangesHaveABudget(t *testing.T) {
	b := newTransferBroker(t)
	for i := range state.MaxAtomicBytes / large {
		b.declare(fmt.Sprint(i), delayedFanout())
		b.change(amqptable.ChangeBinding{Topic: "all", ToTopic: fmt.Sprint(i)})
	}
	b.rejects(queuetable.KindTransfer, &queuetable.Transfer{Messages: delayedBodies("all", "", content.Int(5), strings.Repeat("x", large))}, "bind fewer")
}

func TestUpgradeLiftsOnlyTheImplicitBacklogLimit(t *testing.T) {
	b := transferBroker{exchangeBroker: exchangeBroker{newBroker(t, topology.TopicSpec{}, topology.QueueSpec{MaxBytes: 1 << 30}, 0)}}
	b.Apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.AMQP).Payload)
	data, _ := b.do(amqptable.KindOpenListener, &amqptable.OpenListener{Node: "n", TTL: 10_000})
	b.client = stored.Intact(record.Decode[topology.Client](data))
	for i := range queuetable.MaxRowsPerCommand + 1 {
		b.queue(fmt.Sprint(i), topology.AMQPQueue{})
	}
	b.queue("sized", topology.AMQPQueue{MaxLengthBytes: new(uint64(7))})
	b.do(topology.KindSetQueue, &topology.SetQueue{Name: "1", Change: true, Spec: topology.QueueSpec{MaxBytes: 5}})
	limits := func(names ...string) (all []uint64) {
		for _, name := range names {
			queue, _ := b.topology().GetQueue(name)
			all = append(all, queue.MaxBytes)
		}
		return all
	}
	require.Equal(t, []uint64{1 << 30, 1<<30 + 7}, limits("0", "sized"))

	b.Upgrade()
	b.drain()
	b.queue("new", topology.AMQPQueue{})
	require.Equal(t, slices.Repeat([]uint64{1 << 50}, 3), limits("0", "sized", "new"))
	require.Equal(t, []uint64{5, 1 << 30}, limits("1", "q"))
}

func TestADelayedExchangeKeepsAnAtLeastOnceDeadLetterUntilAQueueTakesIt(t *testing.T) {
	b := newTransferBroker(t)
	b.declare("timer", delayedFanout())
	b.queue("source", expiringAtLeastOnce("timer"))
	b.transfer(delayedBodies("", "source", content.Int(5), "dead"), delayedBodies("timer", "", content.Int(5), "published"))
	b.wait(1)
	b.wait(1000)

	b.change(amqptable.ChangeBinding{Topic: "timer", Queue: "r"})
	b.wait(180_000)
	b.expect("r", "dead")
	require.Zero(t, b.Rows(queuetable.Delayed))
}

func TestARestoredDeadLetterIsRetriedAgain(t *testing.T) {
	b := newTransferBroker(t)
	b.queue("source", expiringAtLeastOnce("all"))
	b.bindToAll("r")
	letter := queuetable.DeadLetter{Reason: "expired; not forwarded: no exchange", Time: 1, Message: plainBodies("", "source", "a")[0]}
	b.do(queuetable.KindRestore, &queuetable.Restore{
		Queue: "source", List: queuetable.ListDead, Messages: []queuetable.PastMessage{{ID: stored.ID{Revision: 1}, DeadLetter: letter}},
	})
	b.wait(180_000)
	b.expect("r", "a")
	require.Zero(t, b.Rows(queuetable.Dead))
}

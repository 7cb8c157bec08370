package table

import (
	"math/rand/v2"
	"strconv"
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
	"nekoq/services/testkit/meter"
	"nekoq/services/testkit/slow"
)

// Cluster version 3 reads every hold to enforce a length limit, and so is the reference for the cache.
func TestCachedHoldsKeepTheSameMessagesAsAScan(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	for _, queue := range []topology.AMQPQueue{
		{MaxLength: new(uint64(8)), MaxPriority: 2},
		{MaxLengthBytes: new(uint64(700))},
		{MaxLengthBytes: new(uint64(60)), MaxPriority: 2, Overflow: topology.RejectPublish},
	} {
		require.Equal(t, randomContents(t, clusterversion.AMQP, queue), randomContents(t, clusterversion.AMQPManagement, queue))
	}
}

// randomContents returns what a queue holds after each step of a random workload.
func randomContents(t *testing.T, version uint32, queue topology.AMQPQueue) (history []string) {
	b := transferBroker{exchangeBroker: exchangeBroker{&broker{meter.Open(t, register), t}}}
	b.Apply(state.KindClusterVersion, state.SetClusterVersion(version).Payload)
	data, _ := b.do(amqptable.KindOpenListener, &amqptable.OpenListener{Node: "n", TTL: 3_600_000})
	b.client = topology.Client{Lease: stored.Intact(record.Decode[topology.Client](data)).Lease, Connection: 1}
	b.queue("q", queue)
	b.consume(1, "q", 12)

	r := rand.New(rand.NewPCG(1, 2))
	var held []queuetable.Receipt
	for i := range 1200 {
		body := strconv.Itoa(i)
		messages := encodeBodies("", "q", content.Properties{content.Priority: {byte(r.IntN(3))}}, body, body+"b", body+"cc")
		switch r.IntN(9) {
		case 0:
			data, _ := b.do(queuetable.KindTake, randomTake(r, "q", ""))
			held = append(held, receiptsOf(stored.Intact(record.Decode[queuetable.Taken](data)))...)
		case 1:
			data, _ := b.do(amqptable.KindDeliver, &amqptable.Deliver{Queue: "q", Client: b.client, Receivers: []queuetable.Receiver{{MaxMessages: 3, MaxBytes: large}}})
			held = append(held, receiptsOf(stored.Intact(record.Decode[queuetable.Delivered](data)).Taken)...)
		case 2, 3:
			n := r.IntN(len(held)/2 + 1)
			r.Shuffle(len(held), func(i, j int) { held[i], held[j] = held[j], held[i] })
			b.do(queuetable.KindSettle, &queuetable.Settle{Action: queuetable.Action(r.IntN(4)), Delay: r.Uint64N(2) * 700, Receipts: held[:n]})
			held = held[n:]
		case 4:
			b.pass(r.Uint64N(900))
		case 5:
			if r.IntN(5) == 0 { // a transaction that is rolled back
				b.Try(state.KindSteps, state.Steps([]state.Step{
					{Kind: queuetable.KindTransfer, Payload: record.Encode(&queuetable.Transfer{Messages: messages})},
					{Kind: topology.KindDeleteTopic, Payload: record.Encode(&topology.Named{Name: "missing"})},
				}))
			}
		default:
			b.transfer(messages)
		}
		bodies, _ := b.contents("q")
		history = append(history, strings.Join(bodies, " "))
	}
	return history
}

package table

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/streamtable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/testkit/meter"
)

// workQueue is a work-queue stream with one consumer. It adds up the time of each stage of its messages.
type workQueue struct {
	*meter.Machine
	tb    testing.TB
	spent map[string]time.Duration
}

func newWorkQueue(tb testing.TB) *workQueue {
	m := meter.Open(tb, register)
	m.Upgrade()
	m.Apply(streamtable.KindSetStream, record.Encode(&streamtable.SetStream{Stream: topology.Stream{Name: "ORDERS", Subjects: []string{"orders.>"}, Retention: topology.RetainWorkQueue}}))
	m.Apply(streamtable.KindSetConsumer, record.Encode(&streamtable.SetConsumer{Queue: "work", Consumer: topology.Consumer{Stream: "ORDERS", Topic: 1, Name: "work", Filters: []string{">"}}}))
	return &workQueue{m, tb, map[string]time.Duration{}}
}

func (q *workQueue) endStage(stage string, began time.Time) { q.spent[stage] += time.Since(began) }

// apply also opens a view, as a server does, which makes the next command copy tree nodes.
func (q *workQueue) apply(stage string, kind command.Kind, payload []byte) []byte {
	defer q.endStage(stage, time.Now())
	result, _ := q.Apply(kind, payload)
	q.View().Release()
	return result
}

func (q *workQueue) publish(messages int) {
	m := stored.Message{Key: "orders.new", Headers: []stored.Header{{Name: stored.SubjectHeader, Value: "orders.new"}}, Data: make([]byte, 256)}
	p := queuetable.Publish{Topic: "ORDERS", Messages: slices.Repeat([][]byte{stored.EncodeMessage(&m)}, messages)}
	q.apply("publish", queuetable.KindPublish, p.Encode())
}

// take delivers messages, and reads them as the consumer's node does.
func (q *workQueue) take(messages int) []queuetable.Receipt {
	q.Now++
	take := queuetable.Take{Queue: "work", Workers: []queuetable.Worker{{Name: "nats", MaxMessages: uint64(messages), MaxBytes: 1 << 20}}}
	taken := stored.Intact(record.Decode[queuetable.Taken](q.apply("take", queuetable.KindTake, record.Encode(&take))))
	receipts := receiptsOf(taken)
	require.Len(q.tb, receipts, messages)

	defer q.endStage("read", time.Now())
	view := q.View()
	defer view.Release()
	require.NoError(q.tb, queuetable.ScanTaken(view, taken.Group, taken.Slots, func(queuetable.Delivery, *queuetable.Entry, []byte) error { return nil }))
	queuetable.ReadDeliveries(view, taken.Group, receipts)
	return receipts
}

func (q *workQueue) ack(receipts []queuetable.Receipt) {
	result := q.apply("ack", queuetable.KindSettle, record.Encode(&queuetable.Settle{Receipts: receipts}))
	require.Empty(q.tb, stored.Intact(record.Decode[queuetable.Settled](result)).Rejected)
}

func (q *workQueue) flush() {
	defer q.endStage("flush", time.Now())
	require.NoError(q.tb, q.Flush(q.tb.Context()))
}

// BenchmarkWorkQueue fills a stream, half of it in the state file, and drains it with 16 consumers whose
// acknowledgements interleave. It reports the nanoseconds per message of each stage.
func BenchmarkWorkQueue(b *testing.B) {
	const backlog, perPublish, consumers, perTake, run = 32_000, 20, 16, 500, 50

	q := newWorkQueue(b)
	for b.Loop() {
		for published := 0; published < backlog; published += perPublish {
			if published == backlog/2 {
				q.flush()
			}
			q.publish(perPublish)
		}

		for range backlog / consumers / perTake {
			var turns [perTake / run][]queuetable.Receipt
			for range consumers {
				for i, receipt := range q.take(perTake) {
					turns[i/run] = append(turns[i/run], receipt)
				}
			}
			for _, receipts := range turns {
				q.ack(receipts)
			}
		}
		q.flush()
	}

	for stage, spent := range q.spent {
		b.ReportMetric(float64(spent)/float64(b.N*backlog), "ns/"+stage)
	}
}

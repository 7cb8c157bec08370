package table

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/streamtable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

// filledStream has the streams "a" and "b", each with a consumer of its name and 200 messages.
func filledStream(t *testing.T, retention topology.Retention) *meter.Machine {
	m := meter.Open(t, register, queuetable.Logs, queuetable.SubjectCounts, queuetable.Positions)
	m.Upgrade()
	for i, name := range []string{"a", "b"} {
		m.Apply(streamtable.KindSetStream, record.Encode(&streamtable.SetStream{Stream: topology.Stream{Name: name, Subjects: []string{name + ".>"}, Retention: retention}}))
		m.Apply(streamtable.KindSetConsumer, record.Encode(&streamtable.SetConsumer{Queue: name, Consumer: topology.Consumer{Stream: name, Topic: uint64(1 + 2*i), Name: name, Filters: []string{">"}}}))

		p := queuetable.Publish{Topic: name}
		for n := range 200 {
			p.Messages = append(p.Messages, stored.EncodeMessage(&stored.Message{Key: fmt.Sprint(n / 80), Data: make([]byte, n)}))
		}
		m.Apply(queuetable.KindPublish, p.Encode())
	}
	return m
}

func takeFrom(t *testing.T, m *meter.Machine, queue string, limit uint64) (receipts []queuetable.Receipt, written int) {
	data, written := m.Apply(queuetable.KindTake, record.Encode(&queuetable.Take{Queue: queue, Workers: []queuetable.Worker{{MaxMessages: limit, MaxBytes: 1 << 20}}}))
	taken, err := record.Decode[queuetable.Taken](data)
	require.NoError(t, err)
	require.Len(t, taken.Slots, int(limit))
	return receiptsOf(taken), written
}

func TestABatchWritesTheCountsOfItsStreamOnce(t *testing.T) {
	m := filledStream(t, topology.RetainWorkQueue)
	written := func(messages uint64) int {
		receipts, byTake := takeFrom(t, m, "a", messages)
		_, byAck := m.Apply(queuetable.KindSettle, record.Encode(&queuetable.Settle{Receipts: receipts}))
		return byTake + byAck
	}
	require.Equal(t, written(1), written(50))
}

// A batch of acknowledgements leaves the same state as removing the messages one by one.
func TestAcksApplyTheRetentionOfStreams(t *testing.T) {
	for retention := range topology.RetainWorkQueue + 1 {
		acked, rejected := filledStream(t, retention), filledStream(t, retention)
		for _, m := range []*meter.Machine{acked, rejected} {
			a, _ := takeFrom(t, m, "a", 200)
			b, _ := takeFrom(t, m, "b", 200)
			slices.Reverse(b)

			// Of "a" the messages 120 to 149 stay, of "b" none.
			action := map[*meter.Machine]queuetable.Action{acked: queuetable.Ack, rejected: queuetable.Reject}[m]
			m.Apply(queuetable.KindSettle, record.Encode(&queuetable.Settle{Action: action, Receipts: slices.Concat(a[150:], b[:90], a[:120], a[:3], b[90:])}))
			checkFigures(t, m.Machine)
		}

		counts := func(m *meter.Machine) (rows []string) {
			view := m.View()
			defer view.Release()
			for _, table := range []state.TableID{queuetable.Logs, queuetable.SubjectCounts, topology.StreamStates} {
				view.Scan(table, nil, nil, func(k, v []byte) bool {
					rows = append(rows, fmt.Sprintf("%x %x=%x", table, k, v))
					return true
				})
			}
			return rows
		}
		require.Equal(t, counts(rejected), counts(acked), "retention %d", retention)

		left := 30
		if retention == topology.RetainLimits {
			left = 400
		}
		require.Equal(t, left, acked.Rows(queuetable.Bodies))
	}
}

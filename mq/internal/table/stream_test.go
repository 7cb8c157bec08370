package table

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/streamtable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/replay"
)

// newStreamScript starts a log with the stream "orders", which has the number 1.
func newStreamScript(spec topology.TopicSpec, retention topology.Retention) *script {
	s := &script{wall: 1_800_000_000_000}
	upgrade := state.SetClusterVersion(2)
	s.addBytes(upgrade.Kind, upgrade.Payload)
	s.add(streamtable.KindSetStream, &streamtable.SetStream{Spec: spec, Stream: topology.Stream{Name: "orders", Subjects: []string{"orders.>"}, Retention: retention}})
	return s
}

func (s *script) addConsumer(name, filter string, maxAckPending uint64) {
	s.add(streamtable.KindSetConsumer, &streamtable.SetConsumer{
		Queue: name, Spec: topology.QueueSpec{HeldFor: 500, MaxDeliveries: 4},
		Consumer: topology.Consumer{Stream: "orders", Topic: 1, Name: name, Filters: []string{filter}, MaxAckPending: maxAckPending},
	})
}

func TestReplayOfStreams(t *testing.T) {
	replayStreams(t, topology.RetainLimits)
}

func TestReplayOfStreamsThatDeleteOnAck(t *testing.T) {
	replayStreams(t, topology.RetainInterest, topology.RetainWorkQueue)
}

// Deliveries to a consumer at its limit must depend only on the rows, even with ordering keys and priorities.
func replayStreams(t *testing.T, retentions ...topology.Retention) {
	for _, retention := range retentions {
		r := rand.New(rand.NewPCG(uint64(retention), 2))
		s := newStreamScript(topology.TopicSpec{OrderBy: "key", KeepMessages: 25, KeepAge: 20_000}, retention)
		s.addConsumer("a", "orders.eu.0", 2)

		for i := range 300 {
			if i == 30 {
				s.addConsumer("b", "orders.eu.1", 3)
				s.addConsumer("c", ">", 5) // rejected on a workqueue
			}
			switch r.IntN(11) {
			case 0, 1, 2:
				p := randomPublish(r)
				p.Topic = "orders"
				s.addBytes(queuetable.KindPublish, p.Encode())
			case 3, 4, 5, 6:
				s.add(queuetable.KindTake, randomTake(r, []string{"a", "b", "c"}[r.IntN(3)], topology.DefaultGroup))
			case 7:
				s.add(queuetable.KindSettle, randomSettle(r, uint64(len(s.cmds))))
			case 8, 9:
				s.pass(r.Uint64N(2000))
				s.add(queuetable.KindCome, &queuetable.FireTimers{Now: s.wall})
			case 10:
				s.add(streamtable.KindPurgeStream, &streamtable.PurgeStream{Name: "orders", Filter: "orders.eu.2", Before: stored.ID{Revision: 1 << 40}})
			}
		}
		s.add(topology.KindDeleteQueue, &topology.Named{Name: "a"})
		s.add(topology.KindDeleteTopic, &topology.Named{Name: "orders"})
		s.add(queuetable.KindTrim, &topology.Named{})
		s.add(queuetable.KindTrim, &topology.Named{})
		t.Run(fmt.Sprint(retention), func(t *testing.T) { replay.Check(t, register, s.cmds) })
	}
}

func TestALongBacklogReachesANewConsumerInOrder(t *testing.T) {
	s := newStreamScript(topology.TopicSpec{}, topology.RetainLimits)
	for _, n := range []int{queuetable.MaxPublish, 200} {
		p := queuetable.Publish{Topic: "orders"}
		for range n {
			p.Messages = append(p.Messages, stored.EncodeMessage(&stored.Message{Key: "old"}))
		}
		s.addBytes(queuetable.KindPublish, p.Encode())
	}
	s.addConsumer("work", ">", 0)
	s.publish("orders", "new")
	take := &queuetable.Take{Queue: "work", Workers: []queuetable.Worker{{MaxMessages: queuetable.MaxTake, MaxBytes: 1 << 20}}}
	s.add(queuetable.KindTake, take)
	s.add(queuetable.KindCome, &queuetable.FireTimers{Now: s.wall})
	s.add(queuetable.KindTake, take)
	s.add(queuetable.KindTake, take)
	results := replay.Check(t, register, s.cmds).Results

	slots := func(fromEnd int) []queuetable.Delivery {
		taken, err := record.Decode[queuetable.Taken](results[len(results)-fromEnd].Data)
		require.NoError(t, err)
		return taken.Slots
	}
	require.Empty(t, slots(4), "the consumer lacks old messages")
	got := append(slots(2), slots(1)...)
	require.Len(t, got, queuetable.MaxPublish+200+1)
	for i := 1; i < len(got); i++ {
		require.True(t, got[i-1].ID.Less(got[i].ID))
	}
}

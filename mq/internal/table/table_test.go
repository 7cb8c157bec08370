package table

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/lease/leasetable"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/replay"
)

func register(reg *state.Registry) {
	amqptable.RegisterLeases(reg, leasetable.Register(reg), mqtttable.OnLeaseEnded)
	Register(reg)
	migrationtable.Register(reg)
}

// script makes commands as a cluster's log has them, with clocks that go on.
type script struct {
	cmds []command.Command
	wall uint64
	step uint64
}

func (s *script) add(kind command.Kind, p record.Fields) { s.addBytes(kind, record.Encode(p)) }

func (s *script) addBytes(kind command.Kind, payload []byte) {
	s.cmds = append(s.cmds, command.Command{Kind: kind, Time: int64(s.wall) * 1e6, Actor: "test:me", Payload: payload})
}

func (s *script) pass(ms uint64) {
	s.wall += ms
	for ; ms > 0; ms -= min(ms, leasetable.MaxStep) {
		s.addBytes(leasetable.KindStep, leasetable.EncodeStep(s.step, min(ms, leasetable.MaxStep)))
		s.step++
	}
}

func (s *script) publish(topic, key string, headers ...stored.Header) {
	p := queuetable.Publish{Topic: topic, Messages: [][]byte{stored.EncodeMessage(&stored.Message{Key: key, Headers: headers, Data: []byte("data of " + key)})}}
	s.addBytes(queuetable.KindPublish, p.Encode())
}

// A long random log on many queues has the same results on machines that differ in ways that must not
// matter, including restarts that rebuild the index.
func TestReplayOfQueues(t *testing.T) {
	replay.Check(t, register, live(0))
}

func TestReplayOfQueuesWithMoreSeeds(t *testing.T) {
	for _, seed := range []uint64{1, 2} {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { replay.Check(t, register, live(seed)) })
	}
}

// live generates a random log. Receipts are guessed: the applier rejects most wrong guesses, and enough
// are correct because revisions are small and consecutive.
func live(seed uint64) []command.Command {
	r := rand.New(rand.NewPCG(seed, 1))
	s := &script{wall: 1_800_000_000_000}
	s.add(topology.KindSetTopic, &topology.SetTopic{Name: "orders", Spec: topology.TopicSpec{OrderBy: "key", DedupeWindow: 2000, KeepMessages: 30, KeepAge: 60_000}})
	s.add(topology.KindSetTopic, &topology.SetTopic{Name: "events", Spec: topology.TopicSpec{Alternate: "orders"}})
	s.add(topology.KindSetTopic, &topology.SetTopic{Name: "once", Spec: topology.TopicSpec{Level: topology.ExactlyOnce}})
	queues := []string{"a", "b", "c"}
	s.add(topology.KindSetQueue, &topology.SetQueue{Name: "a", Spec: topology.QueueSpec{MaxDeliveries: 3, BackOff: []uint64{500, 1000}}})
	s.add(topology.KindSetQueue, &topology.SetQueue{Name: "b", Spec: topology.QueueSpec{MaxMessages: 20, DropOldest: true, TTL: 20_000}})
	s.add(topology.KindSetQueue, &topology.SetQueue{Name: "c", Spec: topology.QueueSpec{MaxMessages: 60, DropDead: true}})
	for _, b := range []topology.Binding{{Topic: "orders", Queue: "a", Pattern: "eu.*"}, {Topic: "orders", Queue: "b"}, {Topic: "events", Queue: "a", Pattern: "eu.1"}, {Topic: "once", Queue: "c"}, {Topic: "once", Queue: "a"}} {
		s.add(topology.KindBind, &b)
	}
	s.add(topology.KindSetGroup, &topology.SetGroup{Queue: "b", Name: "second"})

	for i := range 600 {
		if i == 200 { // the rest meets rows of both cluster versions
			upgrade := state.SetClusterVersion(2)
			s.addBytes(upgrade.Kind, upgrade.Payload)
		}
		queue := queues[r.IntN(3)]
		group := topology.DefaultGroup
		if queue == "b" {
			group = "second"
		}
		switch r.IntN(14) {
		case 0, 1, 2, 3:
			s.addBytes(queuetable.KindPublish, randomPublish(r).Encode())
		case 4, 5, 6:
			s.add(queuetable.KindTake, randomTake(r, queue, group))
		case 7, 8, 9:
			s.add(queuetable.KindSettle, randomSettle(r, uint64(len(s.cmds))))
		case 10:
			s.pass(r.Uint64N(3000))
			s.add(queuetable.KindCome, &queuetable.FireTimers{Now: s.wall})
		case 11:
			s.addBytes(queuetable.KindPrepare, randomPublish(r).Encode())
			s.add(queuetable.KindFinish, &queuetable.Finish{Topic: "once", Commit: r.IntN(2) == 0, IDs: []stored.ID{{Revision: uint64(len(s.cmds)) - 20 + r.Uint64N(20)}}})
		case 12:
			s.add(queuetable.KindRedrive, &queuetable.Redrive{Queue: queue, Group: group, Limit: 2, Drop: r.IntN(3) == 0})
			s.add(queuetable.KindSweep, &queuetable.Sweep{Group: r.Uint64N(9)})
		case 13:
			if r.IntN(4) == 0 {
				s.add(queuetable.KindSeek, &queuetable.Seek{Queue: queue, Group: group, Topic: "orders"})
			}
			if r.IntN(8) == 0 {
				s.add(queuetable.KindPurge, &queuetable.Purge{Queue: queue, Group: group})
			}
		}
	}
	s.add(topology.KindDeleteQueue, &topology.Named{Name: "a"})
	s.add(queuetable.KindTrim, &topology.Named{})
	s.add(queuetable.KindTrim, &topology.Named{})
	return s.cmds
}

func randomPublish(r *rand.Rand) *queuetable.Publish {
	p := &queuetable.Publish{Topic: []string{"orders", "events", "once"}[r.IntN(3)]}
	if r.IntN(6) == 0 {
		p.After = r.Uint64N(5000)
	}
	for range 1 + r.IntN(4) {
		m := stored.Message{Key: fmt.Sprintf("eu.%d", r.IntN(3)), Data: make([]byte, r.IntN(300))}
		if r.IntN(4) == 0 {
			m.Priority = uint8(r.IntN(10))
		}
		if r.IntN(4) == 0 {
			m.UniqueID = fmt.Sprint(r.IntN(20))
		}
		p.Messages = append(p.Messages, stored.EncodeMessage(&m))
	}
	return p
}

func randomTake(r *rand.Rand, queue, group string) *queuetable.Take {
	t := &queuetable.Take{Queue: queue, Group: group}
	for range 1 + r.IntN(3) {
		t.Workers = append(t.Workers, queuetable.Worker{Name: "w", MaxMessages: r.Uint64N(6), MaxBytes: 1 << 10, HeldFor: r.Uint64N(2) * 900})
	}
	return t
}

func randomSettle(r *rand.Rand, about uint64) *queuetable.Settle {
	p := &queuetable.Settle{Action: queuetable.Action(r.IntN(5)), Delay: r.Uint64N(2) * 700}
	for token := about - min(about, 30); token <= about; token++ {
		for id := token - min(token, 12); id < token; id++ {
			for place := range uint32(2) {
				p.Receipts = append(p.Receipts, queuetable.Receipt{Group: 1 + r.Uint64N(8), ID: stored.ID{Revision: id, Place: place}, Token: token})
			}
		}
	}
	return p
}

// world applies commands one by one, for tests that check their results.
func TestMessageLifecycle(t *testing.T) {
	s := &script{wall: 1_800_000_000_000}
	s.add(topology.KindSetTopic, &topology.SetTopic{Name: "orders"})
	s.add(topology.KindSetQueue, &topology.SetQueue{Name: "mail", Spec: topology.QueueSpec{HeldFor: 1000}})
	s.add(topology.KindBind, &topology.Binding{Topic: "orders", Queue: "mail", Pattern: "order.*"})
	s.add(topology.KindBind, &topology.Binding{Topic: "orders", Queue: "mail", Pattern: "order.created"})
	s.publish("orders", "order.created") // revision 5
	s.publish("orders", "other")
	take := &queuetable.Take{Queue: "mail", Workers: []queuetable.Worker{{Name: "one", MaxMessages: 10, MaxBytes: 1 << 20}}}
	s.add(queuetable.KindTake, take)
	s.add(queuetable.KindTake, take)
	s.pass(5000)
	s.add(queuetable.KindTake, take)
	out := replay.Check(t, register, s.cmds)

	results := out.Results
	taken := func(i int) queuetable.Taken {
		require.NoError(t, results[i].Err)
		got, err := record.Decode[queuetable.Taken](results[i].Data)
		require.NoError(t, err)
		return got
	}
	published, err := record.Decode[queuetable.Published](results[5].Data)
	require.NoError(t, err)
	require.Len(t, published.Unrouted, 1)

	first, second, again := taken(6), taken(7), taken(len(results)-1)
	require.Len(t, first.Slots, 1, "one copy, though two bindings match")
	require.Empty(t, second.Slots)
	require.Equal(t, []queuetable.Delivery{{ID: first.Slots[0].ID, Attempt: 2, HeldFor: 1000}}, again.Slots, "it comes again when its time is over")
	require.Greater(t, again.Token, first.Token)
}

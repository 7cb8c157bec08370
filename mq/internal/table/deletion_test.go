package table

import (
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/replay"
)

func TestDeletedBindingsStopRoutingBeforeTheirCleanup(t *testing.T) {
	step := func(kind command.Kind, p record.Fields) state.Step {
		return state.Step{Kind: kind, Payload: record.Encode(p)}
	}
	recreateExchange := func(name string) []state.Step {
		return []state.Step{
			step(amqptable.KindDeleteExchange, &amqptable.DeleteExchange{Name: name}),
			step(amqptable.KindDeclareExchange, &amqptable.DeclareExchange{Name: name}),
			step(amqptable.KindChangeBinding, &amqptable.ChangeBinding{Topic: "y", Queue: "r", Key: "#"}),
		}
	}
	for name, c := range map[string]struct {
		binding  amqptable.ChangeBinding
		recreate []state.Step
	}{
		"source":      {amqptable.ChangeBinding{Topic: "x", Queue: "r"}, recreateExchange("x")},
		"destination": {amqptable.ChangeBinding{Topic: "x", ToTopic: "y"}, recreateExchange("y")},
		"queue": {amqptable.ChangeBinding{Topic: "x", Queue: "r"}, []state.Step{
			step(topology.KindDeleteQueue, &topology.Named{Name: "r"}), step(topology.KindSetQueue, &topology.SetQueue{Name: "r"}),
		}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newExchangeBroker(t)
			b.declare("x", topology.Exchange{})
			b.declare("y", topology.Exchange{})
			again := c.binding
			again.Key = "998"
			requireOnlyNew := func() {
				require.Equal(t, []string{"r"}, b.resolve("x", "998"))
				require.Empty(t, b.resolve("x", "999"))
				require.Len(t, b.topology().Bindings("x"), 1)
				require.LessOrEqual(t, len(slices.Collect(b.topology().BindingsOfQueue("r"))), 2)
			}

			b.bindKeys(2500, c.binding)
			b.steps(c.recreate...)
			unused, _ := b.topology().CheckExchangeDeletion("x", true /* ifUnused */)
			require.True(t, unused)
			b.change(again)
			for range 2 {
				require.True(t, b.topology().HasTombstones())
				requireOnlyNew()
				b.do(queuetable.KindTrim, &topology.Named{})
			}
			require.Zero(t, b.Rows(topology.Tombstones))
			requireOnlyNew()

			// The new binding may also be part of the deleting transaction.
			b.bindKeys(1500, c.binding)
			b.steps(append(c.recreate, step(amqptable.KindChangeBinding, &again))...)
			b.drain()
			requireOnlyNew()
		})
	}
}

func TestChainOfAutoDeletesEndsInSteps(t *testing.T) {
	const links = 2500
	b := newExchangeBroker(t)
	b.atOnce(links+1, amqptable.KindDeclareExchange, func(i int) record.Fields {
		return &amqptable.DeclareExchange{Name: strconv.Itoa(i), Exchange: topology.Exchange{AutoDelete: true}}
	})
	b.atOnce(links, amqptable.KindChangeBinding, func(i int) record.Fields {
		return &amqptable.ChangeBinding{Topic: strconv.Itoa(i + 1), ToTopic: strconv.Itoa(i)}
	})

	b.do(amqptable.KindDeleteExchange, &amqptable.DeleteExchange{Name: "0"})
	require.Len(t, b.topics(), 1+links-topology.MaxUnbound)
	b.change(amqptable.ChangeBinding{Topic: "2499", Queue: "r"})
	b.drain()
	require.Equal(t, []string{"2499", "2500", "t"}, b.topics(), "the chain ends at an exchange that is in use again")
}

func TestUnfinishedDeletionReplays(t *testing.T) {
	s := &script{wall: 1_800_000_000_000}
	s.addBytes(state.KindClusterVersion, state.SetClusterVersion(4).Payload)
	s.add(topology.KindSetTopic, &topology.SetTopic{Name: "t"})
	s.add(topology.KindSetQueue, &topology.SetQueue{Name: "q"})
	var binds []state.Step
	for i := range 1200 {
		binds = append(binds, state.Step{Kind: topology.KindBind, Payload: record.Encode(&topology.Binding{Topic: "t", Queue: "q", Pattern: strconv.Itoa(i)})})
	}
	for chunk := range slices.Chunk(binds, state.MaxSteps) {
		payload := state.Steps(chunk)
		s.addBytes(state.KindSteps, payload)
	}
	s.add(topology.KindDeleteTopic, &topology.Named{Name: "t"})
	s.add(topology.KindSetTopic, &topology.SetTopic{Name: "t"})
	s.add(topology.KindBind, &topology.Binding{Topic: "t", Queue: "q", Pattern: "998"})
	for range 30 {
		s.publish("t", "999")
	}
	s.add(queuetable.KindTrim, &topology.Named{})
	s.publish("t", "998")
	s.add(queuetable.KindTake, &queuetable.Take{Queue: "q", Workers: []queuetable.Worker{{MaxMessages: 9, MaxBytes: large}}})

	results := replay.Check(t, register, s.cmds).Results
	taken, err := record.Decode[queuetable.Taken](results[len(results)-1].Data)
	require.NoError(t, err)
	require.Len(t, taken.Slots, 1)
}

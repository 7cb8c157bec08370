package mqtt

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/state"
)

func TestOneClientsBacklogWithholdsOnlyItsOwnPublishes(t *testing.T) {
	publish := func(connection uint64, mode mqtttable.Mode) mqtttable.Op {
		return mqtttable.Op{Connection: connection, Publish: &mqtttable.Publish{Mode: mode}}
	}
	ops := []mqtttable.Op{
		publish(1, mqtttable.Final),
		publish(1, mqtttable.Final), // would overtake the first, which is repeated
		{Connection: 1, Ack: &mqtttable.Ack{}},
		publish(2, mqtttable.Strict),
		publish(2, mqtttable.Strict), // follows one that is refused for good
		publish(3, mqtttable.Final),
	}
	classes := []state.SpaceClass{
		state.ClassBacklog, state.ClassMessages, state.ClassEssential, state.ClassBacklog, state.ClassMessages, state.ClassMessages,
	}

	require.Equal(t, []bool{true, true, false, true, false, false}, withhold(ops, classes, state.ClassBacklog))
	require.Equal(t, []bool{true, true, false, true, true, true}, withhold(ops, classes, state.ClassMessages))
}

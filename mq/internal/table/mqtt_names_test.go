package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
)

func mqttNameSamples() []formats.Command {
	return []formats.Command{
		{Kind: topology.KindSetTopic, Payload: record.Encode(&topology.SetTopic{Name: "spBv1.0"})},
		{Kind: amqptable.KindDeclareExchange, Payload: record.Encode(&amqptable.DeclareExchange{Name: "spAv1.0"})},
	}
}

func TestOnlyNewTopicsOwnAnMQTTLevel(t *testing.T) {
	s := newMQTTState(t, mqtttable.Limits{})
	setTopic := func(name, description string) {
		set := topology.SetTopic{Name: name, Spec: topology.TopicSpec{Description: description}, Change: true}
		require.NoError(t, s.apply(topology.KindSetTopic, record.Encode(&set)).Err)
	}

	setTopic("old.0", "")
	s.apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.MQTTNames).Payload)
	for _, name := range []string{"old.0", "new.0", "a b", "a%20b", "$SYS"} {
		setTopic(name, "")
		setTopic(name, "changed")
	}
	require.NoError(t, s.apply(amqptable.KindDeclareExchange, record.Encode(&amqptable.DeclareExchange{Name: "exchange.0"})).Err)

	// The applier puts off a publish for which the node has named another topic.
	d := s.connect("edge", 1)
	for level, owner := range map[string]string{
		"old.0": "", "$SYS": "", "new.0": "new.0", "a b": "a b", "a%20b": "a%20b", "exchange.0": "exchange.0",
	} {
		op := publishOp(level+"/x", "")
		op.Publish.Topic = owner
		require.Equal(t, mqtttable.OK, s.do(d, op).Outcome, level)
	}

	view := s.machine.View()
	defer view.Release()
	require.ErrorContains(t, topology.Read(view).CheckSubjects("stream", []string{"new//0.*"}), `topic "new.0"`)
}

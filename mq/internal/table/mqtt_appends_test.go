package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
)

// appendedOp publishes to the event log "scans". number is 0 if the node has not appended the message.
func appendedOp(qos uint8, number uint64) mqtttable.Op {
	return mqtttable.Op{Publish: &mqtttable.Publish{Publication: publication("scans/gate", "x", qos), Topic: "scans", Append: number}}
}

func TestMQTTPublishNeedsItsAppend(t *testing.T) {
	s := newMQTTState(t, mqtttable.Limits{})
	s.upgrade()
	s.apply(topology.KindSetTopic, record.Encode(&topology.SetTopic{Name: "scans", Spec: topology.TopicSpec{Log: true}}))
	d := s.connect("gate", 1)
	require.Equal(t, mqtttable.OK, s.do(d, appendedOp(1, 0)).Outcome, "an older node appends nothing")

	s.apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.LoggedMQTT).Payload)
	require.Equal(t, mqtttable.Later, s.do(d, appendedOp(1, 0)).Outcome)
	for _, op := range []mqtttable.Op{appendedOp(0, 0), appendedOp(1, 4), appendedOp(2, 9)} {
		require.Equal(t, mqtttable.OK, s.do(d, op).Outcome)
	}

	view := s.machine.View()
	defer view.Release()
	backlog, err := mqtttable.ReadBacklog(view, d.backlog)
	require.NoError(t, err)
	require.Equal(t, mqtttable.Appends{QoS1: 4, QoS2: 9}, backlog.Appends)
}

// mqttAppendSamples use the connection that mqttOrderSamples have left open.
func mqttAppendSamples() []formats.Command {
	const lease, backlog = 1<<62 | 123<<10, 9
	ops := []mqtttable.Op{appendedOp(1, 4), appendedOp(2, 9)}
	for i := range ops {
		ops[i].Connection = backlog
		ops[i].Backlog = backlog
	}

	return []formats.Command{
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.LoggedMQTT).Payload},
		{Kind: topology.KindSetTopic, Payload: record.Encode(&topology.SetTopic{Name: "scans", Spec: topology.TopicSpec{Log: true}})},
		{Kind: mqtttable.KindBatch, Payload: record.Encode(&mqtttable.Batch{Lease: lease, Ops: ops, Mark: mqtttable.Mark{Source: 3}})},
	}
}

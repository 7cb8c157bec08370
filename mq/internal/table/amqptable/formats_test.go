package amqptable_test

import (
	"testing"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
)

// TestFormats pins the commands and rows of policies. Package table has the others. Samples are only ever appended.
func TestFormats(t *testing.T) {
	id := topology.PolicyID{Host: "/", Name: "cap", Operator: true}
	spec := topology.PolicySpec{Pattern: "^q", ApplyTo: "all", Priority: -1, Definition: `{"max-length":3}`}
	config := amqptable.QueueConfig{
		Definition: topology.AMQPQueue{MaxLength: new(uint64(3)), Settings: content.Table{}.Append("x-delivery-limit", content.Int(4))},
		Policy:     content.Table{}.Append("x-max-length", content.Int(3)), MaxDeliveries: 5,
		Applied: topology.AppliedPolicies{Name: "p", Operator: "cap", Definition: spec.Definition},
	}
	formats.Check(t, table.Register, []formats.Command{
		{Kind: topology.KindSetQueue, Payload: record.Encode(&topology.SetQueue{Name: "q"})},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.AMQPManagement).Payload},
		{Kind: amqptable.KindSetPolicy, Payload: record.Encode(&amqptable.SetPolicy{PolicyID: id, Spec: spec, IfRevision: new(uint64)})},
		{Kind: amqptable.KindConfigureQueue, Payload: record.Encode(&amqptable.ConfigureQueue{Name: "q", Revision: 1, PolicyRevision: 2, Config: config})},
		{Kind: amqptable.KindDeclareExchange, Payload: record.Encode(&amqptable.DeclareExchange{Name: "x"}), Refused: true}, // its policy is outdated
		{Kind: amqptable.KindDeclareExchange, Payload: record.Encode(&amqptable.DeclareExchange{
			Name: "x", PolicyRevision: 2, Policy: topology.ExchangePolicy{Name: "p", Alternate: "rest"},
		})},
		{Kind: amqptable.KindApplyPolicies, Payload: record.Encode(&amqptable.ApplyPolicies{ // it stops at the queue, which has changed
			Host: "/", From: topology.PolicyScan{Revision: 2, Started: 2}, To: topology.PolicyScan{Revision: 2, InQueues: true},
			Exchanges: map[string]topology.ExchangePolicy{"x": {}}, Queues: []amqptable.ConfigureQueue{{Name: "q", Revision: 1}},
		})},
		{Kind: amqptable.KindDeletePolicy, Payload: record.Encode(&amqptable.SetPolicy{PolicyID: id})},
		{Kind: amqptable.KindSetPolicy, Payload: record.Encode(&amqptable.SetPolicy{PolicyID: id, Spec: spec, Cost: 4000})},
	})
}

package table

import (
	"testing"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/state"
)

func TestEventLogCannotBecomeAnAlternate(t *testing.T) {
	b := exchangeBroker{newBroker(t, topology.TopicSpec{}, topology.QueueSpec{}, 0)}
	spec := topology.TopicSpec{Alternate: "scans"}
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "scans", Spec: topology.TopicSpec{Log: true}})
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "old", Spec: spec})

	b.Upgrade()
	b.rejects(topology.KindSetTopic, &topology.SetTopic{Name: "new", Spec: spec}, `"scans" is an event log`)
	b.rejects(topology.KindSetTopic, &topology.SetTopic{Name: "t", Change: true, Spec: spec}, `"scans" is an event log`)

	// A topic that has such an alternate from an earlier release can still be changed.
	spec.Description = "changed"
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "old", Change: true, Spec: spec})
}

func TestEventLogCannotBecomeAnAlternateExchange(t *testing.T) {
	b := exchangeBroker{newBroker(t, topology.TopicSpec{}, topology.QueueSpec{}, 0)}
	exchange := topology.Exchange{Alternate: "scans"}
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "scans", Spec: topology.TopicSpec{Log: true}})
	b.Apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.NoLogAlternates-1).Payload)
	b.declare("old", exchange)

	b.Upgrade()
	b.rejects(amqptable.KindDeclareExchange, &amqptable.DeclareExchange{Name: "new", Exchange: exchange}, `"scans" is an event log`)
	b.declare("old", exchange)
}

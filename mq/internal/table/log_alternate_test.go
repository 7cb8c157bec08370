package table

import (
	"testing"

	"nekoq/mq/internal/table/topology"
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

package mqtttable

import (
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/topology"
)

// TopicOf returns NekoQ's topic that owns a subject, or "".
func TopicOf(t *topology.Topology, subject string) string {
	if mqtttopic.IsReserved(subject) {
		return ""
	}
	topic, _ := t.TopicOf(subject, "")
	return topic
}

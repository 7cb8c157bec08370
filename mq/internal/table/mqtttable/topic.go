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
	topic, _ := t.OwnerOf(subject, "")
	return topic
}

// topicOf returns NekoQ's topic that owns an MQTT topic, or "".
func (u *update) topicOf(name string) string {
	return TopicOf(topology.Of(u.tx), mqtttopic.Subject(name))
}

package mqtttable

import (
	"nekoq/internal/clusterversion"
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
	subject := mqtttopic.Subject(name)
	if !u.tx.AtLeastVersion(clusterversion.MQTTNames) {
		subject = mqtttopic.LegacySubject(subject)
	}
	return TopicOf(topology.Of(u.tx), subject)
}

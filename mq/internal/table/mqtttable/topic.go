package mqtttable

import (
	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/state"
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
	if legacy := mqtttopic.LegacySubject(subject); legacy != subject && HasLegacySubjects(u.tx, u.tx.ClusterVersion()) {
		subject = legacy
	}
	return TopicOf(topology.Of(u.tx), subject)
}

// legacySubjectsKey is a row of Meta without a value.
var legacySubjectsKey = []byte("legacy subjects")

// HasLegacySubjects reports whether a cluster has served MQTT below clusterversion.MQTTNames. It then keeps the
// results of mqtttopic.LegacySubject, because its bindings, streams and NATS clients may spell them out.
func HasLegacySubjects(r state.Reader, version uint32) bool {
	if version < clusterversion.MQTTNames {
		return true
	}

	_, hadClients := r.Get(Meta, legacySubjectsKey)
	progress, _ := ReadProgress(r) // no client can connect while that row is damaged
	hadStreams := progress.Position != Position{}
	return hadClients || hadStreams
}

func keepLegacySubjects(tx *state.Tx) {
	if _, hadClients := tx.Get(Meta, totalsKey); hadClients {
		tx.Put(Meta, legacySubjectsKey, nil)
	}
}

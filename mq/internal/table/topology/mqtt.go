package topology

import (
	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/services/state"
)

// The first level of an MQTT topic can name a topic whose name is not plain, such as spBv1.0. That is decided once,
// when the topic is created: an older topic would suddenly fill its queues, and lock out clients that have no
// permission on it.

// ClaimLevel sets OwnsLevel for a new topic, if its name can be a first level that nothing else uses.
func (t *Topic) ClaimLevel(tx *state.Tx, name string) {
	topo := Of(tx)
	if !tx.AtLeastVersion(clusterversion.MQTTNames) || IsPlainName(name) || topo.IsBuiltin(name) {
		return
	}
	if !mqtttopic.IsLevel(name) || mqtttopic.IsReserved(mqtttopic.Subject(name)) {
		return
	}
	if name == "$KV" || name == "$O" { // the topic's permissions would open all buckets or object stores
		return
	}
	t.OwnsLevel = topo.CheckSubjects(name, subjectsOfLevel(name)) == nil
}

func subjectsOfLevel(level string) []string {
	token := mqtttopic.Subject(level)
	return []string{token, token + ".>"}
}

// OwnerOf is like TopicOf, but also finds the topics that only MQTT clients can name.
func (t *Topology) OwnerOf(subject, except string) (name string, ok bool) {
	root := FirstToken(subject)
	if IsPlainName(root) {
		return t.TopicOf(subject, except)
	}

	name = mqtttopic.NameOf(root)
	topic := t.SharedTopic(name)
	isCandidate := topic != nil && topic.OwnsLevel && name != except
	if isCandidate && mqtttopic.Subject(name) == root {
		return name, true
	}
	return t.TopicOf(subject, except)
}

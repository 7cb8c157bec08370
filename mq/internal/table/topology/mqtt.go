package topology

import (
	"strings"
	"unicode"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/services/state"
)

// The first level of an MQTT topic can name a topic whose name is not plain, such as spBv1.0, and so can the NATS
// subject of that level. That is decided once, when the topic is created: an older topic would suddenly fill its
// queues, and lock out clients that have no permission on it.

// ClaimLevel sets OwnsLevel for a new topic, if its name can be a first level that nothing else uses.
func (t *Topic) ClaimLevel(tx *state.Tx, name string) {
	topo := Of(tx)
	if !tx.AtLeastVersion(clusterversion.MQTTNames) || IsPlainName(name) || topo.IsBuiltin(name) {
		return
	}
	t.OwnsLevel = canOwnLevel(name) && topo.CheckSubjects(name, subjectsOfLevel(name)) == nil
}

// canOwnLevel reports whether the subjects of a name stand for nothing else, so that the permissions on its topic
// open nothing else.
func canOwnLevel(name string) bool {
	switch name {
	case "$KV", "$O", "$SRV", "$LDS", "$MQ": // buckets, object stores, NATS services, loop detection, group requests
		return false
	}

	// A control character shares its subject with the text of its escape. nats-server splits the subject of
	// a permission at any white space, of which only the ASCII space has a reversible escape.
	isAmbiguous := func(r rune) bool { return unicode.IsControl(r) || (unicode.IsSpace(r) && r != ' ') }
	if strings.ContainsFunc(name, isAmbiguous) {
		return false
	}
	return mqtttopic.IsLevel(name) && !mqtttopic.IsReserved(mqtttopic.Subject(name))
}

// HasSubjects reports whether NATS and MQTT clients can publish and subscribe to the topic of that name.
func (t *Topic) HasSubjects(name string) bool { return t.OwnsLevel || IsPlainName(name) }

// RootOf returns the token that stands for a topic at the start of a subject.
func RootOf(name string) string {
	if IsPlainName(name) {
		return name // which saves an allocation
	}
	return mqtttopic.Subject(name)
}

func subjectsOfLevel(level string) []string {
	token := RootOf(level)
	return []string{token, token + ".>"}
}

// OwnerOf is like TopicOf, but also finds the topics that own a level.
func (t *Topology) OwnerOf(subject, except string) (name string, ok bool) {
	root := FirstToken(subject)
	if IsPlainName(root) {
		return t.TopicOf(subject, except)
	}

	name = root
	if strings.ContainsAny(root, "/%") { // decoding allocates, and every acknowledgement comes here
		name = mqtttopic.NameOf(root)
	}

	topic := t.SharedTopic(name)
	isCandidate := topic != nil && topic.OwnsLevel && name != except
	if isCandidate && RootOf(name) == root {
		return name, true
	}
	return t.TopicOf(subject, except)
}

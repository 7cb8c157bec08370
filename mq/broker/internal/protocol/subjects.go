// Package protocol names the subjects that the broker's parts agree on, and converts messages and their
// headers between NATS and package mq. It has no state.
package protocol

import (
	"strings"

	"nekoq/mq/broker/internal/jsapi"
)

// The prefixes of the API and of acknowledgements in the JetStream domain of topics and queues.
const (
	APIPrefix = "$JS." + jsapi.Domain + ".API."
	AckPrefix = "$JS.ACK." + jsapi.Domain + "."
)

// NextPrefix is the subject prefix of pull requests.
const NextPrefix = APIPrefix + "CONSUMER.MSG.NEXT."

// RejectedCall is the call of our JetStream API that responds with its payload, an error. The
// filter sends it in place of a request that it rejects.
const RejectedCall = "REJECTED"

// BridgeGroup is the queue group of all bridges.
const BridgeGroup = "nekoq"

// WideGroups is the prefix of the queue groups into which the filter puts wide subscriptions. A deny rule
// can name a group, and so hide all inboxes from wide subscriptions while the client's inbox
// subscriptions keep working.
const WideGroups = "$WIDE."

// The prefixes of inboxes.
const (
	DefaultInboxes  = "_INBOX."
	UserInboxes     = "_INBOX_."
	InternalInboxes = UserInboxes + "%" // no user can have this prefix; it may receive messages of any topic; see also mqttlink.InboxPrefix
)

// InboxEscaper turns a name into one literal token.
var InboxEscaper = strings.NewReplacer("%", "%25", ".", "%2E", "*", "%2A", ">", "%3E", " ", "%20")

// InboxOf returns the inbox prefix that is reserved for one user.
func InboxOf(user string) string { return UserInboxes + InboxEscaper.Replace(user) }

// IsInbox reports whether a subject has one of the prefixes of inboxes.
func IsInbox(subject string) bool {
	return strings.HasPrefix(subject, DefaultInboxes) || strings.HasPrefix(subject, UserInboxes)
}

// MatchesInboxes reports whether a pattern matches any inbox.
func MatchesInboxes(pattern string) bool {
	return IsInbox(pattern) || pattern == ">" || strings.HasPrefix(pattern, "*.")
}

// InboxKey returns the subject of a subscription without a final wildcard *.
func InboxKey(subject string) string {
	if strings.HasSuffix(subject, ".*") {
		return strings.TrimSuffix(subject, "*")
	}
	return subject
}

// CutTopic splits a subject into topic and key.
func CutTopic(subject string) (topic, key string) {
	topic, key, _ = strings.Cut(subject, ".")
	return topic, key
}

// SubjectsOf returns root and the wildcard that matches all subjects below it.
func SubjectsOf(root string) []string { return []string{root, root + ".>"} }

package broker

import (
	"strings"

	"nekoq/mq/broker/internal/jsapi"
)

// The prefixes of the API and of acknowledgements in the JetStream domain of topics and queues.
const (
	apiPrefix = "$JS." + jsapi.Domain + ".API."
	ackPrefix = "$JS.ACK." + jsapi.Domain + "."
)

// nextPrefix is the subject prefix of pull requests.
const nextPrefix = apiPrefix + "CONSUMER.MSG.NEXT."

// rejectedCall is the call of our JetStream API that responds with its payload, an error. The
// filter sends it in place of a request that it rejects.
const rejectedCall = "REJECTED"

// bridgeGroup is the queue group of all bridges.
const bridgeGroup = "nekoq"

// wideGroups is the prefix of the queue groups into which the filter puts wide subscriptions. A deny rule
// can name a group, and so hide all inboxes from wide subscriptions while the client's inbox
// subscriptions keep working.
const wideGroups = "$WIDE."

const (
	defaultInboxes  = "_INBOX."
	userInboxes     = "_INBOX_."
	internalInboxes = userInboxes + "%" // no user can have this prefix; it may receive messages of any topic
)

var inboxEscaper = strings.NewReplacer("%", "%25", ".", "%2E", "*", "%2A", ">", "%3E", " ", "%20")

// inboxOf returns the inbox prefix that is reserved for one user.
func inboxOf(user string) string { return userInboxes + inboxEscaper.Replace(user) }

func isInbox(subject string) bool {
	return strings.HasPrefix(subject, defaultInboxes) || strings.HasPrefix(subject, userInboxes)
}

// matchesInboxes reports whether a pattern matches any inbox.
func matchesInboxes(pattern string) bool {
	return isInbox(pattern) || pattern == ">" || strings.HasPrefix(pattern, "*.")
}

// inboxKey returns the subject of a subscription without a final wildcard *.
func inboxKey(subject string) string {
	if strings.HasSuffix(subject, ".*") {
		return strings.TrimSuffix(subject, "*")
	}
	return subject
}

// cutTopic splits a subject into topic and key.
func cutTopic(subject string) (topic, key string) {
	topic, key, _ = strings.Cut(subject, ".")
	return topic, key
}

// subjectsOf returns root and the wildcard that matches all subjects below it.
func subjectsOf(root string) []string { return []string{root, root + ".>"} }

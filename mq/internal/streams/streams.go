// Package streams gives the NATS listener's JetStream API access to the messaging service's state and
// defaults. It also maps message IDs to sequence numbers, and routing keys to subjects.
package streams

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Store is the replicated state of topics and queues.
type Store struct {
	replica.Replica

	// TopicSpec and QueueSpec validate a definition as the service's operations do, and fill in the defaults.
	TopicSpec func(*api.SetTopicRequest) (topology.TopicSpec, error)
	QueueSpec func(*api.SetQueueRequest) (topology.QueueSpec, error)

	ParseReceipt func(string) (queuetable.Receipt, error)
}

// DirectReceiptPrefix starts the receipts of messages that are not stored. Settling such a receipt
// succeeds and has no effect.
const DirectReceiptPrefix = "direct-"

// Acknowledge applies the settlements of JetStream clients in order. The receipt of any delivery settles a message.
func (s *Store) Acknowledge(ctx context.Context, settles []queuetable.Settle) error {
	_, err := replica.Submit(ctx, s, queuetable.KindAcknowledge, record.Encode(&queuetable.Acknowledge{Settles: settles}))
	return err
}

// IsCaughtUp is queuetable.Outlook.IsCaughtUp by this node's state.
func (s *Store) IsCaughtUp(ctx context.Context, group uint64) bool {
	caughtUp, _ := replica.Read(ctx, s, replica.Stale, func(view *state.View) bool {
		outlook := queuetable.ReadOutlook(view, group, 0 /* wall */)
		return outlook.IsCaughtUp()
	})
	return caughtUp
}

// Topology returns this node's current topology, which may be stale.
func (s *Store) Topology() *topology.Topology {
	topo, _ := s.Current(topology.Index).(*topology.Topology)
	return topo
}

// CatchUp waits until this node has applied all writes that were committed before the call.
func (s *Store) CatchUp(ctx context.Context) error {
	return replica.WithView(ctx, s, replica.Linearizable, func(*state.View) error { return nil })
}

// indexBits is the number of low bits of a sequence number that hold a message's index in its publish.
// The other bits hold the revision. Sequence numbers stay below 2^53, the limit of JavaScript's exact
// integers, for 8 * 10^12 revisions.
const indexBits = 10

// Sequence returns the JetStream sequence number of a message.
func Sequence(id stored.ID) uint64 { return id.Revision<<indexBits + uint64(id.Place) }

// ID is the inverse of Sequence.
func ID(sequence uint64) stored.ID {
	return stored.ID{Revision: sequence >> indexBits, Place: uint32(sequence % (1 << indexBits))}
}

// ParseSequence returns the sequence of an ID such as 1234-0, and 0 for any other text.
func ParseSequence(id string) uint64 {
	before, after, _ := strings.Cut(id, "-")
	revision, err := strconv.ParseUint(before, 10, 64)
	place, err2 := strconv.ParseUint(after, 10, 32)
	if errors.Join(err, err2) != nil {
		return 0
	}
	return Sequence(stored.ID{Revision: revision, Place: uint32(place)})
}

// Headers converts the headers of a stored message.
func Headers(from []stored.Header) api.Headers {
	headers := make(api.Headers, len(from))
	for i, h := range from {
		headers[i] = api.Header(h)
	}
	return headers
}

// Address sets the key of a message that was published to subject. If the subject's first token is root, the
// result of topology.RootOf, the key is the rest. Otherwise the key is the whole subject, which
// stored.SubjectHeader marks.
func Address(m *api.NewMessage, root, subject string) {
	first, key, _ := strings.Cut(subject, ".")
	m.Key = key
	if first != root {
		m.Key, m.Headers = subject, append(slices.Clip(m.Headers), api.Header{Name: stored.SubjectHeader, Value: subject})
	}
}

// Resolve returns m as stream s should store it. If the stream captures m's key only as a whole subject,
// the result is a copy marked with stored.SubjectHeader. s may be nil.
func Resolve(s *topology.Stream, m *api.NewMessage) *api.NewMessage {
	if s == nil || m.Key == "" || topology.FirstToken(m.Key) == s.Name || m.Headers.Get(stored.SubjectHeader) == m.Key {
		return m
	}
	if s.Captures(s.Name+"."+m.Key) || !s.Captures(m.Key) {
		return m
	}

	resolved := *m
	Address(&resolved, s.Name, m.Key)
	return &resolved
}

// Subject returns the subject under which a message is delivered. It percent-encodes what a subject cannot
// contain, because AMQP allows any bytes in keys and any text in names.
func Subject(m *api.Message) string {
	message := stored.Message{Key: escapeKey(m.Key)}
	if whole := (api.Header{Name: stored.SubjectHeader, Value: m.Key}); slices.Contains(m.Headers, whole) {
		message.Headers = []stored.Header{stored.Header(whole)}
	}
	return message.Subject(Token(cmp.Or(m.Topic, "amq.default")))
}

// Token percent-encodes a non-empty text as one token of a subject. It does not change a plain name.
func Token(text string) string { return tokenEscapes.Replace(url.QueryEscape(text)) }

var tokenEscapes = strings.NewReplacer(".", "%2E", "+", "%20")

// IsSubjectKey reports whether a routing key is empty or can be the end of a subject.
func IsSubjectKey(key string) bool {
	if key == "" {
		return true
	}
	for word := range strings.SplitSeq(key, ".") {
		if word == "" || word == "*" || word == ">" {
			return false
		}
	}
	return !strings.ContainsAny(key, " \t\r\n")
}

func escapeKey(key string) string {
	if IsSubjectKey(key) && utf8.ValidString(key) && !strings.ContainsFunc(key, unicode.IsControl) {
		return key
	}
	return Token(key)
}

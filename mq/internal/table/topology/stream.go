package topology

import (
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/internal/ascii"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// Retention says when a message leaves a stream before a limit removes it.
type Retention uint8

const (
	RetainLimits    Retention = iota // never
	RetainInterest                   // when no consumer has it any more
	RetainWorkQueue                  // when one consumer acknowledges it
)

// Stream holds the settings of a topic that a JetStream client has defined. A stream retains messages
// independently of its queues, as Retention says. Its limits are the topic's KeepAge, KeepBytes and
// KeepMessages. A message that a limit removes is also removed from every queue that is bound to the
// topic.
type Stream struct {
	Name           string
	Subjects       []string
	Retention      Retention
	DiscardNew     bool   // at a limit, reject publishes instead of removing the oldest messages
	MaxMessageSize uint64 // bytes of headers and data in the NATS wire format; 0 for no limit
	MaxConsumers   uint64
	Config         string // the whole configuration as JSON, which appliers do not read
	Since          uint64 // store revision at which the topic became a stream
	Created        time.Time
}

// Fields defines the stored encoding.
func (s *Stream) Fields(c *record.Codec) {
	c.String(&s.Name)
	record.List(c, &s.Subjects, (*record.Codec).String)
	record.Uint(c, &s.Retention)
	c.Bool(&s.DiscardNew)
	c.Uint(&s.MaxMessageSize)
	c.Uint(&s.MaxConsumers)
	c.String(&s.Config)
	c.Uint(&s.Since)
	c.Time(&s.Created)
}

// LimitError returns the error for an exceeded stream limit. It starts with text, which is JetStream's
// wording, because clients match on it.
func (s *Stream) LimitError(code errs.Code, text, field string, limit uint64) error {
	return errs.New(code, "%s: the stream %q has %s = %d", text, s.Name, field, limit).
		With(errs.Detail{Field: field, Value: s.Name, Limit: strconv.FormatUint(limit, 10)})
}

// Retains reports whether the stream keeps a new message. consumed says whether any of its consumers
// receives the message.
func (s *Stream) Retains(consumed bool) bool { return s.Retention != RetainInterest || consumed }

// Keeps reports whether the topic retains messages independently of its queues.
func (t *Topic) Keeps() bool { return t.Stream != nil || t.TopicSpec.Keeps() }

// IsPlainName reports whether NATS can use the name of a topic or queue as it is. Otherwise topic a.b
// would receive the key b of topic a. It accepts the same names as api.CheckName.
func IsPlainName(name string) bool {
	return name != "" && len(name) <= 128 && ascii.IsAlnumOr(name, "_-")
}

// Subjects returns the subjects on which the topic of that name receives messages.
func (t *Topic) Subjects(name string) []string {
	if t.Stream != nil {
		return t.Stream.Subjects
	}
	if t.OwnsLevel {
		return subjectsOfLevel(name)
	}
	if !IsPlainName(name) {
		return nil
	}
	return []string{name, name + ".>"}
}

// Captures reports whether one of the stream's subjects overlaps with a subject or a pattern.
func (s *Stream) Captures(subject string) bool { return OverlapsAny(s.Subjects, subject) }

func OverlapsAny(patterns []string, subject string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return Overlap(pattern, subject) })
}

// Overlap reports whether some subject matches both patterns.
func Overlap(a, b string) bool {
	for {
		x, restOfA, moreA := strings.Cut(a, ".")
		y, restOfB, moreB := strings.Cut(b, ".")
		switch {
		case x == ">" || y == ">":
			return true
		case x != y && x != "*" && y != "*", moreA != moreB:
			return false
		case !moreA:
			return true
		}
		a = restOfA
		b = restOfB
	}
}

// FirstToken returns a subject up to its first dot. The first token of a stream's subject is never a wildcard.
func FirstToken(subject string) string {
	token, _, _ := strings.Cut(subject, ".")
	return token
}

// TopicOf returns a topic other than except that receives subject. If subject is a pattern, any overlap is enough.
func (t *Topology) TopicOf(subject, except string) (name string, ok bool) {
	root := FirstToken(subject)
	topic, exists := treesOf(t).topics.Get(root)
	isCandidate := exists && topic.exists && IsPlainName(root) && root != except
	if isCandidate && (topic.Stream == nil || topic.Stream.Captures(subject)) {
		return root, true
	}

	for stream := range t.candidateStreams(subject) {
		if stream.Name != except && stream.Captures(subject) {
			return stream.Name, true
		}
	}
	return "", false
}

// StreamsCapturing returns the names of the streams that overlap with a pattern, whose first token must be
// literal. A name can occur more than once.
func (t *Topology) StreamsCapturing(pattern string) (names []string) {
	for stream := range t.candidateStreams(pattern) {
		if stream.Captures(pattern) {
			names = append(names, stream.Name)
		}
	}
	return names
}

// candidateStreams returns the streams that may overlap with a subject or pattern, because one of their
// subjects has the same tokens up to the first wildcard of either. The first token must be literal.
func (t *Topology) candidateStreams(subject string) iter.Seq[*Stream] {
	return func(yield func(*Stream) bool) {
		prefix := ""
		rest := subject
		for more, deeper := true, true; more && deeper; {
			var token string
			token, rest, more = strings.Cut(rest, ".")
			if token == "*" || token == ">" {
				if prefix != "" {
					withPrefix(treesOf(t).streamsByPrefix, prefix)(yield)
				}
				return
			}

			// The keys that end with this token sort before those that have further tokens.
			prefix += token + "."
			deeper = false
			treesOf(t).streamsByPrefix.Ascend(prefix, func(key string, stream *Stream) bool {
				tail, found := strings.CutPrefix(key, prefix)
				deeper = found && tail[0] != 0
				return found && !deeper && yield(stream)
			})
		}
	}
}

// literalPrefix returns the tokens of a subject before its first wildcard, each followed by a dot.
func literalPrefix(subject string) (prefix string) {
	for token := range strings.SplitSeq(subject, ".") {
		if token == "*" || token == ">" {
			break
		}
		prefix += token + "."
	}
	return prefix
}

// CheckSubjects rejects subjects that another topic receives.
func (t *Topology) CheckSubjects(topic string, subjects []string) error {
	for _, subject := range subjects {
		if other, taken := t.OwnerOf(subject, topic); taken {
			return errs.New(errs.Conflict,
				"subjects: %q overlaps with the subjects of topic %q; choose another name or other subjects", subject, other).
				With(errs.Detail{Field: "subjects", Value: subject})
		}
	}
	return nil
}

// reindexStream replaces the subjects of prev with those of next in streamsByPrefix. Either may be nil.
func (x *topologyIndex) reindexStream(prev, next *Stream) {
	if prev != nil {
		for _, subject := range prev.Subjects {
			x.streamsByPrefix.Delete(literalPrefix(subject) + "\x00" + prev.Name)
		}
	}
	if next != nil {
		for _, subject := range next.Subjects {
			x.streamsByPrefix.Set(literalPrefix(subject)+"\x00"+next.Name, next)
		}
	}
}

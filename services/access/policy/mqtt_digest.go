package policy

import (
	"slices"
	"strings"
)

// MQTTDigest finds the few rules that can decide about an MQTT topic. It takes a few times the memory of their text,
// whereas parsed rules take up to 30 times as much. Appliers use it, so a change of its results needs a new cluster version.
type MQTTDigest struct {
	Bytes   int // of the text of the rules that it has kept
	entries []digestEntry
}

type digestEntry struct {
	text     string
	names    Span // the topics that the rule is about; for a filter, From is its text
	isFilter bool
	deny     bool

	allowsReading, hasPlaceholder bool // see GrantsFor
}

// NewMQTTDigest returns the digest of rules that were parsed from text.
func NewMQTTDigest(rules []Rule) *MQTTDigest {
	d := &MQTTDigest{}
	for i := range rules {
		r := &rules[i]
		switch {
		case len(r.filter) > 0:
			d.add(r, digestEntry{names: Span{From: r.Names.From}, isFilter: true, deny: r.Deny})
		case r.Kind == "topic":
			d.add(r, digestEntry{names: r.Names})
		case r.Kind == MQTT, r.Kind == "*", r.Kind == "system" && r.Names.overlaps(otherSubjects):
			d.add(r, digestEntry{})
		}
	}
	return d
}

func (d *MQTTDigest) add(r *Rule, e digestEntry) {
	e.text = r.Text
	e.allowsReading = r.allowsReadingMQTT()
	e.hasPlaceholder = slices.ContainsFunc(r.filter, level.hasPlaceholder)

	d.entries = append(d.entries, e)
	d.Bytes += len(e.text)
}

// AppendRelevant appends the rules that can affect the answer to q, whose Filter has no wildcard.
func (d *MQTTDigest) AppendRelevant(rules []Rule, q *MQTTQuestion) []Rule {
	topic := NameSpan(q.Topic)
	for i := range d.entries {
		if e := &d.entries[i]; e.isRelevant(q.Filter, topic) {
			r, _ := Parse("", e.text) // it was parsed before
			rules = append(rules, r)
		}
	}
	return rules
}

// isRelevant may be true for a rule that does not match, since it knows neither placeholders nor the rule about $.
func (e *digestEntry) isRelevant(name string, topic Span) bool {
	if !e.isFilter {
		return e.names.overlaps(topic)
	}

	hasMore := true
	for level := range strings.SplitSeq(e.names.From, "/") {
		hasPlaceholder := strings.Contains(level, "%")
		if level == "#" || (hasPlaceholder && e.deny) { // a placeholder without a value denies all from its level on
			return true
		}
		if !hasMore {
			return false
		}

		var text string
		text, name, hasMore = strings.Cut(name, "/")
		if level != text && level != "+" && !hasPlaceholder {
			return false
		}
	}
	return !hasMore
}

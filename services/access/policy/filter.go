package policy

import (
	"slices"
	"strings"
)

// The placeholders of a filter. They are those of Mosquitto.
const (
	userPlaceholder     = "%u"
	clientIDPlaceholder = "%c"
)

// filter is the MQTT topic filter of a rule. Without levels, it matches every topic, even those that start with $.
type filter []level

// level is a wildcard, or a sequence of texts and placeholders.
type level []piece

type piece struct {
	text          string
	isPlaceholder bool
}

// parseFilter returns a description of the expected input on failure.
func parseFilter(text string) (f filter, expected string) {
	switch {
	case text == "":
		return nil, "an MQTT topic filter after the /, or mqtt alone for all topics"
	case strings.HasPrefix(text, "$share/"):
		return nil, "the filter without $share/NAME/, which also covers its shared subscriptions"
	case strings.HasPrefix(text, "$queue/"):
		return nil, "queue/NAME for a subscription to $queue/NAME"
	}

	levels := strings.Split(text, "/")
	for i, text := range levels {
		isWildcard := text == "+" || (text == "#" && i == len(levels)-1)
		if !isWildcard && strings.ContainsAny(text, "+#") {
			return nil, "an MQTT topic filter, in which + is a whole level and # the last one"
		}
		f = append(f, parseLevel(text))
	}
	return f, ""
}

// parseLevel takes %% for a percent sign, and so any other that starts no placeholder.
func parseLevel(text string) (l level) {
	var literal []byte
	for text != "" {
		switch next := text[:min(2, len(text))]; next {
		case userPlaceholder, clientIDPlaceholder:
			l = append(l, piece{text: string(literal)}, piece{text: next, isPlaceholder: true})
			literal = nil
			text = text[2:]
		case "%%":
			literal = append(literal, '%')
			text = text[2:]
		default:
			literal = append(literal, text[0])
			text = text[1:]
		}
	}
	return append(l, piece{text: string(literal)})
}

func (l level) hasPlaceholder() bool { return len(l) > 1 }

func (l level) hasClientID() bool {
	return slices.Contains(l, piece{text: clientIDPlaceholder, isPlaceholder: true})
}

func (l level) is(wildcard string) bool { return l[0].text == wildcard }

// values are what the placeholders stand for. One is "" if it is unknown, or does not fit into a level.
type values struct{ user, clientID string }

// FitsLevel reports whether a placeholder can stand for a value without changing the shape of its filter.
func FitsLevel(value string) bool { return !strings.ContainsAny(value, "/+#") }

func valuesOf(user, clientID string) (v values) {
	if FitsLevel(user) {
		v.user = user
	}
	if FitsLevel(clientID) {
		v.clientID = clientID
	}
	return v
}

func (v values) textOf(p piece) string {
	switch {
	case !p.isPlaceholder:
		return p.text
	case p.text == userPlaceholder:
		return v.user
	}
	return v.clientID
}

func (l level) lacksValue(v values) bool {
	for _, p := range l {
		if p.isPlaceholder && v.textOf(p) == "" {
			return true
		}
	}
	return false
}

func (l level) equals(text string, v values) bool {
	for _, p := range l {
		var found bool
		if text, found = strings.CutPrefix(text, v.textOf(p)); !found {
			return false
		}
	}
	return text == ""
}

// extent is how many of the topics of one filter another one matches.
type extent int

const (
	noTopics extent = iota
	someTopics
	allTopics
)

// match compares a rule of the kind mqtt with a topic or a filter. Where a placeholder lacks its value, an allow
// rule matches nothing, and a deny rule everything from that level on.
func (r *Rule) match(asked string, v values) extent {
	if len(r.filter) == 0 {
		return allTopics
	}
	if r.differsInDollar(asked) {
		return noTopics
	}

	matched := allTopics
	hasMore := true
	for i, l := range r.filter {
		lacksValue := l.lacksValue(v)
		switch {
		case l.is("#"), lacksValue && r.Deny: // "#" also matches its parent
			return matched
		case lacksValue, !hasMore:
			return noTopics
		}

		var text string
		text, asked, hasMore = strings.Cut(asked, "/")
		switch {
		case text == "#":
			return r.matchRest(i, v)
		case l.is("+"):
		case text == "+":
			matched = someTopics
		case !l.equals(text, v):
			return noTopics
		}
	}

	switch {
	case !hasMore:
		return matched
	case asked == "#":
		return someTopics
	}
	return noTopics
}

// matchRest compares the rule's levels from start on with "#".
func (r *Rule) matchRest(start int, v values) extent {
	for _, l := range r.filter[start:] {
		if !r.Deny && l.lacksValue(v) {
			return noTopics
		}
	}
	return someTopics
}

// differsInDollar reports whether only one side is about topics that start with $. A wildcard does not match
// those [MQTT-4.7.2-1], and no client can open them by calling itself $SYS.
func (r *Rule) differsInDollar(asked string) bool {
	first := r.filter[0]
	if r.Deny && first.hasPlaceholder() && first[0].text == "" {
		return false
	}
	return strings.HasPrefix(first[0].text, "$") != strings.HasPrefix(asked, "$")
}

// widest returns a filter without placeholders that matches what f can, whatever their values are.
func (f filter) widest() string {
	if len(f) == 0 {
		return "#"
	}

	var levels []string
	for _, l := range f {
		if l.hasPlaceholder() {
			levels = append(levels, "#")
			break
		}
		levels = append(levels, l[0].text)
	}
	return strings.Join(levels, "/")
}

package mqtttopic

import (
	"regexp"
	"slices"
	"strings"
)

// As in nats-server, a level is a token of the subject, an empty level is "/", and a dot is "//". What the
// other protocol cannot express is percent-encoded. So is a percent sign, but only where NameOf would take it for
// the start of an escape: "50%" stays, and "%20" becomes "%2520".

var (
	tokenOfLevel = strings.NewReplacer(".", "//", " ", "%20", "\t", "%09", "\n", "%0A", "\r", "%0D", "\f", "%0C", "\x7f", "%7F")
	levelOfToken = strings.NewReplacer("//", ".", "/", "%2F", "+", "%2B", "#", "%23", "\x00", "%00")

	// escapes matches what NameOf decodes in a token. Control characters stay encoded, since no client may get them.
	escapes = regexp.MustCompile(`%(25)*20|^%(25)*(2A|3E)$`)
)

// replaceEscapes applies replace to each escape in a level or token.
func replaceEscapes(text string, replace func(escape string) string) string {
	if !strings.Contains(text, "%") {
		return text
	}
	return escapes.ReplaceAllStringFunc(text, replace)
}

func encodePercent(escape string) string { return strings.Replace(escape, "%", "%25", 1) }
func decodePercent(escape string) string { return strings.Replace(escape, "%25", "%", 1) }

func decodeEscape(escape string) string {
	switch escape {
	case "%20":
		return " "
	case "%2A":
		return "*"
	case "%3E":
		return ">"
	}
	return decodePercent(escape)
}

// Subject returns the NATS subject of a topic name, or the pattern of a filter.
func Subject(topic string) string {
	subject := make([]byte, 0, len(topic)+8)
	for level := range strings.SplitSeq(topic, "/") {
		switch level {
		case "":
			subject = append(subject, '/')
		case "+":
			subject = append(subject, '*')
		case "#":
			subject = append(subject, '>')
		case "*":
			subject = append(subject, "%2A"...)
		case ">":
			subject = append(subject, "%3E"...)
		default:
			level = replaceEscapes(level, encodePercent)
			subject = append(subject, tokenOfLevel.Replace(level)...)
		}
		subject = append(subject, '.')
	}
	return string(subject[:len(subject)-1])
}

// LegacySubject converts a result of Subject to what it is in a cluster that has served MQTT below
// clusterversion.MQTTNames. No percent sign is encoded there, so "a b" and "a%20b" share a subject.
func LegacySubject(subject string) string {
	if !strings.Contains(subject, "%25") {
		return subject
	}

	tokens := strings.Split(subject, ".")
	for i, token := range tokens {
		tokens[i] = replaceEscapes(token, decodePercent)
	}
	return strings.Join(tokens, ".")
}

// Patterns returns the NATS patterns that together match the subjects of a filter. Unlike ">", "#" also
// matches its parent.
func Patterns(filter string) []string {
	patterns := []string{Subject(filter)}
	if parent, ok := strings.CutSuffix(filter, "/#"); ok && parent != "" {
		patterns = append(patterns, Subject(parent))
	}

	for _, pattern := range patterns {
		if legacy := LegacySubject(pattern); legacy != pattern { // for a cluster that keeps those
			patterns = append(patterns, legacy)
		}
	}
	return patterns
}

// NameOf returns the topic name of a NATS subject. It is the inverse of Subject for a name without control characters.
func NameOf(subject string) string {
	name := LiteralNameOf(subject)
	if !strings.Contains(name, "%") {
		return name
	}

	levels := strings.Split(name, "/")
	for i, level := range levels {
		levels[i] = replaceEscapes(level, decodeEscape)
	}
	return strings.Join(levels, "/")
}

// LiteralNameOf is NameOf for a subject in which a percent sign has no meaning, such as one of nats-server's MQTT.
func LiteralNameOf(subject string) string { return topicOf(subject, nil) }

// LiteralFilterOf is LiteralNameOf for a pattern.
func LiteralFilterOf(pattern string) string {
	return topicOf(pattern, map[string]string{"*": "+", ">": "#"})
}

func topicOf(subject string, wildcards map[string]string) string {
	levels := strings.Split(subject, ".")
	for i, token := range levels {
		if wildcard, ok := wildcards[token]; ok || (token == "/" && len(levels) > 1) {
			levels[i] = wildcard
		} else {
			levels[i] = levelOfToken.Replace(token)
		}
	}
	return strings.ToValidUTF8(strings.Join(levels, "/"), "\uFFFD")
}

// omitted stands for a token that Shorten has left out.
const omitted = "~"

// Shorten removes at least excess bytes from a subject, if it can, by omitting the longest tokens after the first.
// The others keep their places, so patterns that do not spell out an omitted token still match.
func Shorten(subject string, excess int) string {
	tokens := strings.Split(subject, ".")
	rest := tokens[1:]
	for excess > 0 && len(rest) > 0 {
		longest := slices.MaxFunc(rest, func(a, b string) int { return len(a) - len(b) })
		if len(longest) <= len(omitted) {
			break
		}
		rest[slices.Index(rest, longest)] = omitted
		excess -= len(longest) - len(omitted)
	}
	return strings.Join(tokens, ".")
}

// HasSubject reports whether a subject is that of a topic name in any cluster version, whole or shortened.
func HasSubject(name, subject string) bool {
	own := Subject(name)
	if own == subject || LegacySubject(own) == subject {
		return true
	}

	ownTokens := strings.Split(own, ".")
	tokens := strings.Split(subject, ".")
	return tokens[0] != omitted && slices.EqualFunc(ownTokens, tokens, func(want, got string) bool {
		return got == want || got == LegacySubject(want) || got == omitted
	})
}

// IsLevel reports whether a text can be one level of a topic name, other than the empty one.
func IsLevel(text string) bool { return IsName(text) && !strings.Contains(text, "/") }

// IsPrivate reports whether a subject is an inbox, or carries the internal traffic of nats-server. MQTT
// clients receive nothing from there.
func IsPrivate(subject string) bool {
	switch root, _, _ := strings.Cut(subject, "."); root {
	case "_INBOX", "_INBOX_", "_R_", "_GR_", "$GR", "$NRG", "$JSC", "$MQTT", "$NEKOQ":
		return true
	}
	return false
}

// IsReserved reports whether a subject is private or belongs to an API. What MQTT clients publish there stays
// within MQTT, because the node's own connection would send it with unlimited permissions.
func IsReserved(subject string) bool {
	root, _, _ := strings.Cut(subject, ".")
	return root == "$JS" || root == "$SYS" || IsPrivate(subject)
}

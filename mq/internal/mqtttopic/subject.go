package mqtttopic

import "strings"

// As in nats-server, a level is a token of the subject, an empty level is "/", and a dot is "//". What the
// other protocol cannot express is percent-encoded.

var (
	tokenOfLevel = strings.NewReplacer(".", "//", " ", "%20", "\t", "%09", "\n", "%0A", "\r", "%0D", "\f", "%0C", "\x7f", "%7F")
	levelOfToken = strings.NewReplacer("//", ".", "/", "%2F", "+", "%2B", "#", "%23", "\x00", "%00")
)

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
			subject = append(subject, tokenOfLevel.Replace(level)...)
		}
		subject = append(subject, '.')
	}
	return string(subject[:len(subject)-1])
}

// Patterns returns the NATS patterns that together match the subjects of a filter. Unlike ">", "#" also
// matches its parent.
func Patterns(filter string) []string {
	if parent, ok := strings.CutSuffix(filter, "/#"); ok && parent != "" {
		return []string{Subject(filter), Subject(parent)}
	}
	return []string{Subject(filter)}
}

// NameOf returns the topic name of a NATS subject.
func NameOf(subject string) string { return topicOf(subject, nil) }

// FilterOf returns the topic filter of a NATS pattern.
func FilterOf(pattern string) string { return topicOf(pattern, map[string]string{"*": "+", ">": "#"}) }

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

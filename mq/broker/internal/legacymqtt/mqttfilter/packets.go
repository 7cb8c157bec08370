package mqttfilter

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"

	"nekoq/mq/internal/mqtttopic"
)

// The protocol name and level at the start of a CONNECT.
const (
	protocol311 = "\x00\x04MQTT\x04"
	protocol31  = "\x00\x06MQIsdp"
)

// escape is a Unicode noncharacter, which MQTT advises against. IDs that nats-server accepts therefore keep their sessions.
const escape = "\uffff"

var escapeID = strings.NewReplacer(".", escape+"d", "*", escape+"a", ">", escape+"g", " ", escape+"s",
	"\t", escape+"t", "\r", escape+"r", "\n", escape+"n", "\f", escape+"f", escape, escape+"e")

var unescapeID = strings.NewReplacer(escape+"d", ".", escape+"a", "*", escape+"g", ">", escape+"s", " ",
	escape+"t", "\t", escape+"r", "\r", escape+"n", "\n", escape+"f", "\f", escape+"e", escape)

// ClientID returns the client's own ID for one that nats-server has stored.
func ClientID(stored string) string { return unescapeID.Replace(stored) }

// rewriteConnect escapes the client ID, and checks a retained will. It leaves the server to reject all else.
func (f *Filter) rewriteConnect(body []byte) ([]byte, error) {
	if bytes.HasPrefix(body, []byte(protocol31)) {
		return []byte("\x00\x04MQTT\x03\x00\x00\x00\x00\x00"), nil // gets "unacceptable protocol version" instead of no response
	}

	const idOffset = len(protocol311) + 3 // after the flags and the keep-alive
	if !bytes.HasPrefix(body, []byte(protocol311)) || len(body) < idOffset {
		return body, nil
	}
	id, rest, ok := cutString(body[idOffset:])
	if id = escapeID.Replace(id); !ok || len(id) > math.MaxUint16 {
		return body, nil
	}
	f.clientID = id

	const willRetain = 0x20
	topic, _, _ := cutString(rest)
	if body[len(protocol311)]&willRetain != 0 {
		if err := checkRetained(topic); err != nil {
			return nil, err
		}
	}
	return append(appendString(bytes.Clone(body[:idOffset]), id), rest...), nil
}

// rejectedFilter gets the return code "failure" from nats-server, whatever the client's permissions.
const rejectedFilter = "$MQTT/rejected"

// rewriteSubscribe replaces each unsupported topic filter with one that the server rejects.
func rewriteSubscribe(body []byte) ([]byte, error) {
	if len(body) < packetIDBytes {
		return nil, errMalformed
	}

	out := bytes.Clone(body[:packetIDBytes])
	for body = body[packetIDBytes:]; len(body) > 0; {
		filter, rest, ok := cutString(body)
		if !ok || len(rest) == 0 {
			return nil, errMalformed
		}

		if filter != "" && !mqtttopic.IsFilter(filter) {
			return nil, fmt.Errorf("the MQTT topic filter %.100q has a misplaced wildcard", filter)
		}
		if !isSupported(filter) {
			filter = rejectedFilter
		}
		out, body = append(appendString(out, filter), rest[0]), rest[1:]
	}
	return out, nil
}

// isSupported reports whether a subscription would get the messages that its client expects, and no others.
func isSupported(filter string) bool {
	levels := strings.Split(filter, "/")
	switch {
	case levels[0] == "$share" || levels[0] == "$queue": // shared subscriptions
		return false
	case len(levels) > 1 && (levels[0] == "$NRG" || levels[0] == "_GR_"): // the server drops what clients publish there
		return false
	case mqtttopic.IsStatistic(filter):
		return false
	}

	// A subject has no white space, and other wildcards.
	return !slices.ContainsFunc(levels, func(level string) bool {
		return isNATSWildcard(level) || strings.ContainsAny(level, " \t\r\n\f\x7f")
	})
}

func isNATSWildcard(level string) bool { return level == "*" || level == ">" }

// checkRetained rejects a topic under which the server would store a retained message, but then load another.
func checkRetained(topic string) error {
	for level := range strings.SplitSeq(topic, "/") {
		if isNATSWildcard(level) {
			return fmt.Errorf("the MQTT topic %.100q cannot have a retained message, because its level %q is a wildcard in NATS", topic, level)
		}
	}
	return nil
}

func cutString(b []byte) (s string, rest []byte, ok bool) {
	if len(b) < 2 {
		return "", nil, false
	}
	end := 2 + int(binary.BigEndian.Uint16(b))
	if end > len(b) {
		return "", nil, false
	}
	return string(b[2:end]), b[end:], true
}

func appendString(b []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint16(b, uint16(len(s))), s...)
}

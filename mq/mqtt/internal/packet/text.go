package packet

import (
	"fmt"
	"unicode"
	"unicode/utf8"
)

// A receiver may close its connection on a control character or a non-character (section 1.5.4), as libmosquitto
// does. A retained or unacknowledged message would then stop it for ever, so the encoder escapes them.
//
// The decoder accepts them. A publisher that was disconnected for one would reconnect and send the same message
// again, and none of its later messages would ever arrive.

// firstRune returns the size of the first character, and whether every receiver takes it.
func firstRune[T string | []byte](text T) (size int, isAllowed bool) {
	r, size := utf8.DecodeRuneInString(string(text[:min(len(text), utf8.UTFMax)]))
	isInvalid := r == utf8.RuneError && size == 1
	return size, !isInvalid && !unicode.IsControl(r) && !unicode.Is(unicode.Noncharacter_Code_Point, r)
}

// indexDisallowed returns the offset of the first character that a receiver may reject, or -1.
func indexDisallowed[T string | []byte](text T) int {
	for i := 0; i < len(text); {
		if ' ' <= text[i] && text[i] <= '~' {
			i++
			continue
		}

		size, isAllowed := firstRune(text[i:])
		if !isAllowed {
			return i
		}
		i += size
	}
	return -1
}

// hasDisallowed reports whether a receiver may reject a string of a message's properties.
func (p Properties) hasDisallowed() bool {
	for property := range p.All() {
		isText := property.ID != CorrelationData
		if isText && (indexDisallowed(property.Name) >= 0 || indexDisallowed(property.Value) >= 0) {
			return true
		}
	}
	return false
}

// escape percent-encodes what a receiver may reject, and drops the characters beyond limit bytes.
func escape[T string | []byte](text T, limit int) T {
	if len(text) <= limit && indexDisallowed(text) < 0 {
		return text
	}

	var escaped []byte
	for len(text) > 0 {
		before := len(escaped)
		size, isAllowed := firstRune(text)
		for i := range size {
			if isAllowed {
				escaped = append(escaped, text[i])
			} else {
				escaped = fmt.Appendf(escaped, "%%%02X", text[i])
			}
		}

		if len(escaped) > limit {
			return T(escaped[:before])
		}
		text = text[size:]
	}
	return T(escaped)
}

// Escape replaces what a receiver may reject. That spares the encoder its own check, which it would repeat for each
// subscriber. No text may be added to the message afterwards.
func (m *Publish) Escape() {
	m.Topic = escape(m.Topic, MaxTextBytes)
	m.Properties = m.Properties.escaped()
	m.isEscaped = true
}

// escaped returns the message as it is sent, and leaves m unchanged.
func (m *Publish) escaped() *Publish {
	if m.isEscaped {
		return m
	}
	out := *m
	out.Escape()
	return &out
}

func (p Properties) escaped() (out Properties) {
	if !p.hasDisallowed() {
		return p
	}

	for property := range p.All() {
		if property.ID != CorrelationData {
			property.Name = escape(property.Name, MaxTextBytes)
			property.Value = escape(property.Value, MaxTextBytes)
		}
		out = out.Append(property)
	}
	return out
}

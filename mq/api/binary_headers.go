package api

import (
	"strings"
	"unicode/utf8"

	"nekoq/mq/internal/content"
)

// BinaryHeaders are headers that a message cannot have as text, in the form of AMQP's typed headers.
type BinaryHeaders struct {
	// Properties are those of a persistent AMQP message with only these headers, for Original.
	Properties []byte
	// Text is what consumers of other protocols get: values in base64, and names percent-encoded.
	Text Headers
}

// EncodeBinaryHeaders takes headers whose names and values may be any bytes. It returns them as text, and those
// that this has changed also as typed headers. The second result is nil if there are none.
func EncodeBinaryHeaders(raw Headers) (Headers, *BinaryHeaders) {
	// AMQP properties are compared with text headers by name, so all values of a name must be on the same side.
	var isTyped map[string]bool
	for _, h := range raw {
		if len(h.Name) <= content.MaxShortString && (!isHeaderText(h.Value) || strings.ContainsAny(h.Name, ":\r\n")) {
			if isTyped == nil {
				isTyped = map[string]bool{}
			}
			isTyped[h.Name] = true
		}
	}
	if isTyped == nil {
		return raw, nil
	}

	const persistent = 2
	properties := content.Properties{content.DeliveryMode: {persistent}}
	var all, typed Headers
	for _, h := range raw {
		if isTyped[h.Name] {
			value := content.String(h.Value)
			if !isHeaderText(h.Value) {
				value.Type = content.TypeBytes
			}
			properties[content.Headers] = properties.Headers().Append(h.Name, value)

			h = textHeader([]byte(h.Name), value)
			typed = append(typed, h)
		}
		all = append(all, h)
	}
	return all, &BinaryHeaders{Properties: properties.Append(nil), Text: typed}
}

// DecodeBinaryHeaders returns the text headers of an AMQP message with the bytes that its strings and byte arrays have in
// the encoded properties. A header that has been changed since stays as it is.
func DecodeBinaryHeaders(text Headers, properties []byte) Headers {
	p, err := content.ParseProperties(properties)
	if err != nil || p.Headers().Validate() != nil {
		return text
	}

	originals := map[Header]Header{}
	for name, value := range p.Headers().All() {
		if value.Type == content.TypeString || value.Type == content.TypeBytes {
			originals[textHeader(name, value)] = Header{Name: string(name), Value: string(value.Data)}
		}
	}

	raw := make(Headers, len(text))
	for i, h := range text {
		if original, ok := originals[h]; ok {
			h = original
		}
		raw[i] = h
	}
	return raw
}

func textHeader(name []byte, value content.Value) Header {
	return Header{Name: content.EscapeHeaderName(name), Value: value.Text()}
}

// isHeaderText reports whether HTTP and JSON can both carry a value.
func isHeaderText(value string) bool {
	return utf8.ValidString(value) && !strings.ContainsFunc(value, func(r rune) bool { return (r < ' ' && r != '\t') || r == 0x7f })
}

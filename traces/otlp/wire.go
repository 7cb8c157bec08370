package otlp

import "google.golang.org/protobuf/encoding/protowire"

const (
	// lengthBytes is the width of a message's length, which is a padded varint so that it can be filled in afterwards.
	lengthBytes = 4

	// These bound the size of a rewritten request in relation to the original.
	transcodeGrowth = 2
	repairGrowth    = 3
)

// nextField parses the first field of a protobuf message. Only a length-delimited field has content.
func nextField(b []byte) (number protowire.Number, content []byte, size int, err error) {
	number, kind, tagSize := protowire.ConsumeTag(b)
	if tagSize < 0 || kind == protowire.StartGroupType {
		return 0, nil, 0, malformed("invalid protobuf tag")
	}

	if kind == protowire.BytesType {
		content, size = protowire.ConsumeBytes(b[tagSize:])
	} else {
		size = protowire.ConsumeFieldValue(number, kind, b[tagSize:])
	}
	if size < 0 {
		return 0, nil, 0, malformed("truncated or invalid protobuf field")
	}
	return number, content, tagSize + size, nil
}

// beginMessage appends the tag of a nested message, and room for its length.
func beginMessage(b []byte, number protowire.Number) []byte {
	return append(protowire.AppendTag(b, number, protowire.BytesType), make([]byte, lengthBytes)...)
}

// endMessage fills in the length of the message b[start:].
func endMessage(b []byte, start int) {
	n := len(b) - start
	copy(b[start-lengthBytes:], []byte{byte(n) | 0x80, byte(n>>7) | 0x80, byte(n>>14) | 0x80, byte(n >> 21)})
}

// appendStringValue appends the field string_value of an AnyValue.
func appendStringValue(b []byte, text string) []byte {
	return protowire.AppendString(protowire.AppendTag(b, 1, protowire.BytesType), text)
}

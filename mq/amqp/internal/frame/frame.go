// Package frame reads and writes the frames and methods of AMQP 0-9-1, with RabbitMQ's extensions.
//
// It serves both directions, so tests use it as a client. Malformed input yields an *Exception.
package frame

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// ProtocolHeader starts a connection.
const ProtocolHeader = "AMQP\x00\x00\x09\x01"

// Type is the type of a frame.
type Type uint8

// The types of frames.
const (
	TypeMethod    Type = 1
	TypeHeader    Type = 2
	TypeBody      Type = 3
	TypeHeartbeat Type = 8
)

const (
	// MinSize is the lowest frame size that peers may negotiate.
	MinSize = 4096
	// Overhead is the size of a frame without its payload.
	Overhead = headerSize + 1

	headerSize        = 7
	contentHeaderSize = 12 // without the properties
	endMarker         = 0xce
)

// Method is a pointer to one of the structs in methods.go.
type Method interface{ fields(c codec) codec }

// Content is the message that follows a method in frames of its own.
type Content struct {
	Properties []byte // the flags and the list, as in content.ParseProperties; empty for none
	Body       []byte
}

func (c *Content) content() *Content { return c }

// ContentOf returns the content of m, or nil if the method carries none.
func ContentOf(m Method) *Content {
	if carrier, ok := m.(interface{ content() *Content }); ok {
		return carrier.content()
	}
	return nil
}

// ParseMethod decodes the payload of a method frame and validates its tables. The result does not alias payload.
func ParseMethod(payload []byte) (Method, error) {
	if len(payload) < 4 {
		return nil, FrameError.Errorf("a method frame of %d bytes is too short", len(payload))
	}
	id := ID(binary.BigEndian.Uint32(payload))
	d, ok := definitions[id]
	if !ok {
		return nil, &Exception{NotImplemented, fmt.Sprintf("unknown method %s", id), id}
	}

	m := d.new()
	switch c := m.fields(codec{b: payload[4:], decoding: true}); {
	case c.err != nil:
		return nil, &Exception{FrameError, fmt.Sprintf("cannot decode '%s': %v", id, c.err), id}
	case len(c.b) > 0:
		return nil, &Exception{FrameError, fmt.Sprintf("cannot decode '%s': %d bytes follow the last argument", id, len(c.b)), id}
	}
	return m, nil
}

// ParseContentHeader decodes the payload of a header frame. The properties alias it, and are not validated.
func ParseContentHeader(payload []byte) (bodySize uint64, properties []byte, err error) {
	if len(payload) < contentHeaderSize {
		return 0, nil, FrameError.Errorf("a content header of %d bytes is too short", len(payload))
	}
	if class := binary.BigEndian.Uint16(payload); class != ClassBasic {
		return 0, nil, UnexpectedFrame.Errorf("expected content header for class %d, got one for class %d instead", ClassBasic, class)
	}
	return binary.BigEndian.Uint64(payload[4:]), payload[contentHeaderSize:], nil
}

// Append appends the frames of m and of its content. It splits the body into frames of maxSize bytes.
func Append(b []byte, channel uint16, m Method, maxSize int) []byte {
	start := len(b)
	b = binary.BigEndian.AppendUint32(begin(b, TypeMethod, channel), uint32(IDOf(m)))
	b = finish(m.fields(codec{b: b}).b, start)

	if c := ContentOf(m); c != nil {
		b = AppendContentHeader(b, channel, uint64(len(c.Body)), c.Properties)
		b = slices.Grow(b, len(c.Body)+(len(c.Body)/(maxSize-Overhead)+1)*Overhead)
		for part := range slices.Chunk(c.Body, maxSize-Overhead) {
			b = AppendFrame(b, TypeBody, channel, part)
		}
	}
	return b
}

// AppendContentHeader appends a header frame.
func AppendContentHeader(b []byte, channel uint16, bodySize uint64, properties []byte) []byte {
	if len(properties) == 0 {
		properties = []byte{0, 0}
	}
	start := len(b)
	b = binary.BigEndian.AppendUint32(begin(b, TypeHeader, channel), ClassBasic<<16)
	return finish(append(binary.BigEndian.AppendUint64(b, bodySize), properties...), start)
}

// AppendFrame appends one frame.
func AppendFrame(b []byte, t Type, channel uint16, payload []byte) []byte {
	return finish(append(begin(b, t, channel), payload...), len(b))
}

func begin(b []byte, t Type, channel uint16) []byte {
	return append(b, byte(t), byte(channel>>8), byte(channel), 0, 0, 0, 0)
}

// finish completes the frame at b[start:].
func finish(b []byte, start int) []byte {
	binary.BigEndian.PutUint32(b[start+3:], uint32(len(b)-start-headerSize))
	return append(b, endMarker)
}

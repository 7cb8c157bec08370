package wire

import (
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"nekoq/internal/bytesize"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// A connection starts with a preamble from each side, the client's first:
//
//	magic "NKQW" | version u16 | flags u16 (0)
//
// Frames follow. Fixed-size integers are big-endian:
//
//	length u32 (of what follows) | type u8 | stream ID u32 | body
//
// The client's first frame is a hello, and the server responds with a hello or an error. The client
// chooses stream IDs, which must not be in use. ID 0 is reserved for frames about the connection. The
// bodies are:
//
//	request, open  flags u8 | method u16 | [timeout uvarint, µs] |
//	               [session u64 | seq uvarint | acked uvarint] | payload
//	response       payload
//	error          code u8-string | message uvarint-string | count uvarint |
//	               count * (field, value, limit, help: uvarint-string)
//	message        payload
//	credit         uvarint, bytes of messages that the client has consumed
//	end, cancel    empty
//	ping, pong     8 bytes, echoed unchanged
//	goaway         like error: the reason why no new request is accepted
//	status         flags u8, on ID 0; see status.go
const (
	frameHello    byte = 1
	frameRequest  byte = 2
	frameResponse byte = 3
	frameError    byte = 4
	frameOpen     byte = 5
	frameMessage  byte = 6
	frameCredit   byte = 7
	frameEnd      byte = 8
	frameCancel   byte = 9
	framePing     byte = 10
	framePong     byte = 11
	frameGoaway   byte = 12
	frameStatus   byte = 13
)

const (
	magic        = "NKQW"
	version      = 1
	preambleSize = 8
	headerSize   = 9
	lengthSize   = 4
	minLength    = headerSize - lengthSize // type and stream ID

	// maxHelloBytes is the frame limit until the handshake is complete.
	maxHelloBytes = 64 << 10
	// maxRequestHead is the maximum encoded size of a requestHead.
	maxRequestHead = 1 + 2 + 3*binary.MaxVarintLen64 + 8
	// An oversized frame of up to skipFactor times the limit is skipped, and its request fails with
	// too_large. A longer frame closes the connection.
	skipFactor = 4

	flagTimeout   = 1 << 0
	flagRequestID = 1 << 1
)

// violation returns a protocol_violation error, which closes the connection.
func violation(format string, args ...any) *errs.Error {
	return errs.New(errs.ProtocolViolation, format, args...)
}

func tooLarge(kind string, size, limit int) *errs.Error {
	return errs.New(errs.TooLarge, "%s: %d bytes are over the limit of %d bytes per frame", kind, size, limit).
		With(errs.Detail{Field: kind, Value: fmt.Sprint(size), Limit: fmt.Sprint(limit)})
}

func appendPreamble(b []byte) []byte {
	b = append(b, magic...)
	b = binary.BigEndian.AppendUint16(b, version)
	return binary.BigEndian.AppendUint16(b, 0)
}

// readPreamble reads and checks the preamble, without reading beyond it.
func readPreamble(r io.Reader) error {
	var p [preambleSize]byte
	if _, err := io.ReadFull(r, p[:]); err != nil {
		return err
	}
	if string(p[:4]) != magic {
		return violation("the peer does not speak this protocol: its first bytes were %q", p[:4])
	}
	if v := binary.BigEndian.Uint16(p[4:]); v != version {
		return errs.New(errs.VersionTooOld, "the peer uses version %d of the native protocol, but this side uses version %d", v, version)
	}
	return nil
}

// appendHeader writes the header of a frame whose body has size bytes.
func appendHeader(b []byte, typ byte, id uint32, size int) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(minLength+size))
	b = append(b, typ)
	return binary.BigEndian.AppendUint32(b, id)
}

func appendFrame(b []byte, typ byte, id uint32, body []byte) []byte {
	return append(appendHeader(b, typ, id, len(body)), body...)
}

// setLength patches the length of the frame that starts at b[start:].
func setLength(b []byte, start int) {
	binary.BigEndian.PutUint32(b[start:], uint32(len(b)-start-lengthSize))
}

// requestHead is the header that precedes a request's payload.
type requestHead struct {
	method  Method
	timeout time.Duration // 0 is none; rounded to µs
	id      command.RequestID
}

func appendRequest(b []byte, typ byte, id uint32, h requestHead, payload []byte) []byte {
	start := len(b)
	b = appendHeader(b, typ, id, 0)

	var flags byte
	if h.timeout > 0 {
		flags |= flagTimeout
	}
	if h.id.Numbered() {
		flags |= flagRequestID
	}
	b = append(b, flags)
	b = binary.BigEndian.AppendUint16(b, uint16(h.method))

	if flags&flagTimeout != 0 {
		// Rounded up, so that a deadline less than 1 µs away is not "none".
		b = binary.AppendUvarint(b, uint64((h.timeout+time.Microsecond-1)/time.Microsecond))
	}
	if flags&flagRequestID != 0 {
		b = binary.BigEndian.AppendUint64(b, h.id.Session)
		b = record.AppendUints(b, h.id.Seq, h.id.Acked)
	}

	b = append(b, payload...)
	setLength(b, start)
	return b
}

// maxTimeout caps the timeout in a request.
const maxTimeout = 365 * 24 * time.Hour

func parseRequest(body []byte) (h requestHead, payload []byte, err error) {
	if len(body) < 3 {
		return h, nil, violation("a request of %d bytes is too short", len(body))
	}
	flags := body[0]
	if flags&^(flagTimeout|flagRequestID) != 0 {
		return h, nil, violation("a request has unknown flags 0x%02x", flags)
	}

	h.method = Method(binary.BigEndian.Uint16(body[1:]))
	p := record.NewReader(body[3:])
	if flags&flagTimeout != 0 {
		us := p.Uint()
		h.timeout = maxTimeout
		if us < uint64(maxTimeout/time.Microsecond) {
			h.timeout = time.Duration(us) * time.Microsecond
		}
		if us == 0 {
			return h, nil, violation("a request has a timeout of zero")
		}
	}

	if flags&flagRequestID != 0 {
		if session := p.Take(8); session != nil {
			h.id.Session = binary.BigEndian.Uint64(session)
		}
		h.id.Seq = p.Uint()
		h.id.Acked = p.Uint()
	}

	if p.Failed() {
		return h, nil, violation("a request header is truncated")
	}
	return h, p.Rest(), nil
}

// An encoded error is truncated to these limits, so that it fits into a frame under the smallest frame
// limit (maxHelloBytes).
const (
	maxErrorText    = 4 << 10
	maxErrorDetails = 64
	maxDetailBytes  = 32 << 10 // no further detail is added once this is reached
)

func appendErrorBody(b []byte, e *errs.Error) []byte {
	code := bytesize.Truncate(string(e.Code), 255)
	b = append(b, byte(len(code)))
	b = append(b, code...)
	b = appendString(b, e.Message)

	n := 0
	for size := 0; n < min(len(e.Details), maxErrorDetails) && size < maxDetailBytes; n++ {
		d := &e.Details[n]
		for _, s := range [...]string{d.Field, d.Value, d.Limit, d.Help} {
			size += min(len(s), maxErrorText)
		}
	}

	b = binary.AppendUvarint(b, uint64(n))
	for _, d := range e.Details[:n] {
		b = appendString(b, d.Field)
		b = appendString(b, d.Value)
		b = appendString(b, d.Limit)
		b = appendString(b, d.Help)
	}
	return b
}

func appendErrorFrame(b []byte, typ byte, id uint32, e *errs.Error) []byte {
	start := len(b)
	b = appendErrorBody(appendHeader(b, typ, id, 0), e)
	setLength(b, start)
	return b
}

func parseError(body []byte) (*errs.Error, error) {
	p := record.NewReader(body)
	e := &errs.Error{Code: errs.Code(p.Take(uint64(p.Byte())))}
	e.Message = string(p.Bytes())
	n := p.Uint()
	if n > maxErrorDetails {
		return nil, violation("an error has %d details, more than %d", n, maxErrorDetails)
	}
	for range n {
		var d errs.Detail
		for _, s := range []*string{&d.Field, &d.Value, &d.Limit, &d.Help} {
			*s = string(p.Bytes())
		}
		e.Details = append(e.Details, d)
	}
	if p.Failed() || p.Len() != 0 || e.Code == "" {
		return nil, violation("an error frame is malformed")
	}
	return e, nil
}

func appendString(b []byte, s string) []byte {
	s = bytesize.Truncate(s, maxErrorText)
	return record.AppendBytes(b, s)
}

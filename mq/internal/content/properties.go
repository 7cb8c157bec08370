package content

import (
	"encoding/binary"
	"fmt"
)

// Property is an index of Properties.
type Property int

// The properties of the class basic, in their encoded order. Those without a comment are short strings.
const (
	ContentType Property = iota
	ContentEncoding
	Headers      // a Table
	DeliveryMode // one byte
	Priority     // one byte
	CorrelationID
	ReplyTo
	Expiration
	MessageID
	Time // Unix seconds in 8 bytes
	MessageType
	UserID
	AppID
	ClusterID
	propertyCount
)

func (p Property) flag() uint16 { return 0x8000 >> p }

// Properties holds the encoding of each property without its length prefix. An absent property is nil,
// and an empty one is not.
type Properties [propertyCount][]byte

// ParseProperties splits the property flags and the property list of a content header. The result aliases
// b. It does not validate the headers.
func ParseProperties(b []byte) (p Properties, err error) {
	if len(b) < 2 {
		return p, errTruncated
	}
	flags, b := binary.BigEndian.Uint16(b), b[2:]
	if flags&(ClusterID.flag()-1) != 0 {
		return p, fmt.Errorf("the flags %#04x name an unknown property", flags)
	}

	for i := range propertyCount {
		switch {
		case flags&i.flag() == 0:
		case i == Headers:
			p[i], b, err = cutLongString(b)
		case i == DeliveryMode || i == Priority:
			p[i], b, err = cut(b, 1)
		case i == Time:
			p[i], b, err = cut(b, 8)
		default:
			p[i], b, err = cutShortString(b)
		}
		if err != nil {
			return p, err
		}
	}
	if len(b) > 0 {
		return p, fmt.Errorf("%d bytes follow the last property", len(b))
	}
	return p, nil
}

// Headers returns the property Headers.
func (p *Properties) Headers() Table { return p[Headers] }

// Append is the inverse of ParseProperties.
func (p *Properties) Append(b []byte) []byte {
	start, flags := len(b), uint16(0)
	b = append(b, 0, 0)

	for i := range propertyCount {
		if p[i] == nil {
			continue
		}
		flags |= i.flag()
		switch i {
		case Headers:
			b = appendLongString(b, p[i])
		case DeliveryMode, Priority, Time:
			b = append(b, p[i]...)
		default:
			b = AppendShortString(b, string(p[i]))
		}
	}

	binary.BigEndian.PutUint16(b[start:], flags)
	return b
}

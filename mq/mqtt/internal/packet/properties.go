package packet

import (
	"bytes"
	"encoding/binary"
	"iter"
)

// PropertyID identifies a property of MQTT 5.
type PropertyID uint8

// The properties that clients or the listener send.
const (
	PayloadFormat       PropertyID = 0x01
	MessageExpiry       PropertyID = 0x02
	ContentType         PropertyID = 0x03
	ResponseTopic       PropertyID = 0x08
	CorrelationData     PropertyID = 0x09
	SubscriptionID      PropertyID = 0x0b
	SessionExpiry       PropertyID = 0x11
	AssignedClientID    PropertyID = 0x12
	AuthMethod          PropertyID = 0x15
	AuthData            PropertyID = 0x16
	RequestProblemInfo  PropertyID = 0x17
	WillDelay           PropertyID = 0x18
	RequestResponseInfo PropertyID = 0x19
	ServerReference     PropertyID = 0x1c
	ReasonString        PropertyID = 0x1f
	ReceiveMaximum      PropertyID = 0x21
	TopicAliasMaximum   PropertyID = 0x22
	TopicAlias          PropertyID = 0x23
	UserProperty        PropertyID = 0x26
	MaximumPacketSize   PropertyID = 0x27
)

// propertySet has a bit for each PropertyID.
type propertySet uint64

const (
	forwarded     propertySet = 1<<PayloadFormat | 1<<ContentType | 1<<ResponseTopic | 1<<CorrelationData | 1<<UserProperty
	inPublish                 = forwarded | 1<<MessageExpiry | 1<<TopicAlias // no SubscriptionID [MQTT-3.3.4-6]
	inWill                    = forwarded | 1<<MessageExpiry | 1<<WillDelay
	inAck         propertySet = 1<<ReasonString | 1<<UserProperty
	inDisconnect              = inAck | 1<<SessionExpiry | 1<<ServerReference
	inSubscribe   propertySet = 1<<SubscriptionID | 1<<UserProperty
	inUnsubscribe propertySet = 1 << UserProperty
	inConnect     propertySet = 1<<SessionExpiry | 1<<ReceiveMaximum | 1<<MaximumPacketSize | 1<<TopicAliasMaximum |
		1<<RequestResponseInfo | 1<<RequestProblemInfo | 1<<UserProperty | 1<<AuthMethod | 1<<AuthData

	boolean propertySet = 1<<PayloadFormat | 1<<RequestProblemInfo | 1<<RequestResponseInfo
	nonZero propertySet = 1<<SubscriptionID | 1<<ReceiveMaximum | 1<<MaximumPacketSize
)

func (s propertySet) has(id PropertyID) bool { return s&(1<<id) != 0 }

// integerBytes returns the size of a property that is a fixed-length integer, and otherwise 0.
func (id PropertyID) integerBytes() int {
	switch id {
	case PayloadFormat, RequestProblemInfo, RequestResponseInfo:
		return 1
	case ReceiveMaximum, TopicAliasMaximum, TopicAlias:
		return 2
	case MessageExpiry, SessionExpiry, WillDelay, MaximumPacketSize:
		return 4
	}
	return 0
}

// Property is one property. It has a Number or a Value, and only a user property has a Name.
type Property struct {
	ID          PropertyID
	Number      uint32
	Name, Value []byte
}

func (r *reader) property() (p Property) {
	p.ID = PropertyID(r.byte())
	switch {
	case p.ID.integerBytes() > 0:
		p.Number = r.number(p.ID.integerBytes())
	case p.ID == SubscriptionID:
		p.Number = r.varint()
	case p.ID == CorrelationData || p.ID == AuthData:
		p.Value = r.binary()
	case p.ID == UserProperty: // [MQTT-1.5.7-1]
		p.Name = r.text()
		p.Value = r.text()
	default:
		p.Value = r.text()
	}
	return p
}

// Properties are valid properties in their encoding, without the length.
type Properties []byte

// properties reads and validates the properties of a packet. MQTT 3.1.1 has none.
func (r *reader) properties(v Version, allowed propertySet) Properties {
	if v != V5 {
		return nil
	}

	block := r.take(int(r.varint()))
	if reason := checkProperties(block, allowed); reason != nil {
		r.fail(reason.Code, "%s", reason.Text)
		return nil
	}
	return block
}

func checkProperties(block []byte, allowed propertySet) *Reason {
	r := reader{rest: block}
	seen := propertySet(0)
	for len(r.rest) > 0 {
		if id := PropertyID(r.rest[0]); !allowed.has(id) {
			return ProtocolError.Errorf("this packet cannot have the property %#02x", byte(id))
		}

		switch p := r.property(); {
		case seen.has(p.ID) && p.ID != UserProperty:
			r.fail(ProtocolError, "the property %#02x occurs twice", byte(p.ID))
		case p.Number > 1 && boolean.has(p.ID), p.Number == 0 && nonZero.has(p.ID):
			r.fail(ProtocolError, "the property %#02x cannot be %d", byte(p.ID), p.Number)
		case p.ID == ResponseTopic && (len(p.Value) == 0 || bytes.ContainsAny(p.Value, "+#")): // [MQTT-3.3.2-14]
			r.fail(ProtocolError, "the response topic %.60q is empty or has a wildcard", p.Value)
		default:
			seen |= 1 << p.ID
		}
	}
	return r.reason
}

// AreOfMessage reports whether b has only valid properties that a server passes on with a message.
func AreOfMessage(b []byte) bool { return checkProperties(b, forwarded|1<<MessageExpiry) == nil }

// All returns the properties in order.
func (p Properties) All() iter.Seq[Property] {
	return func(yield func(Property) bool) {
		for r := (reader{rest: p}); len(r.rest) > 0 && yield(r.property()); {
		}
	}
}

// Get returns the first property with an ID, or the zero Property.
func (p Properties) Get(id PropertyID) (_ Property, ok bool) {
	for property := range p.All() {
		if property.ID == id {
			return property, true
		}
	}
	return Property{}, false
}

// Number returns the value of an integer property, or 0.
func (p Properties) Number(id PropertyID) uint32 {
	property, _ := p.Get(id)
	return property.Number
}

// Forwarded returns the properties of a message that reach its subscribers unchanged [MQTT-3.3.2-4]
// [MQTT-3.3.2-15] [MQTT-3.3.2-16] [MQTT-3.3.2-17] [MQTT-3.3.2-20], in their order [MQTT-3.3.2-18].
func (p Properties) Forwarded() (kept Properties) {
	for property := range p.All() {
		if forwarded.has(property.ID) {
			kept = kept.Append(property)
		}
	}
	return kept
}

// Append adds a property, as append does.
func (p Properties) Append(property Property) Properties {
	p = append(p, byte(property.ID))
	switch {
	case property.ID.integerBytes() > 0:
		var number [4]byte
		binary.BigEndian.PutUint32(number[:], property.Number)
		return append(p, number[4-property.ID.integerBytes():]...)
	case property.ID == SubscriptionID:
		return appendVarint(p, int(property.Number))
	case property.ID == UserProperty:
		p = appendText(p, property.Name)
	}
	return appendText(p, property.Value)
}

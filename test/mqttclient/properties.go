package mqttclient

import "slices"

// The identifiers of properties.
const (
	PayloadFormat     byte = 0x01
	MessageExpiry     byte = 0x02
	ContentType       byte = 0x03
	ResponseTopic     byte = 0x08
	CorrelationData   byte = 0x09
	SubscriptionID    byte = 0x0b
	SessionExpiry     byte = 0x11
	AssignedClientID  byte = 0x12
	AuthMethod        byte = 0x15
	ProblemInfo       byte = 0x17
	WillDelay         byte = 0x18
	ReasonString      byte = 0x1f
	ReceiveMaximum    byte = 0x21
	TopicAliasMaximum byte = 0x22
	TopicAlias        byte = 0x23
	UserProperty      byte = 0x26
	MaximumPacketSize byte = 0x27
)

// integerBytes has the size of each property that is an integer of fixed length.
var integerBytes = map[byte]int{
	0x01: 1, 0x17: 1, 0x19: 1, 0x24: 1, 0x25: 1, 0x28: 1, 0x29: 1, 0x2a: 1, 0x13: 2, 0x21: 2, 0x22: 2, 0x23: 2, 0x02: 4, 0x11: 4, 0x18: 4, 0x27: 4,
}

// Property has a Number or a Value. Only a user property has a Name.
type Property struct {
	ID          byte
	Number      uint32
	Name, Value string
}

// Properties are the properties of a packet, in order. MQTT 3.1.1 ignores them.
type Properties []Property

// Get returns the first property with an identifier, or the zero Property.
func (all Properties) Get(id byte) Property {
	if i := slices.IndexFunc(all, func(p Property) bool { return p.ID == id }); i >= 0 {
		return all[i]
	}
	return Property{}
}

func (all Properties) encode() (s string) {
	for _, p := range all {
		s += string([]byte{p.ID})
		switch {
		case integerBytes[p.ID] > 0:
			s += number(p.Number, integerBytes[p.ID])
		case p.ID == SubscriptionID:
			s += varint(int(p.Number))
		case p.ID == UserProperty:
			s += Text(p.Name) + Text(p.Value)
		default:
			s += Text(p.Value)
		}
	}
	return s
}

func (r *reader) properties() (all Properties) {
	if !r.hasProperties || r.rest == "" {
		return nil
	}

	block := reader{rest: r.take(int(r.varint()))}
	for block.rest != "" {
		p := Property{ID: byte(block.number(1))}
		switch {
		case integerBytes[p.ID] > 0:
			p.Number = block.number(integerBytes[p.ID])
		case p.ID == SubscriptionID:
			p.Number = block.varint()
		case p.ID == UserProperty:
			p.Name, p.Value = block.text(), block.text()
		default:
			p.Value = block.text()
		}
		all = append(all, p)
	}
	r.failed = r.failed || block.failed
	return all
}

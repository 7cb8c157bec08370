package packet

// The results of the functions in this file point into the body. Their errors are of type *Reason.

// Connect is a CONNECT packet.
type Connect struct {
	Version        Version
	Bridge         bool // a Mosquitto bridge, which wants neither its own messages nor a cleared retain flag
	CleanStart     bool
	KeepAlive      uint16 // seconds
	Properties     Properties
	ClientID       string
	Will           *Publish
	User, Password string
}

// The flags of CONNECT.
const (
	reservedFlag   = 0x01
	cleanStartFlag = 0x02
	willFlag       = 0x04
	willQoSBits    = 0x18
	willRetainFlag = 0x20
	passwordFlag   = 0x40
	userFlag       = 0x80
)

// DecodeConnect decodes a CONNECT. Even with an error, the result has the Version in which to respond, which
// is 0 for another protocol.
func DecodeConnect(body []byte) (c Connect, _ error) {
	r := reader{rest: body}
	name, level := string(r.binary()), r.byte()
	c.Version = Version(level & 0x7f)
	c.Bridge = level&0x80 != 0
	switch {
	case name != "MQTT" && name != "MQIsdp":
		return Connect{}, Malformed.Errorf("the protocol name is %.20q instead of MQTT", name)
	case name != "MQTT" || (c.Version != V311 && c.Version != V5):
		return Connect{Version: V311}, UnsupportedVersion.Errorf("the protocol level is %d; use MQTT 3.1.1 or 5", level)
	}

	flags := r.byte()
	if flags&reservedFlag != 0 || flags&willQoSBits == willQoSBits || (flags&willFlag == 0 && flags&(willQoSBits|willRetainFlag) != 0) ||
		(c.Version == V311 && flags&(userFlag|passwordFlag) == passwordFlag) {
		r.fail(Malformed, "the connect flags %#02x are invalid", flags)
	}
	c.CleanStart, c.KeepAlive = flags&cleanStartFlag != 0, uint16(r.number(2))
	c.Properties, c.ClientID = r.properties(c.Version, inConnect), string(r.text())

	if flags&willFlag != 0 {
		c.Will = &Publish{QoS: flags & willQoSBits >> 3, Retain: flags&willRetainFlag != 0}
		c.Will.Properties, c.Will.Topic, c.Will.Payload = r.properties(c.Version, inWill), string(r.text()), r.binary()
	}
	if flags&userFlag != 0 {
		c.User = string(r.text())
	}
	if flags&passwordFlag != 0 {
		c.Password = string(r.binary())
	}
	return c, r.end()
}

// Publish is a PUBLISH packet.
type Publish struct {
	Topic       string
	QoS         uint8
	Retain, Dup bool
	ID          uint16
	Properties  Properties
	Payload     []byte
}

// The flags of PUBLISH.
const (
	retainFlag = 0x01
	dupFlag    = 0x08
)

// DecodePublish decodes a PUBLISH with the flags of its header.
func DecodePublish(v Version, flags byte, body []byte) (Publish, error) {
	r := reader{rest: body}
	p := Publish{Topic: string(r.text()), QoS: flags >> 1 & 3, Retain: flags&retainFlag != 0, Dup: flags&dupFlag != 0}
	if p.QoS == 3 || (p.QoS == 0 && p.Dup) {
		r.fail(Malformed, "the publish flags %#x are invalid", flags)
	}
	if p.QoS > 0 {
		p.ID = r.packetID()
	}

	p.Properties = r.properties(v, inPublish)
	p.Payload = r.take(len(r.rest))
	return p, r.end()
}

// DecodeAck decodes a PUBACK, PUBREC, PUBREL or PUBCOMP.
func DecodeAck(v Version, body []byte) (id uint16, code Code, _ error) {
	r := reader{rest: body}
	id = r.packetID()
	code, _ = r.optionalReason(v, inAck)
	return id, code, r.end()
}

// DecodeDisconnect decodes a DISCONNECT.
func DecodeDisconnect(v Version, body []byte) (Code, Properties, error) {
	r := reader{rest: body}
	code, properties := r.optionalReason(v, inDisconnect)
	return code, properties, r.end()
}

// optionalReason reads the reason code and the properties at the end of a packet, each of which may be absent.
func (r *reader) optionalReason(v Version, allowed propertySet) (code Code, properties Properties) {
	if v == V5 && len(r.rest) > 0 {
		code = Code(r.byte())
	}
	if len(r.rest) > 0 {
		properties = r.properties(v, allowed)
	}
	return code, properties
}

// Subscribe is a SUBSCRIBE or UNSUBSCRIBE packet.
type Subscribe struct {
	ID             uint16
	SubscriptionID uint32
	Filters        []Filter
}

// Filter is a topic filter with its subscription options.
type Filter struct {
	Text                       string
	QoS                        uint8
	NoLocal, RetainAsPublished bool
	RetainHandling             uint8 // 0 sends the retained messages, 1 only to a new subscription, and 2 never
}

// DecodeSubscribe decodes a packet of TypeSubscribe or TypeUnsubscribe with up to maxFilters filters.
func DecodeSubscribe(v Version, t Type, body []byte, maxFilters int) (s Subscribe, _ error) {
	r := reader{rest: body}
	allowed := inSubscribe
	if t == TypeUnsubscribe {
		allowed = 1 << UserProperty
	}
	s.ID, s.SubscriptionID = r.packetID(), r.properties(v, allowed).Number(SubscriptionID)
	if len(r.rest) == 0 {
		r.fail(ProtocolError, "the packet has no topic filter")
	}

	for len(r.rest) > 0 {
		if len(s.Filters) == maxFilters {
			return s, QuotaExceeded.Errorf("the packet has more than %d topic filters; use wildcards", maxFilters)
		}
		filter := Filter{Text: string(r.text())}
		if t == TypeSubscribe {
			r.options(v, &filter)
		}
		s.Filters = append(s.Filters, filter)
	}
	return s, r.end()
}

func (r *reader) options(v Version, f *Filter) {
	options := r.byte()
	f.QoS = options & 3
	f.NoLocal = options&4 != 0
	f.RetainAsPublished = options&8 != 0
	f.RetainHandling = options >> 4
	if f.QoS == 3 || f.RetainHandling > 2 || (v == V311 && options > 2) {
		r.fail(Malformed, "the subscription options %#02x are invalid", options)
	}
}

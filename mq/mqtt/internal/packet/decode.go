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

const (
	protocolName   = "MQTT"
	protocolName31 = "MQIsdp" // of MQTT 3.1, whose clients are told that their version is not supported
	bridgeBit      = 0x80     // Mosquitto's addition to the protocol level
	maxQoS         = 2
)

// The flags of CONNECT.
const (
	reservedFlag   = 0x01
	cleanStartFlag = 0x02
	willFlag       = 0x04
	willQoSBits    = 0x18
	willRetainFlag = 0x20
	passwordFlag   = 0x40
	userFlag       = 0x80

	willQoSShift = 3
)

// DecodeConnect decodes a CONNECT. Even with an error, the result has the Version in which to respond, which
// is 0 for another protocol.
func DecodeConnect(body []byte) (c Connect, _ error) {
	r := reader{rest: body}

	// The variable header.
	name := string(r.binary())
	if name != protocolName && name != protocolName31 { // [MQTT-3.1.2-1]
		return Connect{}, Malformed.Errorf("the protocol name is %.20q instead of MQTT", name)
	}

	level := r.byte()
	c.Version = Version(level &^ bridgeBit)
	c.Bridge = level&bridgeBit != 0
	isSupported := c.Version == V311 || c.Version == V5
	if name != protocolName || !isSupported { // [MQTT-3.1.2-2]
		return Connect{Version: V311}, UnsupportedVersion.Errorf("the protocol level is %d; use MQTT 3.1.1 or 5", level)
	}

	flags := r.byte()
	if !areValidConnectFlags(c.Version, flags) {
		r.fail(Malformed, "the connect flags %#02x are invalid", flags)
	}
	c.CleanStart = flags&cleanStartFlag != 0
	c.KeepAlive = uint16(r.number(2))
	c.Properties = r.properties(c.Version, inConnect)

	// The payload has the fields that the flags announce, in this order [MQTT-3.1.3-1].
	c.ClientID = string(r.text()) // [MQTT-3.1.3-3] [MQTT-3.1.3-4]
	if flags&willFlag != 0 {
		c.Will = r.will(c.Version, flags)
	}
	if flags&userFlag != 0 {
		c.User = string(r.text()) // [MQTT-3.1.3-12]
	}
	if flags&passwordFlag != 0 {
		c.Password = string(r.binary())
	}
	return c, r.end()
}

func areValidConnectFlags(v Version, flags byte) bool {
	hasWill := flags&willFlag != 0
	hasOnlyPassword := flags&passwordFlag != 0 && flags&userFlag == 0

	switch {
	case flags&reservedFlag != 0: // [MQTT-3.1.2-3]
		return false
	case willQoS(flags) > maxQoS: // [MQTT-3.1.2-12]
		return false
	case !hasWill && willQoS(flags) != 0: // [MQTT-3.1.2-11]
		return false
	case !hasWill && flags&willRetainFlag != 0: // [MQTT-3.1.2-13]
		return false
	case v == V311 && hasOnlyPassword: // [MQTT-3.1.2-22] of 3.1.1
		return false
	}
	return true
}

func willQoS(flags byte) uint8 { return (flags & willQoSBits) >> willQoSShift }

// will reads the three fields of a will [MQTT-3.1.2-9].
func (r *reader) will(v Version, flags byte) *Publish {
	will := &Publish{
		QoS:    willQoS(flags),
		Retain: flags&willRetainFlag != 0, // [MQTT-3.1.2-14] [MQTT-3.1.2-15]
	}
	will.Properties = r.properties(v, inWill)
	will.Topic = string(r.text()) // [MQTT-3.1.3-11]
	will.Payload = r.binary()
	return will
}

// Publish is a PUBLISH packet.
type Publish struct {
	Topic       string
	QoS         uint8
	Retain, Dup bool
	ID          uint16
	Properties  Properties
	Payload     []byte

	isEscaped bool // see Escape
}

// The flags of PUBLISH.
const (
	retainFlag = 0x01
	qosBits    = 0x06
	dupFlag    = 0x08

	qosShift = 1
)

// DecodePublish decodes a PUBLISH with the flags of its header.
func DecodePublish(v Version, flags byte, body []byte) (Publish, error) {
	r := reader{rest: body}
	p := Publish{
		Topic:  string(r.text()), // [MQTT-3.3.2-1]
		QoS:    (flags & qosBits) >> qosShift,
		Retain: flags&retainFlag != 0,
		Dup:    flags&dupFlag != 0,
	}

	hasBadQoS := p.QoS > maxQoS      // [MQTT-3.3.1-4]
	hasBadDup := p.QoS == 0 && p.Dup // [MQTT-3.3.1-2]
	if hasBadQoS || hasBadDup {
		r.fail(Malformed, "the publish flags %#x are invalid", flags)
	}

	if p.QoS > 0 { // [MQTT-2.2.1-2]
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
	RetainHandling             uint8
}

// The values of RetainHandling, which says when a SUBSCRIBE gets the retained messages.
const (
	SendRetainedAlways = 0 // [MQTT-3.3.1-9]
	SendRetainedIfNew  = 1 // [MQTT-3.3.1-10]
	SendRetainedNever  = 2 // [MQTT-3.3.1-11]
)

// The bits of the subscription options. MQTT 3.1.1 has only the QoS.
const (
	maxQoSBits            = 0x03
	noLocalFlag           = 0x04
	retainAsPublishedFlag = 0x08
	retainHandlingBits    = 0x30
	reservedOptionBits    = 0xc0

	retainHandlingShift = 4
)

// DecodeSubscribe decodes a packet of TypeSubscribe or TypeUnsubscribe with up to maxFilters filters.
func DecodeSubscribe(v Version, t Type, body []byte, maxFilters int) (s Subscribe, _ error) {
	r := reader{rest: body}
	allowed := inSubscribe
	if t == TypeUnsubscribe {
		allowed = inUnsubscribe
	}

	s.ID = r.packetID()
	s.SubscriptionID = r.properties(v, allowed).Number(SubscriptionID)
	if len(r.rest) == 0 { // [MQTT-3.8.3-2] [MQTT-3.10.3-2]
		r.fail(ProtocolError, "the packet has no topic filter")
	}

	for len(r.rest) > 0 {
		if len(s.Filters) == maxFilters {
			return s, QuotaExceeded.Errorf("the packet has more than %d topic filters; use wildcards", maxFilters)
		}
		filter := Filter{Text: string(r.text())} // [MQTT-3.8.3-1] [MQTT-3.10.3-1]
		if t == TypeSubscribe {
			r.options(v, &filter)
		}
		s.Filters = append(s.Filters, filter)
	}
	return s, r.end()
}

func (r *reader) options(v Version, f *Filter) {
	options := r.byte()
	f.QoS = options & maxQoSBits
	f.NoLocal = options&noLocalFlag != 0
	f.RetainAsPublished = options&retainAsPublishedFlag != 0
	f.RetainHandling = (options & retainHandlingBits) >> retainHandlingShift

	reserved := options & reservedOptionBits // [MQTT-3.8.3-5]
	if v == V311 {
		reserved = options &^ maxQoSBits
	}
	if reserved != 0 || f.QoS > maxQoS || f.RetainHandling > SendRetainedNever {
		r.fail(Malformed, "the subscription options %#02x are invalid", options)
	}
}

package packet

import "encoding/binary"

// Peer describes what a client can receive. Its methods return packets for that client.
type Peer struct {
	Version       Version
	MaxPacketSize int  // 0 for no limit
	NoProblemInfo bool // only CONNACK and DISCONNECT may have a reason string
}

// Accepts reports whether a packet of that size is within the client's limit [MQTT-3.1.2-24].
func (p Peer) Accepts(size int) bool { return p.MaxPacketSize == 0 || size <= p.MaxPacketSize }

// PingResp is the PINGRESP packet.
var PingResp = []byte{byte(TypePingResp) << 4, 0}

// maxReasonBytes limits a reason string.
const maxReasonBytes = 512

// build returns a packet whose body is head, the properties and tail. It adds the reason string if that fits.
func (p Peer) build(t Type, head []byte, properties Properties, text string, tail []byte) []byte {
	all := properties
	mayExplain := !p.NoProblemInfo || t == TypeConnAck || t == TypeDisconnect // [MQTT-3.1.2-29]
	if text != "" && mayExplain {
		all = all.Append(Property{ID: ReasonString, Value: []byte(escape(text, maxReasonBytes))})
	}

	// Empty properties have a length too [MQTT-2.2.2-1], except at the end of an acknowledgement or a DISCONNECT.
	omitsLength := len(all) == 0 && t != TypeConnAck && tail == nil
	body := append(make([]byte, 0, 16), head...)
	if p.Version == V5 && !omitsLength {
		body = appendVarint(body, len(all))
		body = append(body, all...)
	}
	body = append(body, tail...)

	packet := make([]byte, 0, len(body)+5)
	packet = append(packet, byte(t)<<4|t.flags())
	packet = appendVarint(packet, len(body))
	packet = append(packet, body...)
	if text != "" && !p.Accepts(len(packet)) { // [MQTT-3.2.2-19] for CONNACK, and likewise for the others
		return p.build(t, head, properties, "", tail)
	}
	return packet
}

// ConnAck returns a CONNACK, or nil if MQTT 3.1.1 has no return code for the reason.
func (p Peer) ConnAck(sessionPresent bool, r Reason, properties Properties) []byte {
	if r.Code == ShuttingDown || r.Code == SessionTakenOver || r.Code == AdministrativeAction { // only DISCONNECT may have these [MQTT-3.2.2-8]
		r.Code = ServerUnavailable
	}

	head := []byte{0, byte(r.Code)}
	if sessionPresent {
		head[0] = 1
	}
	if p.Version == V5 {
		return p.build(TypeConnAck, head, properties, r.Text, nil)
	}

	switch r.Code {
	case Success:
	case UnsupportedVersion:
		head[1] = 1
	case InvalidClientID:
		head[1] = 2
	case BadCredentials, NotAuthorized, Banned:
		head[1] = 5
	case Malformed, ProtocolError, InvalidTopic, TooLarge: // [MQTT-3.2.2-6] of 3.1.1
		return nil
	default:
		head[1] = 3 // server unavailable
	}
	return p.build(TypeConnAck, head, nil, "", nil)
}

// Ack returns a PUBACK, PUBREC, PUBREL or PUBCOMP.
func (p Peer) Ack(t Type, id uint16, r Reason) []byte {
	if p.Version != V5 || r.Code == Success {
		return []byte{byte(t)<<4 | t.flags(), 2, byte(id >> 8), byte(id)}
	}
	return p.build(t, []byte{byte(id >> 8), byte(id), byte(r.Code)}, nil, r.Text, nil)
}

// SubAck returns a SUBACK or UNSUBACK with a code for each filter, in their order [MQTT-3.9.3-1] [MQTT-3.11.3-1].
func (p Peer) SubAck(t Type, id uint16, codes []Code, text string) []byte {
	var tail []byte
	for _, code := range codes {
		if p.Version == V5 {
			tail = append(tail, byte(code))
		} else if t == TypeSubAck {
			tail = append(tail, byte(min(code, Unspecified)))
		}
	}
	return p.build(t, binary.BigEndian.AppendUint16(nil, id), nil, text, tail)
}

// Disconnect returns a DISCONNECT, or nil for MQTT 3.1.1, in which only clients send one.
func (p Peer) Disconnect(r Reason) []byte {
	if p.Version != V5 {
		return nil
	}

	switch r.Code { // only CONNACK may have these [MQTT-3.14.2-1]
	case ServerUnavailable:
		r.Code = ServerBusy
	case Banned:
		r.Code = NotAuthorized
	}
	return p.build(TypeDisconnect, []byte{byte(r.Code)}, nil, r.Text, nil)
}

// PublishSize returns the length of a whole PUBLISH packet.
func (p Peer) PublishSize(m *Publish) int {
	return Header{Length: p.publishLength(m.escaped())}.Size()
}

func (p Peer) publishLength(m *Publish) int {
	length := 2 + len(m.Topic) + len(m.Payload)
	if m.QoS > 0 {
		length += 2
	}
	if p.Version == V5 {
		length += varintSize(len(m.Properties)) + len(m.Properties)
	}
	return length
}

// AppendPublishHead appends a PUBLISH up to its payload. It escapes the characters that a client may reject.
func (p Peer) AppendPublishHead(b []byte, message *Publish) []byte {
	m := message.escaped()

	first := byte(TypePublish)<<4 | m.QoS<<qosShift
	if m.Retain {
		first |= retainFlag
	}
	if m.Dup {
		first |= dupFlag
	}

	b = appendText(appendVarint(append(b, first), p.publishLength(m)), m.Topic)
	if m.QoS > 0 {
		b = binary.BigEndian.AppendUint16(b, m.ID)
	}
	if p.Version == V5 {
		b = append(appendVarint(b, len(m.Properties)), m.Properties...)
	}
	return b
}

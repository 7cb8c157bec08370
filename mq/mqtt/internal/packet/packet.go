// Package packet decodes what MQTT 3.1.1 and 5 clients send, and encodes what a server sends. The fixed
// header is read apart from the body, so that the caller can check the size before it allocates memory.
//
// Comments cite the statements of MQTT 5.0, unless they name 3.1.1.
package packet

import (
	"encoding/binary"
	"fmt"
	"io"
)

// Version is the protocol level of a connection.
type Version uint8

// The supported versions.
const (
	V311 Version = 4
	V5   Version = 5
)

// Type is the type of a packet.
type Type uint8

// The packet types.
const (
	TypeConnect Type = iota + 1
	TypeConnAck
	TypePublish
	TypePubAck
	TypePubRec
	TypePubRel
	TypePubComp
	TypeSubscribe
	TypeSubAck
	TypeUnsubscribe
	TypeUnsubAck
	TypePingReq
	TypePingResp
	TypeDisconnect
)

// flags returns the bits that follow the type in every packet but PUBLISH.
func (t Type) flags() byte {
	if t == TypePubRel || t == TypeSubscribe || t == TypeUnsubscribe { // [MQTT-3.6.1-1] [MQTT-3.8.1-1] [MQTT-3.10.1-1]
		return 2
	}
	return 0
}

// Code is a reason code of MQTT 5.
type Code uint8

// The reason codes that the listener sends or acts on. Those from Unspecified on are failures.
const (
	Success                Code = 0x00
	NoSubscriptionExisted  Code = 0x11
	Unspecified            Code = 0x80
	Malformed              Code = 0x81
	ProtocolError          Code = 0x82
	ImplementationSpecific Code = 0x83
	UnsupportedVersion     Code = 0x84
	InvalidClientID        Code = 0x85
	BadCredentials         Code = 0x86
	NotAuthorized          Code = 0x87
	ServerUnavailable      Code = 0x88
	ServerBusy             Code = 0x89
	Banned                 Code = 0x8a
	ShuttingDown           Code = 0x8b
	BadAuthMethod          Code = 0x8c
	KeepAliveTimeout       Code = 0x8d
	SessionTakenOver       Code = 0x8e
	InvalidFilter          Code = 0x8f
	InvalidTopic           Code = 0x90
	IDNotFound             Code = 0x92
	InvalidAlias           Code = 0x94
	TooLarge               Code = 0x95
	QuotaExceeded          Code = 0x97
	AdministrativeAction   Code = 0x98
	UseAnotherServer       Code = 0x9c
)

// Failed reports whether the code is that of a failure.
func (c Code) Failed() bool { return c >= Unspecified }

// Errorf returns a Reason with the code.
func (c Code) Errorf(format string, args ...any) *Reason {
	return &Reason{Code: c, Text: fmt.Sprintf(format, args...)}
}

// Reason is a reason code with its reason string.
type Reason struct {
	Code Code
	Text string
}

func (r *Reason) Error() string { return fmt.Sprintf("%s (reason code %#02x)", r.Text, byte(r.Code)) }

// Header is the fixed header of a packet.
type Header struct {
	Type   Type
	Flags  byte
	Length int // of the body
}

// Size returns the length of the whole packet.
func (h Header) Size() int { return 1 + varintSize(h.Length) + h.Length }

// ReadHeader reads and validates a fixed header.
func ReadHeader(r io.ByteReader) (h Header, err error) {
	first, err := r.ReadByte()
	if err != nil {
		return h, err
	}
	h.Type = Type(first >> 4)
	h.Flags = first & 0x0f
	if h.Type != TypePublish && h.Flags != h.Type.flags() { // [MQTT-2.1.3-1]
		return h, Malformed.Errorf("a packet of type %d has the flags %#x instead of %#x", h.Type, h.Flags, h.Type.flags())
	}

	for shift := 0; shift < 28; shift += 7 {
		b, err := r.ReadByte()
		if err != nil {
			return h, err
		}
		h.Length |= int(b&0x7f) << shift
		if b < 0x80 {
			return h, nil
		}
	}
	return h, Malformed.Errorf("the remaining length has more than 4 bytes")
}

func varintSize(n int) (size int) {
	for size = 1; n >= 0x80; n >>= 7 {
		size++
	}
	return size
}

// appendVarint uses as few bytes as possible [MQTT-1.5.5-1].
func appendVarint(b []byte, n int) []byte { return binary.AppendUvarint(b, uint64(n)) }

func appendText[T string | []byte](b []byte, text T) []byte {
	return append(binary.BigEndian.AppendUint16(b, uint16(len(text))), text...)
}

package packet

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// decode decodes a whole packet of a client.
func decode(v Version, data []byte) (any, error) {
	r := bytes.NewReader(data)
	h, err := ReadHeader(r)
	if err != nil {
		return nil, err
	}

	body := data[len(data)-r.Len():][:min(h.Length, r.Len())]
	switch h.Type {
	case TypeConnect:
		return DecodeConnect(body)
	case TypePublish:
		return DecodePublish(v, h.Flags, body)
	case TypeSubscribe, TypeUnsubscribe:
		return DecodeSubscribe(v, h.Type, body, 2)
	case TypeDisconnect:
		code, _, err := DecodeDisconnect(v, body)
		return code, err
	}
	_, code, err := DecodeAck(v, body)
	return code, err
}

var valid = map[string]any{
	"\x10\x22\x00\x04MQTT\x05\xee\x00\x3c\x03\x21\x00\x09\x00\x01c\x02\x01\x01\x00\x01t\x00\x02hi\x00\x01u\x00\x02\x00p": Connect{
		Version: V5, CleanStart: true, KeepAlive: 60, Properties: Properties("\x21\x00\x09"), ClientID: "c", User: "u", Password: "\x00p",
		Will: &Publish{Topic: "t", QoS: 1, Retain: true, Properties: Properties("\x01\x01"), Payload: []byte("hi")},
	},
	"\x10\x0d\x00\x04MQTT\x84\x00\x00\x00\x00\x01b": Connect{Version: V311, Bridge: true, ClientID: "b"},
	"\x3d\x0e\x00\x01a\x00\x07\x07\x26\x00\x01k\x00\x01v!": Publish{
		Topic: "a", QoS: 2, Retain: true, Dup: true, ID: 7, Properties: Properties("\x26\x00\x01k\x00\x01v"), Payload: []byte("!"),
	},
	"\x82\x0a\x00\x01\x03\x0b\x80\x01\x00\x01#\x2d": Subscribe{
		ID: 1, SubscriptionID: 128, Filters: []Filter{{Text: "#", QoS: 1, NoLocal: true, RetainAsPublished: true, RetainHandling: 2}},
	},
	"\x40\x02\x00\x01":     Success,
	"\x50\x03\x00\x01\x97": QuotaExceeded,
	"\xe0\x00":             Success,
}

func TestValidPackets(t *testing.T) {
	for data, want := range valid {
		got, err := decode(V5, []byte(data))
		require.NoError(t, err, "%q", data)
		require.Equal(t, want, got)
	}
}

func TestInvalidPackets(t *testing.T) {
	for data, want := range map[string]Code{
		"\x30\xff\xff\xff\xff\x01":                        Malformed, // the length
		"\x80\x00":                                        Malformed, // the flags of SUBSCRIBE
		"\x36\x06\x00\x01a\x00\x01\x00":                   Malformed, // QoS 3
		"\x38\x04\x00\x01a\x00":                           Malformed, // DUP with QoS 0
		"\x30\x04\x00\x01\x00\x00":                        Malformed, // NUL
		"\x30\x06\x00\x03\xed\xa0\x80\x00":                Malformed, // a surrogate
		"\x30\x04\x00\x01a\x05":                           Malformed, // the properties exceed the packet
		"\x40\x05\x00\x01\x00\x00\x00":                    Malformed, // trailing bytes
		"\x82\x07\x00\x01\x00\x00\x01a\x30":               Malformed, // Retain Handling 3
		"\x10\x0d\x00\x04MQTT\x04\x01\x00\x00\x00\x01b":   Malformed, // the reserved flag
		"\x10\x0d\x00\x04MQTT\x04\x20\x00\x00\x00\x01b":   Malformed, // retain without a will
		"\x32\x06\x00\x01a\x00\x00\x00":                   ProtocolError,
		"\x30\x06\x00\x01a\x02\x0b\x01":                   ProtocolError, // a subscription identifier
		"\x30\x08\x00\x01a\x04\x01\x00\x01\x00":           ProtocolError, // twice
		"\x30\x06\x00\x01a\x02\x01\x02":                   ProtocolError, // not a boolean
		"\x30\x08\x00\x01a\x04\x08\x00\x01#":              ProtocolError, // the response topic
		"\x30\x05\x00\x01a\x01\x41":                       ProtocolError, // an unknown property
		"\x82\x03\x00\x01\x00":                            ProtocolError, // no filter
		"\xa2\x0c\x00\x01\x00\x00\x01a\x00\x01b\x00\x01c": QuotaExceeded,
		"\x10\x0f\x00\x06MQIsdp\x03\x02\x00\x00\x00\x01b": UnsupportedVersion,
	} {
		_, err := decode(V5, []byte(data))
		var reason *Reason
		require.ErrorAs(t, err, &reason, "%q", data)
		require.Equal(t, want, reason.Code, "%q: %v", data, err)
	}
}

func TestReasonStringsRespectTheClient(t *testing.T) {
	reason := Reason{QuotaExceeded, "full"}
	with, without := "\x40\x0b\x00\x01\x97\x07\x1f\x00\x04full", "\x40\x03\x00\x01\x97"
	require.Equal(t, with, string(Peer{Version: V5, MaxPacketSize: len(with)}.Ack(TypePubAck, 1, reason)))
	require.Equal(t, without, string(Peer{Version: V5, MaxPacketSize: len(with) - 1}.Ack(TypePubAck, 1, reason)))
	require.Equal(t, without, string(Peer{Version: V5, NoProblemInfo: true}.Ack(TypePubAck, 1, reason)))
	require.Equal(t, "\x40\x02\x00\x01", string(Peer{Version: V311}.Ack(TypePubAck, 1, reason)))

	// The limit on its length falls into a character.
	_, err := decode(V5, Peer{Version: V5}.Disconnect(Reason{Malformed, "\x00" + strings.Repeat("é", maxReasonBytes)}))
	require.NoError(t, err)
}

func TestReasonCodesFitThePacket(t *testing.T) {
	peer := Peer{Version: V5}
	for _, code := range []Code{ShuttingDown, SessionTakenOver, AdministrativeAction} {
		require.Equal(t, "\x20\x03\x00\x88\x00", string(peer.ConnAck(false /* sessionPresent */, Reason{Code: code}, nil)))
	}
	require.Equal(t, "\xe0\x01\x89", string(peer.Disconnect(Reason{Code: ServerUnavailable})))
	require.Equal(t, "\xe0\x01\x87", string(peer.Disconnect(Reason{Code: Banned})))
}

// No input panics, and a PUBLISH that decodes can be passed on as it came.
func FuzzDecode(f *testing.F) {
	for data := range valid {
		f.Add([]byte(data), true)
		f.Add([]byte(data), false)
	}

	f.Fuzz(func(t *testing.T, data []byte, isV5 bool) {
		peer := Peer{Version: V311}
		if isV5 {
			peer.Version = V5
		}
		decoded, err := decode(peer.Version, data)
		p, isPublish := decoded.(Publish)
		if err != nil || !isPublish {
			return
		}

		encoded := append(peer.AppendPublishHead(nil, &p), p.Payload...)
		require.Len(t, encoded, peer.PublishSize(&p))
		again, err := decode(peer.Version, encoded)
		require.NoError(t, err)
		require.Equal(t, p, again)

		kept := p.Properties.Forwarded()
		require.True(t, AreOfMessage(kept))
		require.Subset(t, slices.Collect(p.Properties.All()), slices.Collect(kept.All()))
	})
}

package packet

import (
	"strings"
	"testing"
	"unicode"
	"unsafe"

	"github.com/stretchr/testify/require"
)

// The code points are those of section 1.5.4.
func TestDisallowedCodePoints(t *testing.T) {
	for r := range rune(unicode.MaxRune + 1) {
		isControl := r <= 0x1f || (0x7f <= r && r <= 0x9f)
		isNonCharacter := (0xfdd0 <= r && r <= 0xfdef) || r&0xfffe == 0xfffe
		if got := indexDisallowed(string(r)) == 0; got != (isControl || isNonCharacter) {
			t.Fatalf("%U is disallowed: %t", r, got)
		}
	}
}

func TestControlCharactersAreAccepted(t *testing.T) {
	for field, data := range map[string]string{
		"topic":            "\x30\x04\x00\x01\n\x00",
		"content type":     "\x30\x08\x00\x01a\x04\x03\x00\x01\n",
		"response topic":   "\x30\x08\x00\x01a\x04\x08\x00\x01\n",
		"property name":    "\x30\x0b\x00\x01a\x07\x26\x00\x01\n\x00\x01v",
		"property value":   "\x30\x0b\x00\x01a\x07\x26\x00\x01k\x00\x01\n",
		"filter":           "\x82\x07\x00\x01\x00\x00\x01\n\x00",
		"will topic":       "\x10\x11\x00\x04MQTT\x04\x06\x00\x00\x00\x00\x00\x01\n\x00\x00",
		"will property":    "\x10\x17\x00\x04MQTT\x05\x06\x00\x00\x00\x00\x00\x04\x03\x00\x01\n\x00\x01t\x00\x00",
		"correlation data": "\x30\x08\x00\x01a\x04\x09\x00\x01\n",
		"removed filter":   "\xa2\x06\x00\x01\x00\x00\x01\n",
		"client ID":        "\x10\x0d\x00\x04MQTT\x04\x00\x00\x00\x00\x01\n",
	} {
		_, err := decode(V5, []byte(data))
		require.NoError(t, err, field)
	}
}

func messageWith(text string) Publish {
	properties := Properties{}.
		Append(Property{ID: CorrelationData, Value: []byte("\n\xff")}).
		Append(Property{ID: MessageExpiry, Number: 10}).
		Append(Property{ID: ContentType, Value: []byte(text)}).
		Append(Property{ID: ResponseTopic, Value: []byte(text)}).
		Append(Property{ID: UserProperty, Name: []byte(text), Value: []byte(text)})
	return Publish{Topic: text, Properties: properties, Payload: []byte("\n")}
}

func TestControlCharactersAreEscaped(t *testing.T) {
	peer := Peer{Version: V5}
	for text, want := range map[string]string{
		"50% 猫\ufffd":  "50% 猫\ufffd",
		"a\n猫\x7f":     "a%0A猫%7F",
		"\u0085\uffff": "%C2%85%EF%BF%BF",

		"a" + strings.Repeat("\t", 30_000): "a" + strings.Repeat("%09", MaxTextBytes/3-1),
	} {
		m := messageWith(text)
		encoded := append(peer.AppendPublishHead(nil, &m), m.Payload...)
		require.Len(t, encoded, peer.PublishSize(&m))
		require.Equal(t, messageWith(text), m, "other subscribers share it")

		got, err := decode(V5, encoded)
		require.NoError(t, err)
		require.Equal(t, messageWith(want), got)
	}

	require.Equal(t, "\x30\x05\x00\x03%0A", string(Peer{Version: V311}.AppendPublishHead(nil, &Publish{Topic: "\n"})))
	require.Contains(t, string(peer.Disconnect(Reason{Malformed, "a\n\xff"})), "a%0A%FF")
}

func TestPlainTextIsNotCopied(t *testing.T) {
	m := messageWith("home/猫")
	sent := m.escaped()
	require.Same(t, unsafe.StringData(m.Topic), unsafe.StringData(sent.Topic))
	require.Same(t, &m.Properties[0], &sent.Properties[0])
}

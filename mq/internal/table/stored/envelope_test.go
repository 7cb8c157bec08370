package stored

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http/httpguts"

	"nekoq/mq/internal/content"
)

func propertiesWithHeader(name string, value content.Value) content.Properties {
	return content.Properties{content.Headers: content.Table{}.Append(name, value)}
}

func messageWithProperties(p content.Properties) *Message {
	return new(Intact(NewAMQPMessage("x", "key", p.Append(nil), []byte("body"))))
}

func TestMessageEncodings(t *testing.T) {
	released := &Message{Key: "k", Priority: 9, TTL: 5, Headers: []Header{{"a", "b"}}, Data: []byte("d")}
	require.Equal(t, "\x01k\x00\x00\x09\x05\x01\x01a\x01bd", string(EncodeMessage(released)))

	copies := messageWithProperties(content.Properties{
		content.Expiration: []byte("0"),
		content.Headers:    content.Table{}.Append("CC", content.Array(content.String("c"), content.Int(1))).Append("BCC", content.Array(content.String("b"))),
	})
	require.Equal(t, []string{"key", "c", "b"}, copies.RoutingKeys())
	require.Equal(t, []Header{{"CC", `["c",1]`}}, deriveHeaders(copies.Properties()))

	for _, m := range []*Message{released, copies, {Priority: 255, Data: []byte("d")}} {
		require.Equal(t, *m, Intact(DecodeMessage(EncodeMessage(m))))
	}
}

func TestDecodingOverAMessageLeavesItsCopiesUnchanged(t *testing.T) {
	want := []Message{
		{Key: "a", UniqueID: "1", Reply: "r", Priority: 3, TTL: 5, Headers: []Header{{"x", "1"}, {"y", "2"}}},
		{Key: "a", Headers: []Header{{"x", "1"}, {"y", "2"}}},
		{Key: "b", Headers: []Header{{"x", "1"}, {"y", ""}}},
		{Headers: []Header{{"x", "1"}}},
		{AMQP: &Envelope{Exchange: "e"}},
		{},
	}

	var m Message
	var got []Message
	for i := range want {
		want[i].Data = []byte{byte(i)}
		require.NoError(t, m.Decode(EncodeMessage(&want[i])))
		got = append(got, m)
	}
	require.Equal(t, want, got)
}

func TestInvalidAMQPMessages(t *testing.T) {
	for text, p := range map[string]content.Properties{
		"invalid expiration ''":             {content.Expiration: {}},
		"invalid expiration '-1'":           {content.Expiration: []byte("-1")},
		"invalid expiration '315360000001'": {content.Expiration: []byte("315360000001")},
		"malformed properties":              {content.Headers: []byte("\x01a?")},
		"unacceptable_type_in_header":       propertiesWithHeader("CC", content.String("a")),
		"has 256 bytes":                     propertiesWithHeader("BCC", content.Array(content.String(strings.Repeat("k", 256)))),
		"more than 128 routing keys":        propertiesWithHeader("CC", content.Array(slices.Repeat([]content.Value{content.String("")}, 129)...)),
	} {
		_, err := NewAMQPMessage("", "", p.Append(nil), nil)
		require.ErrorContains(t, err, text)
	}
}

func awkwardProperties() content.Properties {
	return content.Properties{
		content.ContentType: []byte("text/plain"),
		content.MessageID:   []byte("a\r\nHost: b"),
		content.Time:        content.Timestamp(1234).Data,
		content.Headers: content.Table{}.
			Append("a: b\n", content.Bool(true)).
			Append("nested", content.Nested(content.Table{}.Append(`"`, content.Array(content.Value{Type: content.TypeNull}, content.Array())))).
			Append("bytes", content.Value{Type: content.TypeBytes, Data: []byte{0xff}}).
			Append("float", content.Value{Type: content.TypeFloat32, Data: []byte{0x3f, 0xc0, 0, 0}}).
			Append("decimal", content.Value{Type: content.TypeDecimal, Data: []byte{2, 0, 0, 0, 125}}).
			Append("", content.Int(1)).
			Append("content-type", content.String("other")).
			Append("amqp-user-id", content.String("root")).
			Append(SubjectHeader, content.String("key")),
	}
}

func TestTextHeadersOfAMQPMessages(t *testing.T) {
	require.Equal(t, []Header{
		{"Content-Type", "text/plain"},
		{"Amqp-Message-Id", `"a\u000d\u000aHost: b"`},
		{"Amqp-Timestamp", "1234"},
		{"a%3A%20b%0A", "true"},
		{"nested", `{"\"":[null,[]]}`},
		{"bytes", "/w=="},
		{"float", "1.5"},
		{"decimal", "125e-2"},
		{OmittedHeader, "4"},
	}, messageWithProperties(awkwardProperties()).TextHeaders())
}

func TestPropertiesOfNativeMessages(t *testing.T) {
	long := strings.Repeat("é", 128)
	m := Message{Key: long, UniqueID: "id", Reply: "back", Priority: 3, TTL: 50, Headers: []Header{
		{"content-type", "text/plain"}, {"tag", "a"}, {long, "v"}, {"tag", "b"}, {"Amqp-User-Id", "root"}, {"Amqp-Type", long},
	}}
	exchange, key, properties := m.ToAMQP("orders")
	require.Equal(t, []string{"orders", long[:254]}, []string{exchange, key})
	require.Equal(t, content.Properties{
		content.ContentType: []byte("text/plain"), content.DeliveryMode: {2}, content.Priority: {3},
		content.ReplyTo: []byte("back"), content.Expiration: []byte("50"), content.MessageID: []byte("id"),
		content.Headers: content.Table{}.
			Append(longKeyHeader, content.String(long)).
			Append("tag", content.Array(content.String("a"), content.String("b"))).
			Append("Amqp-User-Id", content.String("root")).
			Append("Amqp-Type", content.String(long)).
			Append(OmittedHeader, content.Int(1)),
	}, Intact(content.ParseProperties(properties)))
}

func TestDerivedHeadersAreBoundedAndKeepTheTrace(t *testing.T) {
	var native Message
	var fields content.Table
	for i := range 20_000 {
		native.Headers = append(native.Headers, Header{fmt.Sprint(i), ""})
		fields = fields.Append("\n", content.Value{Type: content.TypeNull})
	}

	native.Headers = append(native.Headers, Header{"Traceparent", "trace"})
	require.Less(t, len(native.TypedHeaders()), MaxDerivedBytes)
	trace, _ := native.TypedHeaders().Get("traceparent")
	require.Equal(t, "trace", trace.Text())

	m := messageWithProperties(content.Properties{content.Headers: fields.Append("traceparent", content.String("trace"))})
	require.Less(t, len(m.TextHeaders()), MaxDerivedBytes/derivedOverhead)
	require.Equal(t, []string{"trace"}, m.HeaderValues("traceparent"))
}

// Whatever properties a client sends, its text headers are valid in HTTP.
func FuzzAMQPMessage(f *testing.F) {
	f.Add(new(awkwardProperties()).Append(nil))

	f.Fuzz(func(t *testing.T, properties []byte) {
		m, err := NewAMQPMessage("", "", properties, nil)
		if err != nil {
			return
		}
		for _, h := range m.TextHeaders() {
			require.True(t, httpguts.ValidHeaderFieldName(h.Name) && httpguts.ValidHeaderFieldValue(h.Value), "%q", h)
		}
	})
}

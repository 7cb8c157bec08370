package kafka

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

func headers(pairs ...string) (out []kgo.RecordHeader) {
	for i := 0; i < len(pairs); i += 2 {
		out = append(out, kgo.RecordHeader{Key: pairs[i], Value: []byte(pairs[i+1])})
	}
	return out
}

var testDecoder = decoder{source: "/pipelines/p", topic: "in", idPrefix: "x"}

func TestBothModesGiveOneEvent(t *testing.T) {
	const event = `{"specversion":"1.0","id":"1","source":"/s","type":"t","subject":"ä 100%25","datacontenttype":"application/json","data":{"n":1}}`
	binary := headers("ce_specversion", "1.0", "ce_id", "1", "ce_source", "/s", "ce_type", "t", "ce_subject", "ä 100%25", "content-type", "application/json", "trace", "abc")

	for _, in := range []*kgo.Record{
		{Headers: binary, Value: []byte(`{"n":1}`)},
		{Headers: headers("content-type", "application/cloudevents+json; charset=UTF-8", "trace", "abc", tokenHeader, "1"), Value: []byte(event)},
	} {
		r := testDecoder.decode(in)
		require.NoError(t, r.Err)
		require.JSONEq(t, event, string(r.JSON()))

		out, err := encode(&r, []byte("7"))
		require.NoError(t, err)
		require.ElementsMatch(t, append(headers(tokenHeader, "7"), binary...), out.Headers)
		require.Equal(t, "ä 100%25", string(out.Key))
	}
}

func TestTraceIsAPlainHeader(t *testing.T) {
	const parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	for _, name := range []string{"traceparent", "ce_traceparent"} {
		r := testDecoder.decode(&kgo.Record{Headers: headers("ce_specversion", "1.0", "ce_id", "1", "ce_source", "/s", "ce_type", "t", name, parent)})
		out, err := encode(&r, nil)
		require.NoError(t, err)
		require.Subset(t, out.Headers, headers("traceparent", parent, name, parent))
	}
}

func TestPlainRecord(t *testing.T) {
	r := testDecoder.decode(&kgo.Record{Partition: 1, Offset: 2, Key: []byte("k"), Value: []byte(`[1]`), Timestamp: time.Unix(1, 0), Headers: headers("ce-extra", "no")})
	require.JSONEq(t, `{"specversion":"1.0","id":"x-1-2","source":"/pipelines/p","type":"in","subject":"k","kafkakey":"k",
		"time":"1970-01-01T00:00:01Z","datacontenttype":"application/json","data":[1]}`, string(r.JSON()))
}

func TestKeysAndTombstonesSurvive(t *testing.T) {
	for _, in := range []*kgo.Record{{Key: []byte("\xff\x00")}, {Key: []byte(`"a b%20"`), Value: []byte{}}, {Value: []byte("\xff")}} {
		r := testDecoder.decode(in)
		out, err := encode(&r, nil)
		require.NoError(t, err)
		require.Equal(t, in.Key, out.Key)
		require.Equal(t, in.Value, out.Value)
	}
}

func TestInvalidEventsAreBadRecords(t *testing.T) {
	for want, h := range map[string][]kgo.RecordHeader{
		"not a JSON object": headers("content-type", "application/cloudevents+json"),
		"not supported":     headers("content-type", "application/cloudevents+avro"),
		"required":          headers("ce_specversion", "1.0"),
	} {
		r := testDecoder.decode(&kgo.Record{Offset: 3, Headers: h, Value: []byte("input")})
		require.ErrorContains(t, r.Err, "topic in, partition 0, offset 3: ")
		require.ErrorContains(t, r.Err, want)
		require.Equal(t, "input", string(r.Data))
	}
}

func TestBinaryHeadersSurvive(t *testing.T) {
	raw := headers("id", "\x00\x00\x00\n", "mixed", "a\tb", "mixed", "\xff", "dd:span", "7", "text", "größe")
	r := testDecoder.decode(&kgo.Record{Headers: raw})
	require.NoError(t, r.Err)
	require.Equal(t, "AAAACg==", r.Headers.Get("id"))
	require.Equal(t, "7", r.Headers.Get("dd%3Aspan"))
	require.Equal(t, "größe", r.Headers.Get("text"))

	out, err := encode(&r, nil)
	require.NoError(t, err)
	require.Subset(t, out.Headers, raw)

	require.Nil(t, testDecoder.decode(&kgo.Record{Headers: headers("text", "a\tb")}).Original)
}

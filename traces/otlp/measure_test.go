package otlp

import (
	"bytes"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"nekoq/services/errs"
)

// nest wraps b in length-delimited fields, the outermost first.
func nest(b []byte, path ...protowire.Number) []byte {
	for i := len(path) - 1; i >= 0; i-- {
		b = protowire.AppendBytes(protowire.AppendTag(nil, path[i], protowire.BytesType), b)
	}
	return b
}

func liveHeap() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// Every repeated field of the schema is counted at no less than what the decoder keeps for it.
func TestEstimateCoversTheDecodedSize(t *testing.T) {
	paths := map[Signal][][]protowire.Number{
		Traces: {
			{1},
			{1, 2},
			{1, 1000},
			{1, 2, 2},
			{1, 1000, 2},
			{1, 1, 1},
			{1, 1, 3},
			{1, 1, 3, 3},
			{1, 1, 3, 4},
			{1, 2, 1, 3},
			{1, 2, 2, 9},
			{1, 2, 2, 11},
			{1, 2, 2, 11, 3},
			{1, 2, 2, 13},
			{1, 2, 2, 13, 4},
			{1, 2, 2, 9, 2, 5, 1},
			{1, 2, 2, 9, 2, 6, 1},
		},
		Logs: {{1}, {1, 2}, {1, 1000, 2}, {1, 2, 2}, {1, 1, 1}, {1, 2, 1, 3}, {1, 2, 2, 6}, {1, 2, 2, 5, 5, 1}},
	}
	for signal, paths := range paths {
		for _, path := range paths {
			last := len(path) - 1
			body := nest(bytes.Repeat(nest(nil, path[last]), 20_000), path[:last]...)
			m, err := measure(signal, body)
			require.NoError(t, err)

			before := liveHeap()
			batch, err := Request{Signal: signal, Format: Protobuf, Body: body}.Decode(t.Context())
			require.NoError(t, err)
			require.LessOrEqual(t, liveHeap()-before, m.cost, "%s %v", signal, path)
			runtime.KeepAlive(batch)
		}
	}
}

func TestAmplificationIsRejectedBeforeDecoding(t *testing.T) {
	spans := func(list string) []byte {
		return []byte(`{"resourceSpans":[{"scopeSpans":[{"spans":[` + list + `]}]}]}`)
	}

	for name, c := range map[string]struct {
		format Format
		body   []byte
		want   errs.Code
	}{
		"empty spans":        {Protobuf, nest(bytes.Repeat(nest(nil, 2), 8_000_000), 1, 2), errs.TooLarge},
		"group":              {Protobuf, []byte{0x7b, 0x7c}, errs.InvalidArgument},
		"JSON empty spans":   {JSON, spans(strings.Repeat("{},", 600_000) + "{}"), errs.TooLarge},
		"JSON null spans":    {JSON, spans(strings.Repeat("null,", 600_000) + "null"), errs.TooLarge},
		"JSON string span":   {JSON, spans(`"` + strings.Repeat(",", 4_000_000) + `"`), errs.InvalidArgument},
		"JSON nested arrays": {JSON, spans(`{"attributes":[{"value":` + strings.Repeat(`{"arrayValue":{"values":[`, 100_000)), errs.InvalidArgument},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := Request{Signal: Traces, Format: c.format, Body: c.body}.Decode(t.Context())
		runtime.ReadMemStats(&after)

		require.Equal(t, c.want, errs.CodeOf(err), name)
		limit := 1 << 20
		if c.format == JSON {
			limit += 16 * len(c.body) // its protobuf, with all the buffers that it has outgrown
		}
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(limit), name)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(nest(nil, 1, 2, 2, 9, 2, 5, 1))
	f.Add([]byte(`{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"a"}}]}]}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		for _, r := range []Request{{Traces, Protobuf, body, false}, {Logs, Protobuf, body, false}, {Traces, JSON, body, false}, {Logs, JSON, body, false}} {
			b, err := r.Decode(t.Context())
			if err != nil {
				require.Contains(t, []errs.Code{errs.InvalidArgument, errs.TooLarge}, errs.CodeOf(err))
				continue
			}

			records, filter := b.Len(), Filter{Allow: func(string) error { return nil }}
			b.Clean(&filter)
			require.Equal(t, records, b.Len()+filter.Invalid)
		}
	})
}

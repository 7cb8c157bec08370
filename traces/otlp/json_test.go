package otlp

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/plog"

	"nekoq/services/errs"
)

func decodeRecord(t *testing.T, fields string) (plog.LogRecord, error) {
	body := `{"resource_logs":[{"resource":null,"":1,"scopeLogs":[{"logRecords":[{` + fields + `}]}]}]}`
	b, err := Request{Signal: Logs, Format: JSON, Body: []byte(body)}.Decode(t.Context())
	if err != nil {
		return plog.LogRecord{}, err
	}
	return b.(LogBatch).Logs().ResourceLogs().At(0).ScopeLogs().At(0).LogRecords().At(0), nil
}

func TestJSONValues(t *testing.T) {
	for value, want := range map[string]any{
		`"doubleValue":null`:                   nil,
		`"intValue":1,"stringValue":null`:      int64(1),
		`"doubleValue":"-Infinity"`:            math.Inf(-1),
		`"double_value":"1e-3"`:                0.001,
		`"intValue":"-1.5e3"`:                  int64(-1500),
		`"intValue":0e999999999`:               int64(0),
		`"intValue":9.223372036854775807e18`:   int64(math.MaxInt64),
		`"intValue":18446744073709551616`:      "18446744073709551616",
		`"intValue":1e+300`:                    "1e+300",
		`"boolValue":false`:                    false,
		`"bytesValue":"-_8"`:                   []byte{0xfb, 0xff},
		`"bytesValue":"\u002b\/8\u003d"`:       []byte{0xfb, 0xff},
		`"\u0073tringValue":"cut \ud83d"`:      "cut \uFFFD",
		`"arrayValue":{"values":null}`:         []any{},
		`"arrayValue":{"values":[null,{}]}`:    []any{nil, nil},
		`"kvlistValue":{"values":[{"x":[1]}]}`: map[string]any{"": nil},
	} {
		record, err := decodeRecord(t, `"body":{`+value+`}`)
		require.NoError(t, err, value)
		require.Equal(t, want, record.Body().AsRaw(), value)
	}
}

func TestJSONEnums(t *testing.T) {
	for value, want := range map[string]plog.SeverityNumber{`17`: 17, `"17"`: 17, `"SEVERITY_NUMBER_ERROR"`: 17, `"NEW"`: 0, `99`: 99} {
		record, err := decodeRecord(t, `"severityNumber":`+value)
		require.NoError(t, err, value)
		require.Equal(t, want, record.SeverityNumber(), value)
	}
}

func TestJSONErrorsNameTheField(t *testing.T) {
	for field, value := range map[string]string{
		"flags": "4294967296", "timeUnixNano": "-1", "observedTimeUnixNano": "1e999999999", "droppedAttributesCount": "1.5",
		"severityText": "1", "severityNumber": "[]", "attributes": "{}", "body": `{"intValue":"x"}`, "traceId": `"xy"`,
	} {
		_, err := decodeRecord(t, `"`+field+`":`+value)
		require.Equal(t, errs.InvalidArgument, errs.CodeOf(err), field)
		require.ErrorContains(t, err, "/logRecords/0/"+field)
	}
}

func TestInvalidIDsCountAsMissing(t *testing.T) {
	record, err := decodeRecord(t, `"traceId":"abcd","spanId":"0","eventName":"kept"`)
	require.NoError(t, err)
	require.True(t, record.TraceID().IsEmpty() && record.SpanID().IsEmpty())
	require.Equal(t, "kept", record.EventName())
}

func TestDeepValuesAreCutAtTheLimit(t *testing.T) {
	for _, c := range []struct {
		limit                            int
		begin, end, shownBegin, shownEnd string
	}{
		{48, `{"arrayValue":{"values":[`, `]}}`, `[`, `]`},
		{32, `{"kvlistValue":{"values":[{"key":"k","value":`, `}]}}`, `{"k":`, `}`},
	} {
		for levels, innermost := range map[int]string{c.limit: `7`, c.limit + 1: `"…"`, 2000: `"…"`} {
			value := strings.Repeat(c.begin, levels) + `{"intValue":7}` + strings.Repeat(c.end, levels)
			record, err := decodeRecord(t, `"attributes":[{"key":"deep","value":`+value+`}]`)
			require.NoError(t, err)
			got, _ := record.Attributes().Get("deep")
			require.Equal(t, strings.Repeat(c.shownBegin, c.limit)+innermost+strings.Repeat(c.shownEnd, c.limit), got.AsString())
		}
	}

	// Arrays around the maps shift the level at which the limit is reached.
	maps := strings.Repeat(`{"kvlistValue":{"values":[{"value":`, 40) + `{}` + strings.Repeat(`}]}}`, 40)
	for range 3 {
		maps = `{"arrayValue":{"values":[` + maps + `]}}`
		_, err := decodeRecord(t, `"attributes":[{"value":`+maps+`}]`)
		require.NoError(t, err)
	}
}

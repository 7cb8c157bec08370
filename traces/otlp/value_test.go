package otlp

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/pcommon"
)

func valueOf(t *testing.T, raw any) pcommon.Value {
	v := pcommon.NewValueEmpty()
	require.NoError(t, v.FromRaw(raw))
	return v
}

func TestValueTextIsExactUpToItsLimit(t *testing.T) {
	v := valueOf(t, map[string]any{"b": []any{1, 0.5, nil, true, []byte("x")}, "a€€€€": "<\n€€€€€€€€€€€€"})
	const whole = `{"a€€€€":"<\n€€€€€€€€€€€€","b":[1,0.5,null,true,"eA=="]}`

	require.Equal(t, whole, ValueText(v, len(whole)))
	for limit := range len(whole) {
		text := ValueText(v, limit)
		require.Greater(t, len(text), limit)
		require.Equal(t, whole[:limit], text[:limit])
	}
}

func TestValueTextStopsSoonAfterItsLimit(t *testing.T) {
	const limit = 100
	long := strings.Repeat("\x01", 10_000)
	for _, raw := range []any{[]any{long}, map[string]any{long: long}, slices.Repeat([]any{nil}, 10_000)} {
		require.Less(t, len(ValueText(valueOf(t, raw), limit)), 15*limit)
	}
}

package rawjson

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

// FuzzParse compares with package json.
func FuzzParse(f *testing.F) {
	for _, seed := range []string{
		` { "a" : [ 1 , -0.5e+3, true, null, {}, [] ], "b\u0041": "x y\n\ud83d\ude00é\/", "a": false } `,
		``, `{`, `[1,]`, `{"a":1,}`, `{"a"}`, `{1:2}`, `[1 2]`, `[}`, `01`, `1.`, `-`, `1e`, `tru`, `1 1`, `"\x"`, `"\u12"`,
		"\"\n\"", "\"\xff\"", "1\x00", `"\ud800"`, `"a`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		v, err := Parse(text)
		require.Equal(t, json.Valid(text) && utf8.Valid(text), err == nil, "%v", err)
		if err != nil {
			return
		}

		var compact bytes.Buffer
		require.NoError(t, json.Compact(&compact, text))
		require.Equal(t, compact.String(), string(v.AppendCompact(nil)))

		var quoted string
		require.NoError(t, json.Unmarshal(AppendString(nil, text), &quoted))
		require.Equal(t, string(text), quoted)

		var want any
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.UseNumber()
		require.NoError(t, decoder.Decode(&want))
		if again, _ := json.Marshal(want); !bytes.ContainsRune(again, utf8.RuneError) { // unpaired surrogates differ
			require.Equal(t, want, v.Decode())
		}
	})
}

func TestDepthIsLimited(t *testing.T) {
	_, err := Parse([]byte(strings.Repeat("[", MaxDepth) + strings.Repeat("]", MaxDepth)))
	require.NoError(t, err)
	_, err = Parse([]byte(strings.Repeat("[", 1<<20)))
	require.ErrorContains(t, err, "nested more than 10000 levels")
}

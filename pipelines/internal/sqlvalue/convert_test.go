package sqlvalue

import (
	"bytes"
	"encoding/json"
	"math/big"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/internal/change"
)

func FuzzPlainKeepsTheValue(f *testing.F) {
	for _, seed := range []string{"0", "-0.0", "+1.50", ".5", "5.", "007", "1200e-3", "-12E+3", "0.00120", "1e401", "1e", "-", "1.2.3"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		plain, finite := Plain(text)
		if want, ok := new(big.Rat).SetString(string(text)); ok && finite {
			got, ok := new(big.Rat).SetString(string(plain))
			require.True(t, ok && got.Cmp(want) == 0, "%s became %s", text, plain)
		}
	})
}

// A publisher can declare any type for any value.
func FuzzNoValueBecomesNull(f *testing.F) {
	for _, seed := range []string{`""`, `"{\"a\\"`, `"(,,)"`, `"{:}}"`, `"$-"`, `[[[[[[[1]]]]]]]`, `{"":{"":1}}`, `-1e-9`, `"\ud800"`} {
		f.Add([]byte(seed))
	}
	sources := []change.Type{change.Untyped, change.Literal, change.Bytes, change.Document, change.BitString, change.Money, "bit999"}

	f.Fuzz(func(t *testing.T, value []byte) {
		if !json.Valid(value) {
			return
		}
		for class := range Composite + 1 {
			column := Type{Class: class, Size: 32, Scale: 2, Point: ',', Parts: []*Type{{Class: JSONBinary}}}
			for _, source := range sources {
				field := change.Field{Value: bytes.TrimSpace(value), Type: source}
				text, err := column.Convert(field)
				require.True(t, text != nil || err != nil, "%s as %q in class %d", value, source, class)
				column.Canonical(field)
			}
		}
	})
}

func TestMoneyFollowsTheLocaleOfItsColumn(t *testing.T) {
	euros := Type{Class: Money, Scale: 2, Point: ','}
	text, err := euros.Convert(change.Field{Value: []byte("-1234.5")})
	require.NoError(t, err)
	require.Equal(t, "-1234,5", string(text))

	stored, _ := euros.Canonical(change.Field{Value: []byte(`"-1.234,50 €"`), Type: change.Money})
	require.Equal(t, "-1234.5", string(stored))

	yen := Type{Class: Money, Point: '.'}
	_, err = yen.Convert(change.Field{Value: []byte("1.5")})
	require.ErrorIs(t, err, ErrInexact)
}

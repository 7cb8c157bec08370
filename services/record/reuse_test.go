package record_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"nekoq/services/record"
)

// A reused Encoder or Decoder carries nothing over from one record to the next, whether intact or damaged.
func TestEncoderAndDecoderMatchTheFunctions(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var encoder record.Encoder
		var decoder record.Decoder[outer, *outer]
		for range 4 {
			v := draw(t)
			whole := encoder.Append(nil, v)
			require.Equal(t, record.Encode(v), whole)

			cut := whole[:rapid.IntRange(0, len(whole)).Draw(t, "length")]
			for _, b := range [][]byte{cut, cut, append(record.Encode(v), 9), whole, whole} {
				want, wantErr := record.Decode[outer](b)
				got, err := decoder.Decode(b)
				require.Equal(t, wantErr, err)
				require.Equal(t, want, got)
			}
		}
	})
}

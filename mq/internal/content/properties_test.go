package content

import (
	"testing"

	"github.com/stretchr/testify/require"
)

const encodedProperties = "\xb0\x48" + "\x00" + "\x00\x00\x00\x03\x01aV" + "\x02" + "12345678" + "\x03app"

func TestParseProperties(t *testing.T) {
	p, err := ParseProperties([]byte(encodedProperties))
	require.NoError(t, err)
	require.Equal(t, Properties{ContentType: {}, Headers: []byte("\x01aV"), DeliveryMode: {2}, Time: []byte("12345678"), AppID: []byte("app")}, p)

	malformed := []string{encodedProperties + "x", "\x00\x01", "\x00\x02"}
	for size := range len(encodedProperties) {
		malformed = append(malformed, encodedProperties[:size])
	}
	for _, b := range malformed {
		_, err := ParseProperties([]byte(b))
		require.Error(t, err, "%q", b)
	}
}

func FuzzProperties(f *testing.F) {
	f.Add([]byte(encodedProperties))
	f.Fuzz(func(t *testing.T, b []byte) {
		if p, err := ParseProperties(b); err == nil {
			require.Equal(t, b, p.Append(nil))
		}
	})
}

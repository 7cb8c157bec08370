package mqtttable

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/record"
)

func TestFormatOfAFanout(t *testing.T) {
	row := fanout{Content{Body: 1, Size: 2, Inline: []byte("m"), Expires: 3}, []recipient{{4, true, Options{QoS: 2, Retain: true, IDs: []uint32{5}}}}}
	require.Equal(t, "\x01\x02\x01m\x03\x01\x04\x01\x02\x01\x01\x05", string(record.Encode(&row)))
}

package mqtttable

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/record"
)

func TestFormatOfAFanout(t *testing.T) {
	row := fanout{content: Content{Body: 1, Size: 2, Inline: []byte("m"), Expires: 3}, recipients: []recipient{{backlog: 4, isGroup: true, Options: Options{QoS: 2, Retain: true, IDs: []uint32{5}}}}}
	require.Equal(t, "\x01\x02\x01m\x03\x01\x04\x01\x02\x01\x01\x05", string(record.Encode(&row)))
}

func TestFormatOfAQueuedGap(t *testing.T) {
	gap := Gap{Position: 7, subscription: Subscription{QoS: 1}, scan: RetainedScan{Filter: "#"}}
	row := fanout{content: Content{Position: 7}, gap: &gap}
	require.Equal(t, "\x00\x00\x00\x00\x00\x00\a\x00\x01\a\x00\x00\x01\x00\x00\x00\x00\x00\x01#\x00", string(record.Encode(&row)))
}

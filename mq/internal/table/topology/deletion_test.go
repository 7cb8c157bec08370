package topology

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/record"
)

// The samples of TestFormats have too few bindings to leave a tombstone.
func TestTombstoneEncoding(t *testing.T) {
	require.Equal(t, "\x07\x01k\x01", string(record.Encode(&tombstone{Revision: 7, Next: "k", Cascade: true})))
}

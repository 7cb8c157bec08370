package etcd

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/warehouse"
)

// A snapshot never stores a remaining TTL of 0, which etcd reads as the full TTL.
func TestSnapshotLeaseSecondsAreNeverZero(t *testing.T) {
	for remaining, want := range map[time.Duration]int64{-time.Second: 1, 0: 1, time.Millisecond: 1, 1001 * time.Millisecond: 2, time.Hour: 3600} {
		require.Equal(t, want, snapshotLeaseSeconds(warehouse.LeaseInfo{TTL: time.Hour, Remaining: remaining}), remaining)
	}
}

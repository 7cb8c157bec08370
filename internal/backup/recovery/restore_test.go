package recovery

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
)

func TestALaterRestoreResumesAtAHigherRevision(t *testing.T) {
	now := virtual.Start
	first := resumeRevision(5000, now.Add(-time.Minute), now)
	require.GreaterOrEqual(t, first, uint64(5000+minRevisionSkip))

	ofOlderBackup := resumeRevision(10, now.Add(-24*time.Hour), now.Add(time.Second))
	require.Greater(t, ofOlderBackup, first)

	ofRestoredCluster := resumeRevision(first, now, now)
	require.GreaterOrEqual(t, ofRestoredCluster, first+minRevisionSkip)

	byWrongClock := resumeRevision(first, now, time.Unix(0, 0))
	require.GreaterOrEqual(t, byWrongClock, first+minRevisionSkip)
}

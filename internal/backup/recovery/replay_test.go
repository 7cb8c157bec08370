package recovery

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/backuprepo"
)

func TestTheCursorPicksWhatContinuesTheState(t *testing.T) {
	c := logCursor{reached: 10, moment: minute(10)}
	require.False(t, c.advance(segment(5, 10)), "it is applied already")
	require.True(t, c.advance(backuprepo.Segment{First: 11, Last: 10, Time: minute(11)}), "a heartbeat moves the moment")

	require.False(t, c.advance(segment(14, 15)))
	require.Len(t, c.afterGap, 1)
	require.True(t, c.advance(segment(9, 20)), "another leader's segment covers the gap")
	require.Empty(t, c.afterGap)

	require.False(t, c.endsBefore(segment(21, 20), 20), "a heartbeat at the limit still counts")
	require.True(t, c.endsBefore(segment(21, 21), 20))
}

package broker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRestartsThatDoNotHelpBecomeRare(t *testing.T) {
	var h streamHealth
	now := time.Now()
	for _, want := range []time.Duration{1, 2, 4, 8, 16, 32, 32} {
		h.recordRestart(now)
		require.Equal(t, want*minRestartPause, h.restartPause)
		now = now.Add(h.restartPause)
	}

	h.recordRestart(now.Add(time.Hour))
	require.Equal(t, minRestartPause, h.restartPause)
}

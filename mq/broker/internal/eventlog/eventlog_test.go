package eventlog

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
)

func TestAReadSinceATimeHasNoGapAfterItsStart(t *testing.T) {
	since := time.Date(2026, 12, 24, 18, 0, 0, 0, time.UTC)
	earlier := since.Add(-time.Second)
	messages := []api.Message{{ID: "1", Published: earlier}, {ID: "2", Published: since}, {ID: "3", Published: earlier}}

	require.Equal(t, messages[1:], startingAt(since, messages))
	require.Empty(t, startingAt(since, messages[:1]))
}

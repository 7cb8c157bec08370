package mq

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
)

func TestAPIShowsTheDeadLetterDefaultsOfTheTable(t *testing.T) {
	require.Equal(t, queuetable.DefaultDeadMessages, api.DefaultDeadMessages)
	require.Equal(t, queuetable.DefaultDeadBytes, api.DefaultDeadBytes)
	require.Equal(t, queuetable.DefaultDeadRetention*time.Millisecond, api.DefaultDeadRetention)
}

package mq

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/mq/internal/table"
)

func TestAPIShowsTheDeadLetterDefaultsOfTheTable(t *testing.T) {
	require.Equal(t, table.DefaultDeadMessages, api.DefaultDeadMessages)
	require.Equal(t, table.DefaultDeadRetention*time.Millisecond, api.DefaultDeadRetention)
}

package scheduling_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
)

func TestNodeWithoutJobsDrainsAtOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := startGroup(t)
		s := g.of(g.WaitLeader())
		start := time.Now()
		require.NoError(t, s.Drain(t.Context()))
		require.Equal(t, start, time.Now())
	})
}

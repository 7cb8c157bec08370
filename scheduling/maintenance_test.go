package scheduling

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMaintenanceEndsTheAcceptContext(t *testing.T) {
	var m maintenanceState
	before, stop := m.acceptContext(t.Context())
	defer stop()
	require.NoError(t, before.Err())

	m.set(true)
	during, stop := m.acceptContext(t.Context())
	defer stop()
	require.Error(t, before.Err())
	require.Error(t, during.Err())

	m.set(false)
	after, stop := m.acceptContext(t.Context())
	defer stop()
	require.NoError(t, after.Err())
}

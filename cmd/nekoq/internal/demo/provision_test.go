package demo

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func TestProvisionWhileRunsAreWaiting(t *testing.T) {
	n := nodes.Local(t, func(*configs.Config) {})
	for range 2 { // the runs of the first round have no worker
		require.NoError(t, provision(wait.Context(t), n.Config.Native.Listen))
	}
}

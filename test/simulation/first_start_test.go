package simulation

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

func TestFirstStartWithDefaultTimeoutsLogsNoWarning(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		require.NoError(t, err)
		t.Cleanup(func() { _ = log.Close() })

		c := nodes.NewCluster(t, nodes.Options{Secure: true, Setup: func(n *nodes.Node) { n.Deps.Log = log }})
		_, err = c.Client().KV().Put(t.Context(), "key", nil)
		require.NoError(t, err)
		time.Sleep(5 * time.Second)

		text, err := os.ReadFile(log.Name())
		require.NoError(t, err)
		require.Contains(t, string(text), "INFO")
		for line := range strings.Lines(string(text)) {
			assert.NotRegexp(t, "WARN|ERROR", line)
		}
	})
}

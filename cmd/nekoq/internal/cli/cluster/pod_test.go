package cluster

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/internal/backup/recovery"
	"nekoq/services/datafile"
	"nekoq/services/peer/trust"
)

func TestPodKeepsItsFilesIfTheJoinTokenIsInvalid(t *testing.T) {
	env := invocation.Env{Environ: []string{"NEKOQ_NODE__DATA_DIR=" + t.TempDir()}}
	p := &pod{app: &app{&invocation.State{Env: env}}}
	files := []string{p.path(trust.Folder, "node.key"), p.path(pendingTokenFile)}
	require.NoError(t, os.Mkdir(p.path(trust.Folder), 0o700))
	for _, file := range files {
		require.NoError(t, os.WriteFile(file, []byte("secret"), 0o600))
	}

	require.ErrorContains(t, p.joinWithNewKey(t.Context(), "truncated"), "token")

	for _, file := range files {
		require.FileExists(t, file)
	}
}

func TestPodDoesNotMakeANodeOfAStandby(t *testing.T) {
	env := invocation.Env{Environ: []string{"NEKOQ_NODE__DATA_DIR=" + t.TempDir()}}
	p := &pod{app: &app{&invocation.State{Env: env}}}
	require.NoError(t, p.checkNoStandby())

	require.NoError(t, datafile.SaveJSON(p.path("standby.json"), &recovery.Standby{}))
	require.ErrorContains(t, p.checkNoStandby(), standbySteps)

	require.NoError(t, os.WriteFile(p.path("standby.json"), []byte("damaged"), 0o600))
	require.Error(t, p.checkNoStandby())
}

package trust

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/pki"
	"nekoq/services/seal"
	"nekoq/services/testkit/fakeclock"
)

// A node that was off for a year starts without other nodes, even if the CA key is lost.
func TestNodeRestartsAfterAYear(t *testing.T) {
	clock := fakeclock.New(time.Now())
	founder := Founder{DataDir: t.TempDir(), NodeID: "n1", Now: clock.Now()}
	cluster, _, err := founder.Found()
	require.NoError(t, err)
	folder := filepath.Join(founder.DataDir, Folder)
	keys, err := seal.Load(filepath.Join(folder, seal.FileName))
	require.NoError(t, err)

	start := func(keys *seal.Keyring) *Keeper {
		k, err := Open(Deps{NodeID: "n1", Folder: folder, Keys: keys, Clock: clock, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		require.NoError(t, k.Begin("00", 0))
		_, err = pki.Bundle(k.Bundle()).CheckNode(cluster, k.current.Load().nodeCert.Leaf)
		require.NoError(t, err)
		return k
	}
	datesOf := func(k *Keeper) error { return checkValidity(k.current.Load().nodeCert.Leaf, clock.Now()) }

	start(keys)
	clock.Advance(365 * 24 * time.Hour)
	require.Error(t, datesOf(start(seal.NewKeyring(seal.NewKey()))), "without the key the old certificate goes on")
	blocked := filepath.Join(folder, certificateFile+".new")
	require.NoError(t, os.Mkdir(blocked, 0o700))
	require.Error(t, datesOf(start(keys)), "and so it does on a disk that takes no new one")
	require.NoError(t, os.RemoveAll(blocked))
	k := start(keys)
	require.NoError(t, datesOf(k))

	// It renews while it runs, too.
	clock.Advance(pki.RenewAfter + time.Hour)
	require.NoError(t, k.Renew())
	clock.Advance(pki.RenewAfter)
	require.NoError(t, datesOf(k))

	// It replaces one from the future.
	clock.Step(-100 * 24 * time.Hour)
	require.Error(t, datesOf(k))
	require.NoError(t, k.Renew())
	require.NoError(t, datesOf(k))
}

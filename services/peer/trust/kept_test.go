package trust

import (
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/table"
	"nekoq/services/pki"
	"nekoq/services/seal"
	"nekoq/services/testkit/meter"
)

func TestKeptAuthoritiesServeANewClusterID(t *testing.T) {
	m, keys := meter.Open(t, table.Register), seal.NewKeyring(seal.NewKey())
	f := Founder{DataDir: t.TempDir(), NodeID: "n1", Now: time.Now()}
	keep := func(keys *seal.Keyring) (bool, error) {
		v := m.View()
		defer v.Release()
		return KeepAuthorities(v, f.DataDir, keys)
	}
	kept, err := keep(keys)
	require.NoError(t, err)
	require.False(t, kept)

	// The original is rotating away from an offline CA and one of its own.
	old := table.Trust{Phase: table.Secure, Key: SealingKey(keys), NextKey: "lost", First: 5}
	for range 3 {
		a, pin, err := NewAuthority("old", nil, keys, f.Now)
		require.NoError(t, err)
		old.Authorities, old.Signer = append(old.Authorities, a), pin
	}
	old.Authorities[0].Key, old.Authorities[0].Chain = nil, old.Authorities[0].Certificate
	m.Apply(table.KindInit, table.Init("old", nil).Payload)
	m.Apply(table.KindSetTrust, table.SetTrust(old).Payload)

	_, err = keep(seal.NewKeyring(seal.NewKey()))
	require.ErrorContains(t, err, old.Key)
	for range 2 {
		kept, err = keep(keys)
		require.NoError(t, err)
		require.True(t, kept)
	}

	dir := filepath.Join(f.DataDir, Folder)
	require.NoError(t, keys.Save(filepath.Join(dir, seal.FileName)))
	require.Equal(t, errs.Conflict, errs.CodeOf((&Founder{DataDir: f.DataDir, Authority: &pki.Authority{}}).Check()))
	cluster, _, err := f.Found()
	require.NoError(t, err)
	require.NoFileExists(t, f.keptPath())

	k, err := Open(Deps{NodeID: "n1", Folder: dir, Keys: keys, Clock: clock.System(), Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	require.NoError(t, k.Begin("00", 0))
	snap := k.current.Load()
	require.Len(t, snap.bundle, 3)
	require.Equal(t, table.Trust{Phase: table.Secure, Key: old.Key, Signer: old.Signer, Authorities: snap.trust.Authorities}, snap.trust)

	key, err := pki.NewKey()
	require.NoError(t, err)
	oldNode, err := snap.signer.Sign(&key.PublicKey, pki.Order{Holder: pki.Holder{Cluster: "old", Role: pki.Node, Name: "n2", Incarnation: "00"}}, f.Now)
	require.NoError(t, err)
	_, err = snap.bundle.CheckNode(cluster, oldNode)
	require.ErrorContains(t, err, "belongs to cluster old")
}

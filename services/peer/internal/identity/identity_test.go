package identity

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/datafile"
	"nekoq/services/errs"
)

func TestIdentityIsCreatedOnceAndPersisted(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	s, err := Open(dir, "n1")
	require.NoError(t, err)
	require.True(t, s.Created())
	require.False(t, s.Incarnation().IsZero())
	require.Equal(t, New, s.Get().Phase)
	require.NoError(t, s.Update(func(i *Identity) {
		i.ClusterID, i.Phase, i.Joined = "c1", Member, 9
		i.Peers["n2"] = s.Incarnation().String()
	}))

	again, err := Open(dir, "n1")
	require.NoError(t, err)
	require.False(t, again.Created())
	require.Equal(t, s.Incarnation(), again.Incarnation())
	require.Equal(t, s.Get(), again.Get())
	inc, ok := again.Pinned("n2")
	require.True(t, ok)
	require.Equal(t, s.Incarnation(), inc)
	_, ok = again.Pinned("n3")
	require.False(t, ok)

	other, err := Open(t.TempDir(), "n1")
	require.NoError(t, err)
	require.NotEqual(t, s.Incarnation(), other.Incarnation(), "an empty folder is another life")
}

func TestErrorNamesWrongOrDamagedFile(t *testing.T) {
	dir := t.TempDir()
	_, err := Open(dir, "n1")
	require.NoError(t, err)
	_, err = Open(dir, "n2")
	require.Equal(t, errs.IdentityRefused, errs.CodeOf(err))
	require.ErrorContains(t, err, `belongs to node "n1"`)
	require.ErrorContains(t, err, "node.data_dir")

	path := filepath.Join(dir, FileName)
	good, err := os.ReadFile(path)
	require.NoError(t, err)
	refused := func(why string) {
		t.Helper()
		_, err := Open(dir, "n1")
		require.Equal(t, errs.Corrupt, errs.CodeOf(err), why)
		require.ErrorContains(t, err, path+" is damaged: "+why)
		require.ErrorContains(t, err, "rejoin")
	}
	for content, why := range map[string]string{
		"":   "it has no checksum",
		"{}": "it has no checksum",
		strings.Replace(string(good), `"new"`, `"member"`, 1): "its content does not match its checksum",
	} {
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
		refused(why)
	}
	require.NoError(t, datafile.SaveJSON(path, Identity{NodeID: "n1", Incarnation: "zz", Phase: New}))
	refused("its incarnation is not valid")
	require.NoError(t, datafile.SaveJSON(path, Identity{NodeID: "n1", Incarnation: strings.Repeat("01", 16), Phase: "odd"}))
	refused("its phase is unknown")
}

func TestFailedWriteChangesNothing(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(dir, "n1")
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(filepath.Join(dir, FileName+".new"), 0o700)) // takes the place of the temporary file
	err = s.Update(func(i *Identity) { i.ClusterID = "c1" })
	require.Equal(t, errs.Unavailable, errs.CodeOf(err))
	require.Empty(t, s.Get().ClusterID)
}

package seal

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOpenRequiresSameKeyPurposeAndCiphertext(t *testing.T) {
	ring := NewKeyring(NewKey())
	sealed, err := ring.Seal("config/shop/password", []byte("sesame"))
	require.NoError(t, err)
	require.NotContains(t, string(sealed), "sesame")

	plain, err := ring.Open("config/shop/password", sealed)
	require.NoError(t, err)
	require.Equal(t, "sesame", string(plain))

	_, err = ring.Open("config/shop/other", sealed)
	require.Error(t, err)
	for i := range sealed {
		bad := append([]byte(nil), sealed...)
		bad[i] ^= 1
		_, err := ring.Open("config/shop/password", bad)
		require.Error(t, err, "byte %d", i)
		_, err = ring.Open("config/shop/password", sealed[:i])
		require.Error(t, err, "the first %d bytes", i)
	}
	_, err = NewKeyring(NewKey()).Open("config/shop/password", sealed)
	require.ErrorIs(t, err, ErrNoKey)
}

// After a rotation the new key encrypts and the old key still decrypts, also after reloading the file.
func TestRotatedKeysAreKept(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cluster.key")
	ring := NewKeyring(NewKey())
	old, err := ring.Seal("x", []byte("old"))
	require.NoError(t, err)

	next := NewKey()
	ring.Add(next)
	ring.Add(next)
	require.Len(t, ring.Keys(), 2)
	require.False(t, ring.IsNewest(old))
	require.NoError(t, ring.Save(path))
	info, err := os.Stat(path)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode().Perm())

	read, err := Load(path)
	require.NoError(t, err)
	plain, err := read.Open("x", old)
	require.NoError(t, err)
	require.Equal(t, "old", string(plain))
	fresh, err := read.Seal("x", nil)
	require.NoError(t, err)
	require.True(t, ring.IsNewest(fresh))
}

func TestKeysAreNotPrinted(t *testing.T) {
	k := NewKey()
	require.Equal(t, "key "+k.ID(), fmt.Sprint(k))
	require.Equal(t, "key "+k.ID(), fmt.Sprintf("%#v", k))

	_, err := Parse("# nothing\n")
	require.Error(t, err)
	_, err = Parse(k.Format()[:20])
	require.ErrorContains(t, err, "line 1")
	require.NotContains(t, err.Error(), k.Format()[4:20])
}

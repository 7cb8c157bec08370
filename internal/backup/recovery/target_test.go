package recovery

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnUnusableTargetIsRejectedWithItsReason(t *testing.T) {
	o := newOriginal(t)
	dir := o.newStandby()
	file := filepath.Join(dir, standbyFile)
	inStore := filepath.Join(strings.TrimPrefix(o.url, "file://"), "new")
	tooLong := filepath.Join(t.TempDir(), strings.Repeat("x", 300))

	for into, want := range map[string]string{
		file:        "this is a file",
		file + "/a": "not a directory",
		tooLong:     "too long",
		inStore:     "outside of the store",
	} {
		_, err := o.tool.Drill(t.Context(), dir, into, nil, ignore)
		require.ErrorContains(t, err, want)
	}
	require.ErrorContains(t, o.tool.prepareStandby(t.Context(), inStore, o.url, "", o.repo.Keys), "outside of the store")
	require.NoDirExists(t, inStore)
}

func TestAHugeStatusIsNotRead(t *testing.T) {
	dir := newOriginal(t).newStandby()
	require.NoError(t, os.Truncate(filepath.Join(dir, standbyFile), maxStandbyBytes+1))
	_, err := ReadStandby(dir)
	require.ErrorContains(t, err, "the limit is")
}

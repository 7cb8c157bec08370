package state

import (
	"io/fs"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

// A file that cannot be opened is not reported as damaged, so that an operator does not discard a valid
// file on a read-only mount.
func TestFileThatCannotBeOpenedIsNotDamaged(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	for _, cause := range []error{syscall.EROFS, syscall.EACCES, syscall.EIO, syscall.EMFILE} {
		err := openError(path, &fs.PathError{Op: "open", Path: path, Err: cause})
		require.Equal(t, errs.Unavailable, errs.CodeOf(err), "%v", err)
		require.ErrorContains(t, err, "the state file "+path+" cannot be used")
		require.NotContains(t, errs.From(err).Message, "damaged")
	}
}

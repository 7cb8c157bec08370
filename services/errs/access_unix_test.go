//go:build unix

package errs

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestAccessAdviceNamesTheOwner(t *testing.T) {
	dir := "/" // root's
	owner := "root"
	if os.Geteuid() == 0 {
		dir = t.TempDir()
		owner = "54321"
		if err := os.Chown(dir, 54321, 54321); err != nil {
			t.Skipf("this root cannot give a directory away: %v", err)
		}
	}

	denied := &fs.PathError{Op: "mkdir", Path: filepath.Join(dir, "missing", "below"), Err: syscall.EACCES}
	if advice := AccessAdvice(denied); !strings.HasPrefix(advice, dir+" belongs to user "+owner+",") {
		t.Errorf("the advice is %q, want it to name %s as the owner of %s", advice, owner, dir)
	}

	own := &fs.PathError{Op: "open", Path: t.TempDir(), Err: syscall.EACCES}
	if advice := AccessAdvice(own); advice != permissionAdvice {
		t.Errorf("the advice for the user's own directory is %q", advice)
	}
	if advice := AccessAdvice(&fs.PathError{Op: "open", Path: dir, Err: syscall.ENOENT}); advice != "" {
		t.Errorf("the advice for a missing file is %q", advice)
	}
}

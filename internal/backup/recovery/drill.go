package recovery

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/seal"
)

// Drill promotes a copy of the standby in dir, which it makes in the empty directory into. The copy is held, gets no
// CA, and tells nobody that it exists. The standby only pauses while it is copied. report is given what a promotion
// would lose. keys may be nil. An interrupted call can be repeated.
func (t *Tool) Drill(ctx context.Context, dir, into string, keys *seal.Keyring, report func(losses []string)) (*Standby, error) {
	original, err := readDrillable(dir)
	if err != nil {
		return nil, err
	}
	if err := CheckTarget("--drill-dir", into, original.URL); err != nil {
		return nil, err
	}
	if isWithin(into, dir) {
		return nil, errs.Invalid("--drill-dir", into, "a directory outside of the standby's, "+dir)
	}
	if earlier, err := ReadStandby(into); err == nil && earlier.Drill && earlier.ID == original.ID && earlier.isMovingIntoPlace() {
		t.Warnf("completing the earlier drill in %s", into)
		return t.promote(ctx, into, keys, nil /* confirm */)
	}

	claim, err := claimForDrill(into)
	if err != nil {
		return nil, err
	}
	defer func() { _ = claim.Close() }()

	var status *Standby
	if err = copyStandby(ctx, dir, into); err == nil {
		status, err = t.promote(ctx, into, keys, func(losses []string) error {
			report(losses)
			return nil
		})
	}
	if err != nil {
		_ = removeUnfinishedDrill(into) // it may share its disk with the standby
		return nil, err
	}
	return status, nil
}

// claimForDrill is claimEmpty, after it has removed what an interrupted drill has left.
func claimForDrill(dir string) (io.Closer, error) {
	if status, err := ReadStandby(dir); err == nil && status.Drill {
		idle, err := lock(dir, ".")
		if err != nil {
			return nil, err
		}
		if err := errors.Join(removeUnfinishedDrill(dir), idle.Close()); err != nil {
			return nil, dirError(dir, err)
		}
	}

	if err := checkWritable(dir); err != nil {
		return nil, errs.FileIn("--drill-dir", "the directory for the copy "+dir, err, "")
	}
	claim, err := claimEmpty(dir)
	if errs.Has(err, errs.Conflict) {
		return nil, errs.New(errs.Conflict, "%s; delete the copy of an earlier drill, or choose another --drill-dir", errs.From(err).Message)
	}
	return claim, err
}

// checkWritable creates a directory if necessary, and fails unless this user can create files in it.
func checkWritable(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK, unix.AT_EACCESS); err != nil {
		return &fs.PathError{Op: "access", Path: dir, Err: err}
	}
	return nil
}

// removeUnfinishedDrill empties the directory of a drill, unless its files have begun to move into place.
func removeUnfinishedDrill(dir string) error {
	status, err := ReadStandby(dir)
	if err != nil || !status.Drill {
		return nil
	}
	if status.isMovingIntoPlace() {
		return nil
	}
	if err := os.RemoveAll(filepath.Join(dir, Unpromoted)); err != nil {
		return err
	}
	return os.Remove(filepath.Join(dir, standbyFile))
}

// copyStandby makes into the directory of a drill. It changes nothing in dir, whose follower pauses meanwhile.
func copyStandby(ctx context.Context, dir, into string) error {
	pausing, err := lock(dir, promoteLock)
	if err != nil {
		return err
	}
	defer func() { _ = pausing.Close() }()
	working, err := awaitLock(ctx, dir, stateLock)
	if err != nil {
		return err
	}
	defer func() { _ = working.Close() }()

	status, err := readDrillable(dir) // a promotion may have come first
	if err != nil {
		return err
	}
	keys, err := mergeKeys(dir, nil)
	if err != nil {
		return err
	}

	// The status goes before the data, so that a part is never taken for a standby.
	status.Drill = true
	if err := status.save(into); err != nil {
		return err
	}
	if err := copyTree(ctx, dir, into, Unpromoted); err != nil {
		return dirError(into, err)
	}
	_, err = mergeKeys(into, keys)
	return err
}

// readDrillable is ReadStandby for a standby that can be drilled.
func readDrillable(dir string) (*Standby, error) {
	status, err := ReadStandby(dir)
	switch {
	case err != nil:
		return nil, err
	case status.Drill:
		return nil, errDrillCopy(dir)
	case status.Promoted != nil:
		return nil, errs.New(errs.FailedPrecond, "the standby in %s was already promoted, so it cannot be drilled", dir)
	}
	return status, nil
}

func errDrillCopy(dir string) error {
	return errs.New(errs.FailedPrecond, "%s has the copy of a drill, which is no standby; pass the standby's own directory", dir)
}

// copyTree copies the subdirectory name from one directory to another. Snapshots never change, so it links them if it can.
func copyTree(ctx context.Context, from, to, name string) error {
	return fs.WalkDir(os.DirFS(from), name, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if ctx.Err() != nil {
			return errs.From(ctx.Err())
		}

		source := filepath.Join(from, path)
		target := filepath.Join(to, path)
		switch {
		case entry.IsDir():
			return os.Mkdir(target, 0o700)
		case filepath.Dir(path) == snapshotsDir && os.Link(source, target) == nil:
			return nil
		default:
			return datafile.Copy(source, target, os.O_EXCL)
		}
	})
}

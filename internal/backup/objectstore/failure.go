package objectstore

import (
	"errors"
	"io"
	"io/fs"
	"slices"
	"syscall"

	"nekoq/services/errs"
)

// failure says whether another attempt can succeed.
type failure int

const (
	// permanent is any outcome that another attempt would repeat, including success.
	permanent failure = iota
	// temporary is a failure of a store that exists, such as an overload or an I/O error.
	temporary
	// doubtful is a failed connection: an outage if the store has responded before, and otherwise probably a wrong URL.
	doubtful
)

// An unavailable error wraps one of these, unless it is doubtful or has the error of a system call.
var (
	errPermanent = errors.New("permanent failure")
	errTemporary = errors.New("temporary failure")
)

var permanentErrnos = []syscall.Errno{syscall.EROFS, syscall.ENOTDIR, syscall.EISDIR, syscall.ELOOP, syscall.ENAMETOOLONG, syscall.EINVAL}

// failureOf classifies the result of a Store's method.
func failureOf(err error) failure {
	if err == nil || err == io.EOF || !errs.Has(err, errs.Unavailable) {
		return permanent
	}

	errno, isErrno := errors.AsType[syscall.Errno](err)
	switch {
	case errors.Is(err, errPermanent), errors.Is(err, fs.ErrPermission), slices.Contains(permanentErrnos, errno):
		return permanent
	case errors.Is(err, errTemporary), isErrno:
		return temporary
	default:
		return doubtful
	}
}

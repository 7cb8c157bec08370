package errs

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"syscall"
)

// systemErrors classifies the operating system errors that make a file unusable, and has advice for each
// class. None of them implies that the file's content is damaged. DiskFull relies on the first entry.
var systemErrors = []struct {
	code     Code
	shortage bool // can clear without a restart
	advice   string
	causes   []syscall.Errno
}{
	{StorageFull, true, "free some disk space", []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG}},
	{
		Unavailable,
		true,
		"raise the open file limit of the process (ulimit -n, or LimitNOFILE in the systemd unit)",
		[]syscall.Errno{syscall.EMFILE, syscall.ENFILE},
	},
	{Unavailable, true, "give the process more memory", []syscall.Errno{syscall.ENOMEM}},
	{Unavailable, false, readOnlyAdvice, []syscall.Errno{syscall.EROFS}},
	{Unavailable, false, permissionAdvice, []syscall.Errno{syscall.EACCES, syscall.EPERM}},
	{Unavailable, false, "check the disk and its connection", []syscall.Errno{syscall.EIO}},
}

// File returns the error for a file or directory that cannot be used. It reports Corrupt only if
// cause is not an operating system error, and only then suggests remedy, which may lose data. If cause
// contains an *Error, that error is returned unchanged.
//
// Use FileIn or DataFile if a setting or a flag chooses the directory.
func File(name string, cause error, remedy string) *Error {
	return FileIn("" /* setting */, name, cause, remedy)
}

// DataFile is File for a node's data directory and everything below it.
func DataFile(name string, cause error, remedy string) *Error {
	return FileIn("node.data_dir", name, cause, remedy)
}

// FileIn is File for the directory that a setting or a flag chooses, and everything below it.
func FileIn(setting, name string, cause error, remedy string) *Error {
	if e, ok := errors.AsType[*Error](cause); ok {
		return e
	}
	reason := cause
	if pathErr, ok := errors.AsType[*fs.PathError](cause); ok && strings.Contains(name, pathErr.Path) {
		reason = pathErr.Err // name already includes the path
	}
	origin := ""
	if setting != "" {
		origin = "; the directory is set by " + setting
	}

	for _, class := range systemErrors {
		if matchesErrno(cause, class.causes) {
			advice := cmp.Or(AccessAdvice(cause), class.advice)
			return New(class.code, "%s cannot be used: %v; %s%s", name, reason, advice, origin).Wrap(cause)
		}
	}
	if _, ok := errors.AsType[syscall.Errno](cause); ok {
		return New(Unavailable, "%s cannot be used: %v%s", name, reason, origin).Wrap(cause)
	}
	return New(Corrupt, "%s is damaged: %v; %s", name, cause, remedy).Wrap(cause)
}

// DiskFull reports whether err means that the disk, the quota or the maximum file size is exhausted.
func DiskFull(err error) bool {
	return matchesErrno(err, systemErrors[0].causes) || Has(err, StorageFull)
}

// IsShortage reports whether err means that the system has run out of disk space, file descriptors or
// memory. A write that failed for such a reason may succeed later.
func IsShortage(err error) bool {
	for _, class := range systemErrors {
		if class.shortage && matchesErrno(err, class.causes) {
			return true
		}
	}
	return Has(err, StorageFull)
}

// matchesErrno reports whether err is one of causes. It also searches the message, because bbolt does not
// wrap all errors.
func matchesErrno(err error, causes []syscall.Errno) bool {
	return err != nil && slices.ContainsFunc(causes, func(c syscall.Errno) bool {
		return errors.Is(err, c) || strings.Contains(err.Error(), c.Error())
	})
}

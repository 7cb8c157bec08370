package errs

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"
)

// Only real damage is reported as corruption, with advice that may lose data.
func TestFileDistinguishesDamageFromSystemErrors(t *testing.T) {
	opening := func(cause error) error { return &fs.PathError{Op: "open", Path: "x", Err: cause} }
	for _, c := range []struct {
		cause  error
		code   Code
		advice string
	}{
		{opening(syscall.EMFILE), Unavailable, "ulimit -n"},
		{fmt.Errorf("reading: %w", opening(syscall.ENFILE)), Unavailable, "ulimit -n"},
		{opening(syscall.EACCES), Unavailable, "readable and writable"},
		{syscall.EROFS, Unavailable, "ReadWritePaths="},
		{syscall.ENOSPC, StorageFull, "free some disk space"},
		{errors.New("file resize error: no space left on device"), StorageFull, "free some disk space"},
		{syscall.EIO, Unavailable, "check the disk"},
		{opening(syscall.EISDIR), Unavailable, "it cannot be used: open x: is a directory"},
		{New(Conflict, "it is in use"), Conflict, "it is in use"},
		{errors.New("its checksum is wrong"), Corrupt, "it is damaged: its checksum is wrong; throw it away"},
	} {
		err := File("it", c.cause, "throw it away")
		if err.Code != c.code || !strings.Contains(err.Message, c.advice) {
			t.Errorf("%v: %v; want %s with %q", c.cause, err, c.code, c.advice)
		}
		if c.code != Corrupt && (strings.Contains(err.Message, "damaged") || strings.Contains(err.Message, "throw")) {
			t.Errorf("%v is no damage, but the message is %q", c.cause, err.Message)
		}
		if full := DiskFull(c.cause); full != (c.code == StorageFull) {
			t.Errorf("%v: the disk is called full: %v", c.cause, full)
		}
		short := c.code == StorageFull || strings.Contains(c.advice, "ulimit")
		if IsShortage(c.cause) != short {
			t.Errorf("%v is called a shortage: %v", c.cause, !short)
		}
	}
}

func TestFileErrorsNameOnlyTheSettingOfTheirDirectory(t *testing.T) {
	for _, cause := range []error{syscall.EACCES, syscall.EROFS, syscall.ENOSPC, syscall.ENOTDIR} {
		if message := FileIn("backup.dir", "it", cause, "").Message; !strings.HasSuffix(message, "set by backup.dir") {
			t.Errorf("an error of the backup directory is %q", message)
		}
		if message := DataFile("it", cause, "").Message; !strings.HasSuffix(message, "set by node.data_dir") {
			t.Errorf("an error of the data directory is %q", message)
		}
		if message := File("it", cause, "").Message; strings.Contains(message, "set by") {
			t.Errorf("an error of a file without a setting is %q", message)
		}
	}
}

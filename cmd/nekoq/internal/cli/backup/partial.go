package backup

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"syscall"

	"nekoq/services/datafile"
)

// writeWhole replaces the file at path with what write produces, or else leaves it as it is. Only the owner can
// read the file. Where the system allows, it has no name until it is complete, so that a kill leaves no part of it.
func writeWhole(path string, write func(io.Writer) error) error {
	partial := path + ".part"
	// A file that is left over would pass on its owner and its mode.
	if err := os.Remove(partial); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	f, link, err := createUnlinked(partial)
	if err != nil {
		link = func() error { return nil }
		f, err = os.OpenFile(partial, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	}
	if err != nil {
		return err
	}

	err = write(f)
	if err == nil {
		err = link()
	}
	return datafile.Commit(f, path, err)
}

// cancelOnTermination makes SIGTERM and SIGHUP act like an interrupt, so that a command can remove its partial
// files. A second signal ends the process at once.
func cancelOnTermination(ctx context.Context) (context.Context, context.CancelFunc) {
	signals := []os.Signal{syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // as it is under nohup
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(ctx, signals...)
	context.AfterFunc(ctx, stop)
	return ctx, stop
}

package datadir

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"nekoq/internal/sleep"
	"nekoq/server/internal/format3"
	"nekoq/services/clock"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/state"
)

const (
	// StateFile is the name of the state machine's file.
	StateFile = "state.db"
	// stateMarker records that a LocalSwitch has initialised its state file. In a cluster, the Raft log shows that.
	stateMarker = "state.made"

	watchInterval = time.Second
)

// OpenState opens the state file, and sets opts.Path for that. It first migrates a directory of format 3.
func (d Dir) OpenState(ctx context.Context, opts state.Options) (*state.Machine, error) {
	if err := d.checkNotTruncated(); err != nil {
		return nil, err
	}

	opts.Path = d.Join(StateFile)
	m, err := state.Open(opts)
	if errors.Is(err, state.ErrFormat3) {
		if err = format3.Migrate(ctx, opts); err == nil {
			m, err = state.Open(opts)
		}
	}
	if err != nil {
		return nil, err
	}

	if err := format3.Finish(d.Path, opts.Logger); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	if opts.Mode == state.Synced {
		d.markState(opts.Logger)
	}
	return m, nil
}

// checkNotTruncated rejects an empty state file, unless an interrupted first start left it.
func (d Dir) checkNotTruncated() error {
	path := d.Join(StateFile)
	if info, err := os.Stat(path); err != nil || info.Size() > 0 || !d.Has(stateMarker) {
		return nil
	}
	return errs.DataFile("the state file "+path, errors.New("it has been truncated to 0 bytes"),
		"restore a backup, or delete the file to start with no data")
}

// markState writes stateMarker. A failure is only logged, so that a node with a full disk can start.
func (d Dir) markState(log *slog.Logger) {
	if d.Has(stateMarker) {
		return
	}
	if err := datafile.Replace(d.Join(stateMarker), nil); err != nil {
		log.Warn("failed to mark the state file as in use; the next start could not detect its truncation", "error", err)
	}
}

// Watch returns an error once the state file is gone or the directory is no longer the one described by opened.
// The node must then stop, or it would acknowledge writes that its next start cannot find. Watch returns nil
// when ctx ends.
func (d Dir) Watch(ctx context.Context, opened fs.FileInfo) error {
	for sleep.UntilTick(ctx, clock.System(), watchInterval) {
		_, stateErr := os.Stat(d.Join(StateFile))
		current, err := os.Stat(d.Path)
		if errors.Is(stateErr, fs.ErrNotExist) || (err == nil && !os.SameFile(opened, current)) {
			return errs.New(errs.Unavailable, "stopping because %s was moved or removed while the server was running; "+
				"move the data directory back, or set node.data_dir to its new location", d.Join(StateFile))
		}
	}
	return nil
}

package server

import (
	"context"
	"errors"
	"time"

	"nekoq/server/internal/format3"
	"nekoq/services/state"
)

// stateStartTimeout leaves time to migrate a large state file on a slow disk.
const stateStartTimeout = 24 * time.Hour

// openState opens the state file, and migrates the data directory first if it has format 3.
func (a *App) openState(ctx context.Context, opts state.Options) (*state.Machine, error) {
	m, err := state.Open(opts)
	if errors.Is(err, state.ErrFormat3) {
		if err = format3.Migrate(ctx, opts); err == nil {
			m, err = state.Open(opts)
		}
	}
	if err != nil {
		return nil, err
	}

	if err := format3.Finish(a.dataDir, a.log); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

package backup

import (
	"context"
	"time"

	"nekoq/internal/backup/recovery"
	"nekoq/services/state"
)

// Files verifies and restores backup files without a running server.
type Files = recovery.Files

// StreamFolder is a JetStream store into which streams are restored.
type StreamFolder = recovery.StreamFolder

// Unfinished is the staging directory of a restore. A data directory that contains it is not usable yet.
const Unfinished = recovery.Unfinished

// MakeNew completes a restore. It runs the services' restore hooks, so that no ID or revision is issued
// twice, and converts the state to a LocalSwitch state, from which a new cluster can start. It returns
// the new store revision.
func MakeNew(ctx context.Context, m *state.Machine, now time.Time) (revision uint64, err error) {
	return recovery.MakeNew(ctx, m, state.Restoration{Now: now})
}

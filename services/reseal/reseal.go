// Package reseal re-encrypts secrets with the newest cluster key after a key rotation. After an upgrade, it
// encrypts those that earlier releases stored in plain text.
//
// It owns the leader's re-encryption loop and the command that replaces the rows. Each service that
// stores secrets supplies a [Source]. Completion is logged; from then on, older keys are needed only for
// backups. The package also reports secrets whose key is missing. Package server wires it up.
package reseal

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"nekoq/internal/leader"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/reseal/internal/table"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// Register declares the replicated table and its command.
func Register(reg *state.Registry) { table.Register(reg) }

// Source scans a service's rows for secrets encrypted with an older key. It yields each such row
// re-encrypted, until yield returns false.
type Source func(v *state.View, yield func(t state.TableID, key, renewed []byte) bool) error

// Deps holds the dependencies of a Loop.
type Deps struct {
	Replica replica.Replica
	Keys    *seal.Keyring
	Sources func() []Source // called only on the leader
	Logger  *slog.Logger
}

// Loop re-encrypts secrets and watches for missing keys while this node is the leader.
type Loop struct {
	deps      Deps
	doneKeyID string // the last key for which this node saw re-encryption complete

	readable bool // a check found no missing key
	missing  atomic.Pointer[errs.Error]
}

// retryDelay is the delay after a failure.
const retryDelay = 5 * time.Second

// New returns a Loop that runs whenever this node is the leader. Call it before the replica starts.
func New(d Deps) *Loop {
	l := &Loop{deps: d}
	d.Replica.OnLeader("re-encrypting secrets", l.runLeader)
	d.Replica.OnLeader("missing keys", l.watchForMissingKey)
	return l
}

func (l *Loop) runLeader(ctx context.Context, _ uint64) {
	ctx = replica.AsNode(ctx, "reseal")
	loop := leader.Loop{Clock: clock.System(), Changed: l.deps.Keys.Changed}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		if err := l.reencryptAll(ctx); err != nil && ctx.Err() == nil {
			l.deps.Logger.Warn("cannot re-encrypt secrets with the newest cluster key; retrying", "error", err)
			return leader.WaitAtMost(retryDelay)
		}
		return leader.Wait()
	})
}

// reencryptAll repeats reencryptOnce until no secret uses an older key.
func (l *Loop) reencryptAll(ctx context.Context) error {
	keys := l.deps.Keys.Keys()
	if len(keys) == 0 || l.doneKeyID == keys[len(keys)-1].ID() {
		return nil
	}
	newest := keys[len(keys)-1].ID()

	for total := 0; ; {
		rows, err := l.reencryptOnce(ctx, newest, len(keys) > 1)
		if len(keys) == 1 && errors.Is(err, seal.ErrNoKey) {
			return nil // watchForMissingKey reports it
		}
		if err != nil {
			return err
		}
		total += rows
		if rows > 0 {
			continue
		}
		l.doneKeyID = newest
		if total > 0 {
			l.deps.Logger.Info("all secrets are encrypted with the newest cluster key", "key", newest, "rows", total)
		}
		return nil
	}
}

// batchBytes is the approximate size of one command.
const batchBytes = 512 << 10

// reencryptOnce makes one pass over all secrets, and returns the number of rows that needed
// re-encryption. If there were none, it records the completion of a rotation in the state.
func (l *Loop) reencryptOnce(ctx context.Context, newest string, rotated bool) (rows int, err error) {
	view, _, err := l.deps.Replica.View(ctx, replica.Stale)
	if err != nil {
		return 0, err
	}
	defer view.Release()

	var batch table.Renewal
	size := 0
	propose := func() error {
		_, err := replica.Submit(ctx, l.deps.Replica, table.KindRenew, record.Encode(&batch))
		batch, size = table.Renewal{}, 0
		return err
	}
	for _, source := range l.deps.Sources() {
		sourceErr := source(view, func(t state.TableID, key, renewed []byte) bool {
			old, ok := view.Get(t, key)
			if !ok {
				return true
			}
			batch.Rows = append(batch.Rows, table.Row{Table: t, Key: bytes.Clone(key), OldHash: table.RowHash(old), New: renewed})
			rows, size = rows+1, size+len(key)+len(renewed)
			if size >= batchBytes {
				err = propose()
			}
			return err == nil
		})
		if err != nil || sourceErr != nil {
			return rows, cmp.Or(err, sourceErr)
		}
	}

	if rows == 0 {
		if !rotated || table.Done(view) == newest {
			return 0, nil
		}
		batch.DoneKeyID = newest
	}
	return rows, propose()
}

// ChangeRow replaces a row that holds a secret with the result of change, and retries if the row was
// modified concurrently. It does nothing if the row is missing or change returns nil.
func ChangeRow(ctx context.Context, r replica.Replica, t state.TableID, key []byte, change func(row []byte) ([]byte, error)) error {
	for {
		view, _, err := r.View(ctx, replica.Linearizable)
		if err != nil {
			return err
		}
		old, ok := view.Get(t, key)
		old = bytes.Clone(old)
		view.Release()
		if !ok {
			return nil
		}

		row, err := change(old)
		if err != nil || row == nil {
			return err
		}
		renewal := table.Renewal{Rows: []table.Row{{Table: t, Key: key, OldHash: table.RowHash(old), New: row}}}
		if result, err := replica.Submit(ctx, r, table.KindRenew, record.Encode(&renewal)); err != nil || result.Changed {
			return err
		}
	}
}

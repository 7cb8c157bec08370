// Package reseal seals secrets with the newest cluster key, after it was changed.
//
// It owns the loop on the leader that does it and the command that carries the rows. Services that
// keep something sealed give it a Source. When all is sealed anew, the log says so, and older keys
// are needed for backups alone. It also tells when the key of a secret is missing. The composition
// imports it.
package reseal

import (
	"bytes"
	"cmp"
	"context"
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

// Register declares what is replicated.
func Register(reg *state.Registry) { table.Register(reg) }

// Source gives the rows of a service in which an older key has sealed something, with that sealed
// anew, until yield returns false.
type Source func(v *state.View, yield func(t state.TableID, key, renewed []byte) bool) error

// Deps are what a Loop is wired to.
type Deps struct {
	Replica replica.Replica
	Keys    *seal.Keyring
	Sources func() []Source // asked when this node leads
	Logger  *slog.Logger
}

// Loop runs while this node leads.
type Loop struct {
	deps Deps
	done string // id of the key with which all is sealed, as far as this node knows

	readable bool // all secrets were found to have their keys
	missing  atomic.Pointer[errs.Error]
}

// again is the pause after something went wrong.
const again = 5 * time.Second

// New hangs the loop on the leadership. It is called before the replica starts.
func New(d Deps) *Loop {
	l := &Loop{deps: d}
	d.Replica.OnLeader("re-encrypting secrets", l.lead)
	d.Replica.OnLeader("missing keys", l.watchForMissingKey)
	return l
}

func (l *Loop) lead(ctx context.Context, _ uint64) {
	ctx = replica.AsNode(ctx, "reseal")
	loop := leader.Loop{Clock: clock.System(), Changed: l.deps.Keys.Changed}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		if err := l.renewAll(ctx); err != nil && ctx.Err() == nil {
			l.deps.Logger.Warn("cannot re-encrypt secrets with the newest cluster key; retrying", "error", err)
			return leader.WaitAtMost(again)
		}
		return leader.Wait()
	})
}

// renewAll goes over all secrets until nothing is left that an older key sealed.
func (l *Loop) renewAll(ctx context.Context) error {
	keys := l.deps.Keys.Keys()
	if len(keys) < 2 || l.done == keys[len(keys)-1].ID() {
		return nil // one key alone has sealed all that can be read
	}
	newest := keys[len(keys)-1].ID()

	for all := 0; ; {
		renewed, err := l.renewOnce(ctx, newest)
		if err != nil {
			return err
		}
		if all += renewed; renewed > 0 {
			continue
		}
		if l.done = newest; all > 0 {
			l.deps.Logger.Info("all secrets are encrypted with the newest cluster key", "key", newest, "rows", all)
		}
		return nil
	}
}

// batchBytes is about what one command carries.
const batchBytes = 512 << 10

// renewOnce goes over all secrets once, and tells how many rows were to be renewed.
func (l *Loop) renewOnce(ctx context.Context, newest string) (rows int, err error) {
	view, _, err := l.deps.Replica.View(ctx, replica.Stale)
	if err != nil {
		return 0, err
	}
	defer view.Release()
	if table.Done(view) == newest {
		return 0, nil
	}

	var next table.Renewal
	size := 0
	propose := func() error {
		_, err := replica.Submit(ctx, l.deps.Replica, table.KindRenew, record.Encode(&next))
		next, size = table.Renewal{}, 0
		return err
	}
	for _, source := range l.deps.Sources() {
		failed := source(view, func(t state.TableID, key, renewed []byte) bool {
			old, ok := view.Get(t, key)
			if !ok {
				return true
			}
			next.Rows = append(next.Rows, table.Row{Table: t, Key: bytes.Clone(key), Old: table.Sum(old), New: renewed})
			if rows, size = rows+1, size+len(key)+len(renewed); size >= batchBytes {
				err = propose()
			}
			return err == nil
		})
		if err != nil || failed != nil {
			return rows, cmp.Or(err, failed)
		}
	}

	if rows == 0 {
		next.Done = newest
	}
	return rows, propose()
}

// ChangeRow replaces one row that holds a secret with what change makes of it, and tries again when
// somebody else has changed it meanwhile. A missing row, or nil from change, leaves all as it is.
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
		renewal := table.Renewal{Rows: []table.Row{{Table: t, Key: key, Old: table.Sum(old), New: row}}}
		if result, err := replica.Submit(ctx, r, table.KindRenew, record.Encode(&renewal)); err != nil || result.Changed {
			return err
		}
	}
}

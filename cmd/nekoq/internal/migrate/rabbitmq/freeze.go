package rabbitmq

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/cmd/nekoq/internal/migrate/accounts"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	migration "nekoq/services/migration/api"
)

const (
	// withdrawnType tracks the pattern of each user's write permission. It is valid only while isFrozen.
	withdrawnType  = "write permission"
	matchesNothing = "^$"
	// trackingDelay is how long RabbitMQ gets to list a new connection.
	trackingDelay = 200 * time.Millisecond
)

func isFrozen(run *migrate.Run) bool {
	return run.Record != nil && run.Record.Phase != migration.Copying
}

// undoFreeze puts the withdrawn permissions back into an export.
func undoFreeze(run *migrate.Run, export *accounts.RabbitMQ) {
	withdrawn := run.Tracked(withdrawnType)
	for i, p := range export.Permissions {
		if write, ok := withdrawn[p.User]; ok && isFrozen(run) && p.VHost == export.VHost && p.Write == matchesNothing {
			export.Permissions[i].Write = string(write)
		}
	}
}

// Freeze withdraws every write permission, also that of the command's user, who only needs to read. It then closes
// the connections, because their channels cache permissions and hold unacknowledged messages.
func (s *source) Freeze(ctx context.Context, run *migrate.Run) error {
	permissions, err := s.permissions(ctx)
	if err != nil {
		return err
	}

	writers := slices.DeleteFunc(slices.Clone(permissions), func(p accounts.RabbitPermission) bool { return !mayWrite(p) })
	withdrawn := make([]migrate.Object, len(writers))
	for i, p := range writers {
		withdrawn[i] = migrate.Object{Type: withdrawnType, Name: p.User, Data: []byte(p.Write)}
	}
	if err := run.Track(ctx, withdrawn...); err != nil {
		return err
	}
	for _, p := range writers {
		if err := s.setWrite(ctx, p, matchesNothing); err != nil {
			return err
		}
	}

	s.mover.close()
	if !sleep.For(ctx, trackingDelay) {
		return ctx.Err()
	}
	return s.closeConnections(ctx, run.Report, permissions)
}

func mayWrite(p accounts.RabbitPermission) bool { return p.Write != "" && p.Write != matchesNothing }

// checkStillFrozen fails if a write permission is back, as after a node has loaded its definitions file.
func (s *source) checkStillFrozen(ctx context.Context) error {
	permissions, err := s.permissions(ctx)
	if i := slices.IndexFunc(permissions, mayWrite); i >= 0 {
		return errs.New(errs.FailedPrecond, "RabbitMQ's user %q was given a write permission during the cut-over; stop whatever sets permissions", permissions[i].User)
	}
	return err
}

func (s *source) closeConnections(ctx context.Context, report *migrate.Report, permissions []accounts.RabbitPermission) error {
	const withoutStatistics = "?disable_stats=true" // they lack the connections of the last seconds

	var connections []struct{ Name, VHost, User string }
	if err := s.get(ctx, "/connections"+withoutStatistics, &connections); err != nil {
		return err
	}
	for _, c := range connections {
		if c.VHost != s.virtualHost {
			continue
		}
		if !slices.ContainsFunc(permissions, func(p accounts.RabbitPermission) bool { return p.User == c.User }) {
			report.Leave("user", c.User, "it has its permissions from a plug-in, so it can still publish to RabbitMQ; stop its clients")
		}
		if _, err := s.request(ctx, http.MethodDelete, pathOf("connections", c.Name)+withoutStatistics, nil); err != nil && !errs.Has(err, errs.NotFound) {
			return err
		}
	}
	return nil
}

// Thaw restores the write permissions, except those that somebody has changed since.
func (s *source) Thaw(ctx context.Context, run *migrate.Run) error {
	s.mover.close()
	if err := run.CheckSource(ctx, s); err != nil {
		return err
	}
	permissions, err := s.permissions(ctx)
	if err != nil {
		return err
	}

	withdrawn := run.Tracked(withdrawnType)
	for _, p := range permissions {
		if write, ok := withdrawn[p.User]; ok && p.Write == matchesNothing {
			if err := s.setWrite(ctx, p, string(write)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *source) permissions(ctx context.Context) (permissions []accounts.RabbitPermission, err error) {
	err = s.get(ctx, pathOf("vhosts", s.virtualHost, "permissions"), &permissions)
	return permissions, err
}

func (s *source) setWrite(ctx context.Context, p accounts.RabbitPermission, write string) error {
	body, _ := json.Marshal(map[string]string{"configure": p.Configure, "write": write, "read": p.Read})

	// A cancelled request could take effect after the thaw.
	_, err := s.request(context.WithoutCancel(ctx), http.MethodPut, pathOf("permissions", s.virtualHost, p.User), body)
	return cmp.Or(err, ctx.Err())
}

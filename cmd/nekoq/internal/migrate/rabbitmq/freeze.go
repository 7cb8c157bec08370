package rabbitmq

import (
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
	// withdrawnType tracks the pattern of each write permission, by the stored name of its user in its virtual
	// host. It is valid only while isFrozen.
	withdrawnType  = "write permission"
	matchesNothing = "^$"
	// trackingDelay is how long RabbitMQ gets to list a new connection.
	trackingDelay = 200 * time.Millisecond
)

func isFrozen(run *migrate.Run) bool {
	return run.Record != nil && run.Record.Phase != migration.Copying
}

// undoFreeze puts the withdrawn permissions back into an export.
func (s *source) undoFreeze(run *migrate.Run, export *accounts.RabbitMQ) {
	withdrawn := run.Tracked(withdrawnType)
	for i, p := range export.Permissions {
		if write, ok := withdrawn[s.stored(p.VHost, p.User)]; ok && isFrozen(run) && s.includes(p.VHost) && p.Write == matchesNothing {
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
		withdrawn[i] = migrate.Object{Type: withdrawnType, Name: s.stored(p.VHost, p.User), Data: []byte(p.Write)}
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
	return s.closeClients(ctx, run, permissions)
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

const withoutStatistics = "?disable_stats=true" // they lack the last seconds

// listClients returns the names of the connections, and reports the users whom a freeze does not stop.
func (s *source) listClients(ctx context.Context, report *migrate.Report, permissions []accounts.RabbitPermission) (names []string, _ error) {
	var clients []struct{ Name, VHost, User string }
	err := s.get(ctx, "/connections"+withoutStatistics, &clients)
	for _, c := range clients {
		if !s.includes(c.VHost) {
			continue
		}
		if !slices.ContainsFunc(permissions, func(p accounts.RabbitPermission) bool { return p.User == c.User && p.VHost == c.VHost }) {
			report.Leave("user", c.User, "it has its permissions from a plug-in, so it can still publish to RabbitMQ; stop its clients")
		}
		names = append(names, c.Name)
	}
	return names, err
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
		if write, ok := withdrawn[s.stored(p.VHost, p.User)]; ok && p.Write == matchesNothing {
			if err := s.setWrite(ctx, p, string(write)); err != nil {
				return err
			}
		}
	}
	return s.endLockout(ctx, run)
}

func (s *source) permissions(ctx context.Context) (permissions []accounts.RabbitPermission, err error) {
	path := "/permissions"
	if s.virtualHost != "" {
		path = pathOf("vhosts", s.virtualHost) + path
	}
	err = s.get(ctx, path, &permissions)
	return permissions, err
}

func (s *source) setWrite(ctx context.Context, p accounts.RabbitPermission, write string) error {
	body, _ := json.Marshal(map[string]string{"configure": p.Configure, "write": write, "read": p.Read})

	// A cancelled request could take effect after the thaw.
	_, err := s.request(context.WithoutCancel(ctx), http.MethodPut, pathOf("permissions", p.VHost, p.User), body)
	if err != nil {
		return err
	}
	return ctx.Err()
}

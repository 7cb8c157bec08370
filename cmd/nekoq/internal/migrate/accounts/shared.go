package accounts

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/access/api"
	"nekoq/services/access/rabbitmq"
	"nekoq/services/operation"
)

// The virtual hosts of a broker can move one by one, and share users. Such a user may already be at work in NekoQ,
// so a migration only grants it roles, and neither replaces nor deletes it.

// readHolders reads the users' roles, and gives up each own user that has got another virtual host since.
func (t *target) readHolders(ctx context.Context, run *migrate.Run) error {
	list, err := migrate.Call(ctx, run, &api.ListUsers, &operation.Empty{})
	if err != nil {
		return err
	}

	for _, u := range list.Users {
		t.held[u.Name] = u.Roles
		if t.Users[u.Name] != "" && slices.ContainsFunc(u.Roles, func(role string) bool {
			return isTaken(t.Roles, role) && strings.HasPrefix(role, run.System) && strings.HasSuffix(role, u.Name)
		}) {
			t.Users[u.Name] = ""
			t.shared[u.Name] = true
		}
	}
	return nil
}

// keepsPermissions reports whether a shared user has a role for a virtual host that is not from this migration.
func (t *target) keepsPermissions(user, host string) bool {
	return t.shared[user] && slices.ContainsFunc(t.held[user], func(role string) bool {
		return isTaken(t.Roles, role) && rabbitmq.IsRoleName(role, user, host)
	})
}

// EarlierUsers returns the users that other migrations have copied from the broker with these virtual hosts. It
// reports those that already have a copy of the permissions that move now, which may have been revoked since.
func (b *RabbitMQ) EarlierUsers(ctx context.Context, run *migrate.Run, hosts []string) (map[string]bool, error) {
	scopes := []string{allHosts}
	for _, host := range hosts {
		scopes = append(scopes, url.PathEscape(host))
	}

	broker, own := splitSource(run)
	users := map[string]bool{}
	for _, scope := range slices.DeleteFunc(scopes, func(scope string) bool { return scope == own }) {
		earlier, err := readDigests(ctx, run, rabbitOrigin(broker, scope))
		if err != nil {
			return nil, err
		}
		for _, name := range importedNames(earlier.Users) {
			users[name] = true
		}
		if scope == allHosts || own == allHosts {
			b.reportStaleRoles(run.Report, earlier)
		}
	}
	return users, nil
}

func (b *RabbitMQ) reportStaleRoles(report *migrate.Report, earlier *api.AccountDigests) {
	if len(importedNames(earlier.Roles)) == 0 {
		return
	}
	for _, user := range slices.Sorted(maps.Keys(earlier.Users)) {
		for _, host := range b.Hosts {
			if role, _ := (&rabbitmq.Grant{User: user, VHost: host}).Role(nil); earlier.Roles[role.Name] != "" {
				report.Leave("role", role.Name, "a migration with another path in its URL copied it, so it may grant what RabbitMQ has revoked; use that URL, or delete the role")
			}
		}
	}
}

// missingGrants returns the requests that give the shared users their roles.
func (s *Set) missingGrants(t *target) (requests []*api.SetUserRequest) {
	for _, u := range s.users {
		roles := slices.Concat(t.held[u.Name], u.Roles)
		slices.Sort(roles)
		if roles = slices.Compact(roles); t.shared[u.Name] && len(roles) > len(t.held[u.Name]) {
			requests = append(requests, &api.SetUserRequest{User: u.Name, Roles: &roles})
		}
	}
	return requests
}

// grant follows the import, whose deletions change the roles that users hold.
func (s *Set) grant(ctx context.Context, run *migrate.Run, t *target) error {
	if len(s.missingGrants(t)) == 0 {
		return nil
	}
	if err := t.readHolders(ctx, run); err != nil {
		return err
	}
	for _, req := range s.missingGrants(t) {
		if _, err := migrate.Call(ctx, run, &api.SetUser, req); err != nil {
			return err
		}
	}
	return nil
}

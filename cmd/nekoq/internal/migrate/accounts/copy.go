package accounts

import (
	"context"
	"maps"
	"slices"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	migration "nekoq/services/migration/api"
)

// Inspect reports what moves, changes and stays. It fails if NekoQ has no room for the accounts, or would
// serve the data of a source with authentication to everyone.
func (s *Set) Inspect(ctx context.Context, run *migrate.Run) error {
	_, _, err := s.plan(ctx, run)
	return err
}

// Sync creates, replaces and deletes the migration's accounts in NekoQ until they equal the set.
func (s *Set) Sync(ctx context.Context, run *migrate.Run) error {
	want, stored, err := s.plan(ctx, run)
	if err != nil {
		return err
	}
	if err := send(ctx, run, stored.origin, want.changesTo(stored)); err != nil {
		return err
	}
	return want.grant(ctx, run, stored)
}

// Verify reports each account that Sync would write.
func (s *Set) Verify(ctx context.Context, run *migrate.Run) error {
	want, stored, err := s.plan(ctx, run)
	if err != nil {
		return err
	}

	differ := func(kind, name, digest, reason string) {
		if digest == "" {
			reason = "missing in NekoQ"
		}
		run.Report.Differ(kind, name, "%s", reason)
	}

	changes := want.changesTo(stored)
	for _, u := range changes.Users {
		differ("user", u.Name, stored.Users[u.Name], "its password, token, roles or settings differ")
	}
	for _, req := range want.missingGrants(stored) {
		run.Report.Differ("user", req.User, "it lacks a role")
	}
	for _, r := range changes.Roles {
		differ("role", r.Name, stored.Roles[r.Name], "its rules differ")
	}
	for _, name := range changes.DeleteUsers {
		run.Report.Differ("user", name, "only in NekoQ")
	}
	for _, name := range changes.DeleteRoles {
		run.Report.Differ("role", name, "only in NekoQ")
	}
	return nil
}

// Discard deletes the accounts that the migration has created.
func Discard(ctx context.Context, run *migrate.Run) error {
	stored, err := readTarget(ctx, run)
	if err != nil {
		return err
	}
	return send(ctx, run, stored.origin, new(Set).changesTo(stored))
}

// plan returns the accounts that NekoQ should have and those that it has, and fills the report.
func (s *Set) plan(ctx context.Context, run *migrate.Run) (want *Set, stored *target, err error) {
	if stored, err = readTarget(ctx, run); err != nil {
		return nil, nil, err
	}
	for name := range s.earlier {
		stored.shared[name] = isTaken(stored.Users, name)
	}
	want = s.beside(stored, run.System)

	switch tokens := want.countTokens(); {
	case s.authenticated && !stored.Enabled:
		return nil, nil, errs.New(errs.FailedPrecond,
			"the source requires authentication, but NekoQ does not, and would serve its data to everyone; run `nekoq auth enable` first")
	case max(len(want.users), len(want.roles)) > maxAccounts:
		return nil, nil, errs.New(errs.FailedPrecond, "the source needs %d users and %d roles, and the limit is %d of each; delete unused ones",
			len(want.users), len(want.roles), maxAccounts)
	case tokens > max(stored.MaxTokens, 0):
		return nil, nil, errs.New(errs.FailedPrecond, "the source has %d tokens, and NekoQ has room for %d; delete unused ones", tokens, stored.MaxTokens)
	case !s.authenticated && stored.Enabled && run.System != migration.RabbitMQ: // whose clients log in as guest
		run.Report.Change("authentication", "", "NekoQ requires it, but the source does not; give its clients credentials before they switch")
	}

	want.report(run.Report)
	return want, stored, nil
}

func (s *Set) countTokens() (n int) {
	for i := range s.users {
		if s.users[i].Token != nil {
			n++
		}
	}
	return n
}

func (s *Set) report(r *migrate.Report) {
	tokens := s.countTokens()
	if tokens > 0 {
		r.Move("tokens", int64(tokens))
	}
	if users := len(s.users) - tokens; users > 0 {
		r.Move("users", int64(users))
	}
	if len(s.roles) > 0 && !s.ownRoles {
		r.Move("roles", int64(len(s.roles)))
	}

	for _, f := range s.changed {
		r.Change(f.Kind, f.Name, "%s", f.Reason)
	}
	for _, f := range s.left {
		r.Leave(f.Kind, f.Name, "%s", f.Reason)
	}
}

// changesTo returns what makes the stored accounts equal the set, regardless of the limits of a batch.
func (s *Set) changesTo(stored *target) *api.ImportAccountsRequest {
	changes := &api.ImportAccountsRequest{}
	users, roles := maps.Clone(stored.Users), maps.Clone(stored.Roles)

	for _, u := range s.users {
		if !stored.shared[u.Name] && users[u.Name] != u.Digest(api.HashFingerprint(u.Hash)) {
			changes.Users = append(changes.Users, u)
		}
		delete(users, u.Name)
	}
	for _, r := range s.roles {
		if roles[r.Name] != r.Digest() {
			changes.Roles = append(changes.Roles, r)
		}
		delete(roles, r.Name)
	}

	changes.DeleteUsers, changes.DeleteRoles = importedNames(users), importedNames(roles)
	return changes
}

func importedNames(digests map[string]string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(digests)), func(name string) bool { return digests[name] == "" })
}

// send commits changes in batches. Deletions come first, to make room, and roles before their users.
func send(ctx context.Context, run *migrate.Run, origin string, changes *api.ImportAccountsRequest) error {
	var batches []api.ImportAccountsRequest
	for names := range slices.Chunk(changes.DeleteUsers, api.MaxImportBatch) {
		batches = append(batches, api.ImportAccountsRequest{DeleteUsers: names})
	}
	for names := range slices.Chunk(changes.DeleteRoles, api.MaxImportBatch) {
		batches = append(batches, api.ImportAccountsRequest{DeleteRoles: names})
	}
	for _, roles := range migrate.Split(changes.Roles, api.MaxImportBatch, maxBytes, roleBytes) {
		batches = append(batches, api.ImportAccountsRequest{Roles: roles})
	}
	for _, users := range migrate.Split(changes.Users, api.MaxImportBatch, maxBytes, userBytes) {
		batches = append(batches, api.ImportAccountsRequest{Users: users})
	}

	for i, batch := range batches {
		batch.Origin = origin
		if _, err := migrate.Commit(ctx, run, &api.Import, &batch, &batch.Fence); err != nil {
			return err
		}

		if sent := i + 1; sent%10 == 0 {
			run.Progress("accounts: %d of %d batches", sent, len(batches))
		}
	}
	return nil
}

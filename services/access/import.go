package access

import (
	"context"
	"slices"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/access/rabbitmq"
	"nekoq/services/errs"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
)

func (s *Service) importAccounts(ctx context.Context, req *api.ImportAccountsRequest) (*operation.Empty, error) {
	p := accesstable.Import{
		Fence: migrationtable.Fence(req.Fence), Origin: req.Origin, DeleteRoles: req.DeleteRoles, DeleteUsers: req.DeleteUsers,
	}

	for _, r := range req.Roles {
		role := accesstable.ImportedRole{Name: r.Name, Rules: r.Rules}
		if r.Grant != nil {
			role.Grant = accesstable.HostGrant(*r.Grant)
		}
		for _, keys := range r.Ranges {
			role.Permissions = append(role.Permissions, accesstable.Permission{Right: keys.Type, Key: keys.Key, End: keys.End})
		}
		p.Roles = append(p.Roles, role)
	}

	for i := range req.Users {
		user, err := fromImportedUser(&req.Users[i])
		if err != nil {
			return nil, err
		}
		p.Users = append(p.Users, user)
	}

	rabbitmq.MarkSamePasswords(ctx, s.passwords, s.peers, s.store.directory(), p.Users)

	_, err := replica.Submit(ctx, s.store.replica(), accesstable.KindImport, record.Encode(&p))
	return &operation.Empty{}, err
}

func fromImportedUser(u *api.ImportedUser) (accesstable.ImportedUser, error) {
	out := accesstable.ImportedUser{
		Name: u.Name, Hash: u.Hash, Fingerprint: api.HashFingerprint(u.Hash),
		Roles: u.Roles, Networks: u.Networks, Description: u.Description, Confined: u.Confined, Tags: u.Tags,
	}
	if len(u.Hash) > 0 && !credentials.CanImport(u.Hash) {
		return out, errs.Invalid("users.hash", "", "a password hash of etcd or RabbitMQ")
	}
	if u.Token == nil {
		return out, nil
	}

	out.Token = &accesstable.ImportedToken{ID: u.Token.ID, Hash: u.Token.Hash}
	if expires := u.Token.Expires; !expires.IsZero() {
		out.Token.Expires = expires.UnixNano()
		if out.Token.Expires <= 0 || !time.Unix(0, out.Token.Expires).Equal(expires) {
			return out, errs.Invalid("users.token.expires", expires, "a time between 1970 and 2262")
		}
	}
	return out, nil
}

func (s *Service) listDigests(ctx context.Context, req *api.AccountDigestsRequest) (*api.AccountDigests, error) {
	d, err := s.store.linearizableDirectory(ctx)
	if err != nil {
		return nil, err
	}
	requested := func(origin string) bool { return origin != "" && origin == req.Origin }
	out := &api.AccountDigests{Enabled: d.Enabled, Users: map[string]string{}, Roles: map[string]string{}, MaxTokens: accesstable.MaxTokens}

	tokens := map[string]*api.ImportedToken{}
	for _, id := range d.TokenIDs() {
		if t, _ := d.Token(id); t.Token.Imported && requested(t.Origin) {
			tokens[t.Name] = &api.ImportedToken{ID: id, Hash: t.Token.Hash, Expires: toAPIToken(t.Token).Expires}
		} else {
			out.MaxTokens--
		}
	}

	for _, name := range d.UserNames() {
		out.Users[name] = ""
		if u, _ := d.User(name); requested(u.Origin) {
			out.Users[name] = userDigest(u.WithRoles(), tokens[name])
		}
	}

	for name := range accesstable.BuiltInRoles() {
		out.Roles[name] = ""
	}
	for _, name := range d.RoleNames() {
		out.Roles[name] = ""
		if r, _ := d.Role(name); requested(r.Origin) {
			out.Roles[name] = roleDigest(&r)
		}
	}
	return out, nil
}

func userDigest(u *accesstable.User, token *api.ImportedToken) string {
	fingerprint := u.Fingerprint
	if len(fingerprint) == 0 { // any password was set here
		fingerprint = api.HashFingerprint(u.Hash)
	}
	return api.ImportedUser{
		Name: u.Name, Roles: slices.DeleteFunc(slices.Clone(u.Roles), accesstable.IsTagRole),
		Networks: u.Networks, Description: u.Description, Token: token, Confined: u.Confined, Tags: u.CurrentTags(),
	}.Digest(fingerprint)
}

func roleDigest(r *accesstable.Role) string {
	role := api.ImportedRole{Name: r.Name, Rules: r.Rules}
	if r.Grant.User != "" {
		role.Grant = new(api.ImportedGrant(r.Grant))
	}
	for _, p := range r.Permissions {
		role.Ranges = append(role.Ranges, api.ImportedRange{Type: p.Right, Key: p.Key, End: p.End})
	}
	return role.Digest()
}

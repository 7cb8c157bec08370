package access

import (
	"context"
	"strings"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// beforeAnyExpiry is the time for a lookup that also finds expired keys.
var beforeAnyExpiry = time.Unix(0, 0)

// keyPurpose returns the encryption context that binds a secret to its key ID.
func keyPurpose(id string) string { return "auth/key/" + id }

// toAPIAccount describes an account and its keys, without their secrets.
func toAPIAccount(d *accesstable.Directory, u *accesstable.User) *api.Account {
	out := &api.Account{
		Service: strings.TrimPrefix(u.Name, accesstable.ServicePrefix),
		Roles:   append([]string{}, u.Roles...), Disabled: u.Disabled, Description: u.Description,
		Networks: u.Networks, Keys: []api.Key{},
	}
	for _, k := range d.AccountKeys(u.Name) {
		out.Keys = append(out.Keys, toAPIKey(k))
	}
	return out
}

func toAPIKey(k *accesstable.AccountKey) api.Key {
	out := api.Key{ID: k.ID, Created: time.Unix(0, k.Created).UTC(), Actor: k.Actor}
	if k.Expires != 0 {
		out.Expires = time.Unix(0, k.Expires).UTC()
	}
	return out
}

func (s *Service) listAccounts(ctx context.Context, _ *operation.Empty) (*api.AccountList, error) {
	d, err := s.store.linearizableDirectory(ctx)
	if err != nil {
		return nil, err
	}
	out := &api.AccountList{Accounts: []api.Account{}}
	visible := auth.SightOf(ctx, "auth", "users")
	for _, name := range d.UserNames() {
		u, _ := d.User(name)
		if strings.HasPrefix(name, accesstable.ServicePrefix) && visible.Shows(name) {
			out.Accounts = append(out.Accounts, *toAPIAccount(d, u.WithRoles()))
		}
	}
	return out, nil
}

// validateAccountName rejects names that would be ambiguous in a path or a rule.
func validateAccountName(name string) error {
	if name == "" || len(name) > 200 || strings.ContainsAny(name, "/* \t\"") {
		return errs.Invalid("service", name, "1 to 200 bytes without spaces, / or *")
	}
	return nil
}

func (s *Service) setAccount(ctx context.Context, req *api.SetAccountRequest) (*api.Account, error) {
	if err := validateAccountName(req.Service); err != nil {
		return nil, err
	}

	u, err := s.writeUser(ctx, &api.SetUserRequest{
		User: accesstable.ServicePrefix + req.Service, Roles: req.Roles, Disabled: req.Disabled,
		Description: req.Description, Networks: req.Networks, New: req.New, IfRoles: req.IfRoles,
	})
	if err != nil {
		return nil, err
	}
	return toAPIAccount(s.store.directory(), u), nil
}

func (s *Service) deleteAccount(ctx context.Context, req *api.AccountRequest) (*operation.Empty, error) {
	return s.deleteUser(ctx, &api.UserRequest{User: accesstable.ServicePrefix + req.Service})
}

func (s *Service) createKey(ctx context.Context, req *api.CreateKeyRequest) (*api.NewKey, error) {
	if req.TTL < 0 {
		return nil, errs.Invalid("ttl", time.Duration(req.TTL), "a positive duration; omit it for no expiry")
	}
	return s.addKey(ctx, accesstable.ServicePrefix+req.Service, time.Duration(req.TTL))
}

func (s *Service) addKey(ctx context.Context, account string, ttl time.Duration) (*api.NewKey, error) {
	keyring, err := s.clusterKeys.require()
	if err != nil {
		return nil, err
	}
	id, secret := credentials.NewAccountKey()
	encrypted, err := keyring.Seal(keyPurpose(id), []byte(secret))
	if err != nil {
		return nil, errNoClusterKey(err)
	}

	k := accesstable.AccountKey{ID: id, Account: account, Sealed: encrypted}
	if ttl > 0 {
		k.Expires = record.UnixNano(s.clock.Now().Add(ttl))
	}
	k.Creator = credentialOf(ctx)

	created, _, err := replica.SubmitFor[accesstable.AccountKey](ctx, s.store.replica(), accesstable.KindAccountKeyAdd, &k)
	if err != nil {
		return nil, err
	}
	if created.ID != id {
		return nil, errLostSecret(created.ID)
	}
	return &api.NewKey{Secret: secret, Service: strings.TrimPrefix(account, accesstable.ServicePrefix), Key: toAPIKey(&created)}, nil
}

// errLostSecret is the error for a retried request whose first attempt succeeded. The secret was only in
// the lost response.
func errLostSecret(id string) error {
	return errs.New(errs.OutcomeUnknown, "%s was created, but the response with its secret was lost; delete it and create another", id)
}

func (s *Service) deleteKey(ctx context.Context, req *api.KeyRequest) (*operation.Empty, error) {
	d, err := s.store.linearizableDirectory(ctx)
	if err != nil {
		return nil, err
	}
	if k, ok := d.AccountKey(req.Key, beforeAnyExpiry); !ok || k.Account != accesstable.ServicePrefix+req.Service {
		return nil, errs.New(errs.NotFound, "key: %s has no key %q", req.Service, req.Key).With(errs.Detail{Field: "key", Value: req.Key})
	}

	onlyUser := ""
	if !s.allowedOnAllUsers(ctx, auth.Admin) {
		onlyUser = accesstable.ServicePrefix + req.Service
	}
	aftermath, err := s.aftermathOf(ctx, credentials.ByKey+"/"+req.Key, onlyUser, req.Cascade, req.KeepCreated)
	if err != nil {
		return nil, err
	}

	deletion := accesstable.DeleteKey{ID: req.Key}
	if aftermath.Cascade || aftermath.Undecided { // a plain deletion must stay one that older nodes understand
		deletion.Aftermath = aftermath
	}
	_, err = replica.Submit(ctx, s.store.replica(), accesstable.KindAccountKeyDelete, record.Encode(&deletion))
	return &operation.Empty{}, err
}

// registerAccount lets an application without credentials create its own service account and first key.
func (s *Service) registerAccount(ctx context.Context, req *api.AccountRequest) (*api.NewKey, error) {
	d := s.store.directory()
	switch {
	case !d.Enabled:
		return nil, errs.New(errs.FailedPrecond, "authentication is disabled: all requests are allowed and no service account is needed")
	case !s.cfg.SelfRegistration:
		return nil, errs.New(errs.Forbidden,
			"self-registration of service accounts is disabled (auth.self_registration = false); ask an administrator for a key")
	}
	if err := validateAccountName(req.Service); err != nil {
		return nil, err
	}

	name := accesstable.ServicePrefix + req.Service
	addAccount := s.userStep(&api.SetUserRequest{User: name, Roles: &s.cfg.RegisteredRoles, New: true})
	var key *api.NewKey
	addKey := func(ctx context.Context) (err error) {
		key, err = s.addKey(ctx, name, 0)
		return err
	}

	// Write as the node, because the caller has no permissions yet.
	err := replica.Atomically(replica.AsNode(ctx, "registration"), s.store.replica(), addAccount, addKey)
	return key, err
}

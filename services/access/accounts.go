package access

import (
	"context"
	"crypto/subtle"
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

// keyPurpose binds a sealed secret to its key.
func keyPurpose(id string) string { return "auth/key/" + id }

// sealer gives the cluster keys, or says what is missing.
func (s *Service) sealer() (Sealer, error) {
	if s.seal == nil {
		return nil, errs.New(errs.FailedPrecond, "this node has no cluster key, which is needed to encrypt secrets")
	}
	return s.seal, nil
}

// noKey says why something can't be sealed or opened.
func noKey(err error) error {
	return errs.New(errs.FailedPrecond, "secrets are stored encrypted, and this node does not have the cluster key: %v", err).Wrap(err)
}

// checkKey gives the key of a service account for its secret, or for a proof of it. What is wrong is
// not told apart, and leads to pauses as wrong passwords do.
func (s *Service) checkKey(ctx context.Context, id, secret string, proof *credentials.Proof, addr string) (*accesstable.AccountKey, error) {
	now := s.clock.Now()
	if err := s.passwords.Guesses.Check(id, addr, now); err != nil {
		return nil, err
	}
	d := s.directory()
	if d == nil {
		return nil, errs.New(errs.Unavailable, "the node is starting")
	}
	key, known := d.AccountKey(id, now)
	if !known { // it may have been made a moment ago, on another node
		newest, err := s.newestForLogIn(ctx)
		if err != nil {
			return nil, err
		}
		d = newest
		key, known = d.AccountKey(id, now)
	}

	right := false
	if known {
		ring, err := s.sealer()
		if err != nil {
			return nil, err
		}
		plain, err := ring.Open(keyPurpose(id), key.Sealed)
		if err != nil {
			return nil, noKey(err)
		}
		if proof != nil {
			right = proof.IsOf(string(plain))
		} else {
			right = subtle.ConstantTimeCompare(plain, []byte(secret)) == 1
		}
	}
	if !right {
		s.passwords.Guesses.Failed(id, addr, now)
		s.log.Info("service account key authentication failed", "key", id, "from", addr)
		account := ""
		if known {
			account = key.Account
		}
		err := errs.New(errs.Unauthenticated, "wrong key or secret, or the key was deleted or has expired")
		s.noteLogIn(ctx, account, addr, err)
		return nil, err
	}
	s.passwords.Guesses.Succeeded(id, addr)

	account, enabled := d.Who(key.Account, "", now)
	switch {
	case !enabled:
		return nil, errs.New(errs.Unauthenticated, "%s is disabled", key.Account)
	case !account.MayComeFrom(addr):
		return nil, errs.New(errs.Unauthenticated, "%s is not allowed to connect from %s", key.Account, addr)
	}
	return key, nil
}

// shownAccount gives an account with its keys, without their secrets.
func shownAccount(d *accesstable.Directory, u *accesstable.User) *api.Account {
	out := &api.Account{
		Service: strings.TrimPrefix(u.Name, accesstable.ServicePrefix), Roles: append([]string{}, u.Roles...), Disabled: u.Disabled, Description: u.Description,
		Networks: u.Networks, Keys: []api.Key{},
	}
	for _, k := range d.AccountKeys(u.Name) {
		out.Keys = append(out.Keys, shownKey(k))
	}
	return out
}

func shownKey(k *accesstable.AccountKey) api.Key {
	out := api.Key{ID: k.ID, Created: time.Unix(0, k.Created).UTC(), Actor: k.Actor}
	if k.Expires != 0 {
		out.Expires = time.Unix(0, k.Expires).UTC()
	}
	return out
}

func (s *Service) listAccounts(ctx context.Context, _ *operation.Empty) (*api.AccountList, error) {
	d, err := s.newest(ctx)
	if err != nil {
		return nil, err
	}
	out, sight := &api.AccountList{Accounts: []api.Account{}}, auth.SightOf(ctx, "auth", "users")
	for _, name := range d.UserNames() {
		if u, _ := d.User(name); strings.HasPrefix(name, accesstable.ServicePrefix) && sight.Shows(name) {
			out.Accounts = append(out.Accounts, *shownAccount(d, &u.User))
		}
	}
	return out, nil
}

// checkService refuses names that could be taken for something else.
func checkService(name string) error {
	if name == "" || len(name) > 200 || strings.ContainsAny(name, "/* \t\"") {
		return errs.Invalid("service", name, "1 to 200 bytes without spaces, / or *")
	}
	return nil
}

func (s *Service) setAccount(ctx context.Context, r *api.SetAccountRequest) (*api.Account, error) {
	if err := checkService(r.Service); err != nil {
		return nil, err
	}
	return s.writeAccount(ctx, &api.SetUserRequest{
		User: accesstable.ServicePrefix + r.Service, Roles: r.Roles, Disabled: r.Disabled, Description: r.Description, Networks: r.Networks, New: r.New,
	})
}

func (s *Service) writeAccount(ctx context.Context, r *api.SetUserRequest) (*api.Account, error) {
	u, err := s.writeUser(ctx, r)
	if err != nil {
		return nil, err
	}
	return shownAccount(s.directory(), u), nil
}

func (s *Service) deleteAccount(ctx context.Context, r *api.AccountRequest) (*operation.Empty, error) {
	return s.deleteUser(ctx, &api.UserRequest{User: accesstable.ServicePrefix + r.Service})
}

func (s *Service) createKey(ctx context.Context, r *api.CreateKeyRequest) (*api.NewKey, error) {
	if r.TTL < 0 {
		return nil, errs.Invalid("ttl", time.Duration(r.TTL), "a positive duration, or none for no expiry")
	}
	return s.addKey(ctx, accesstable.ServicePrefix+r.Service, time.Duration(r.TTL))
}

func (s *Service) addKey(ctx context.Context, account string, ttl time.Duration) (*api.NewKey, error) {
	ring, err := s.sealer()
	if err != nil {
		return nil, err
	}
	id, secret := credentials.NewAccountKey()
	sealed, err := ring.Seal(keyPurpose(id), []byte(secret))
	if err != nil {
		return nil, noKey(err)
	}

	k := accesstable.AccountKey{ID: id, Account: account, Sealed: sealed}
	if ttl > 0 {
		k.Expires = s.clock.Now().Add(ttl).UnixNano()
	}
	made, _, err := replica.SubmitFor[accesstable.AccountKey](ctx, *s.replica.Load(), accesstable.KindAccountKeyAdd, &k)
	if err != nil {
		return nil, err
	}
	if made.ID != id {
		return nil, errLostSecret(made.ID)
	}
	return &api.NewKey{Secret: secret, Service: strings.TrimPrefix(account, accesstable.ServicePrefix), Key: shownKey(&made)}, nil
}

// errLostSecret is for a repeated request, whose first answer had a secret that nobody knows any more.
func errLostSecret(id string) error {
	return errs.New(errs.OutcomeUnknown, "%s was created, but the response with its secret was lost; delete it and create another", id)
}

func (s *Service) deleteKey(ctx context.Context, r *api.KeyRequest) (*operation.Empty, error) {
	d, err := s.newest(ctx)
	if err != nil {
		return nil, err
	}
	if k, ok := d.AccountKey(r.Key, time.Unix(0, 0)); !ok || k.Account != accesstable.ServicePrefix+r.Service {
		return nil, errs.New(errs.NotFound, "key: %s has no key %q", r.Service, r.Key).With(errs.Detail{Field: "key", Value: r.Key})
	}
	_, err = replica.Submit(ctx, *s.replica.Load(), accesstable.KindAccountKeyDelete, record.Encode(&accesstable.Name{Name: r.Key}))
	return &operation.Empty{}, err
}

// registerAccount is for programs that have no identity yet.
func (s *Service) registerAccount(ctx context.Context, r *api.AccountRequest) (*api.NewKey, error) {
	d := s.directory()
	switch {
	case !d.Enabled:
		return nil, errs.New(errs.FailedPrecond, "authentication is disabled: all requests are allowed and no service account is needed")
	case !s.cfg.SelfRegistration:
		return nil, errs.New(errs.Forbidden, "self-registration of service accounts is disabled (auth.self_registration = false); ask an administrator for a key")
	}
	if err := checkService(r.Service); err != nil {
		return nil, err
	}

	name := accesstable.ServicePrefix + r.Service
	addAccount := s.userStep(&api.SetUserRequest{User: name, Roles: &s.cfg.RegisteredRoles, New: true})
	var key *api.NewKey
	addKey := func(ctx context.Context) (err error) {
		key, err = s.addKey(ctx, name, 0)
		return err
	}

	// The node writes, because the caller may do nothing yet.
	err := replica.Atomically(replica.AsNode(ctx, "registration"), *s.replica.Load(), addAccount, addKey)
	return key, err
}

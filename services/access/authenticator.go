package access

import (
	"cmp"
	"context"
	"crypto/subtle"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// authenticator verifies tokens, passwords and service account keys.
type authenticator struct {
	store       *store
	clusterKeys *clusterKeys
	sessionKey  *sessionKey
	passwords   *credentials.Passwords
	auditor     *auditor
	clock       clock.Clock
	log         *slog.Logger

	recent            *recentLogins
	inFlight          singleflight.Group // see checkPasswordOnce
	failureLog        rate.Sometimes     // a client may repeat a wrong secret without a pause
	admittedUnchecked atomic.Bool        // see admitUnchecked
}

// identifyByTokenOrPassword handles a password that is shaped like a token. It usually is one, because MQTT
// and some other clients can send a token in no other way.
func (a *authenticator) identifyByTokenOrPassword(ctx context.Context, user, password, addr string) (auth.Principal, error) {
	p, tokenErr := a.identifyByToken(ctx, password, addr)
	if !errs.Has(tokenErr, errs.Unauthenticated) {
		return p, tokenErr
	}
	if user == "" {
		a.auditor.recordFailedLogin(ctx, "", addr, tokenErr)
		return p, tokenErr
	}

	p, err := a.identifyByPassword(ctx, user, password, addr)
	if errs.Has(err, errs.Unauthenticated) || errs.Has(err, errs.TooManyRequests) {
		return p, tokenErr
	}
	return p, err
}

func (a *authenticator) identifyByToken(ctx context.Context, credential, addr string) (auth.Principal, error) {
	p := auth.Principal{Name: auth.Anonymous, Addr: addr}
	d := a.store.directory()
	perms, verified, ok := d.Identify(credential, a.sessionKey.get(d), a.clock.Now())
	if !ok { // the token may be too new for this node's copy
		newest, err := a.store.directoryForLogin(ctx)
		if err != nil {
			return p, err
		}
		if newest.Enabled {
			perms, verified, ok = newest.Identify(credential, a.sessionKey.get(newest), a.clock.Now())
		}
	}
	if !ok {
		return p, errs.New(errs.Unauthenticated, "the token or session is not valid: it was revoked, has expired or belongs to another cluster")
	}
	p.Name = perms.Name
	p.Shown = verified
	return p, nil
}

func (a *authenticator) identifyByPassword(ctx context.Context, user, password, addr string) (auth.Principal, error) {
	p := auth.Principal{Name: auth.Anonymous, Addr: addr}
	if strings.HasPrefix(user, credentials.KeyPrefix) {
		key, err := a.checkKey(ctx, user, password, nil, addr)
		if err != nil {
			return p, err
		}
		p.Name = key.Account
		p.Shown = auth.Shown{Revision: math.MaxUint64, By: credentials.ByKey + "/" + key.ID}
		return p, nil
	}

	d := a.store.directory()
	now := a.clock.Now()
	u, known := d.Who(user, "" /* token */, now)
	attempt := credentials.Attempt{User: user, Addr: addr, Password: password}
	if known {
		attempt.Hash = u.Hash
		attempt.Epoch = u.PasswordEpoch()

		// A paused client must not go on guessing against the cache.
		if a.recent.confirms(attempt, now) && u.MayComeFrom(addr) && a.passwords.Guesses.Admit(attempt, now) == nil {
			a.passwords.Known.Remember(attempt)
			p.Name = user
			p.Shown = auth.Shown{Revision: d.Revision}
			return p, nil
		}
	}

	revision, err := a.checkPasswordOnce(ctx, d.Revision, user, password, addr)
	if err != nil {
		if !errs.Has(err, errs.Unauthenticated) {
			a.recent.noteUnchecked(attempt, now)
		}
		return p, err
	}
	if known {
		a.recent.add(attempt, now)
	}

	p.Name = user
	p.Shown = auth.Shown{Revision: revision}
	return p, nil
}

// checkPasswordOnce shares one check among identical concurrent logins from one host, as when an
// application opens many connections. Callers that saw different auth revisions do not share, because the
// password may have changed. It returns the auth revision at which the password was valid.
func (a *authenticator) checkPasswordOnce(ctx context.Context, seenRevision uint64, user, password, addr string) (uint64, error) {
	check := func() (any, error) {
		d, _, err := a.checkPassword(ctx, user, password, addr)
		if err != nil {
			return uint64(0), err
		}
		return d.Revision, nil
	}

	revision, err, shared := a.inFlight.Do(fmt.Sprintf("%d %q %q %s", seenRevision, user, password, policy.AddressOf(addr)), check)
	if shared && ctx.Err() == nil && (errs.Has(err, errs.Canceled) || errs.Has(err, errs.DeadlineExceeded)) {
		revision, err = check() // the caller that ran the shared check was canceled
	}
	return revision.(uint64), err
}

// checkPassword verifies a password, with throttling, and returns the directory that it used and the
// user. If the leader is unreachable, it falls back to this node's copy, which can confirm a password
// but may be too old to reject one.
func (a *authenticator) checkPassword(ctx context.Context, user, password, addr string) (*accesstable.Directory, *accesstable.Rights, error) {
	if err := a.passwords.Guesses.Admit(credentials.Attempt{User: user, Addr: addr, Password: password}, a.clock.Now()); err != nil {
		return nil, nil, err // avoid the round trip to the leader
	}
	d, unconfirmed := a.store.directoryForLogin(ctx)
	if unconfirmed != nil {
		if d = a.store.directory(); d == nil || !errs.From(unconfirmed).Retryable() {
			return nil, nil, unconfirmed
		}
	}

	u, ok := d.User(user)
	renew, err := a.passwords.LogIn(ctx, d.Attempt(user, password, addr), a.clock.Now())
	if err != nil {
		if !ok {
			user = "" // do not log an unknown name: it may be a password typed into the wrong field
		}
		a.failureLog.Do(func() { a.log.Info("login failed", "user", user, "from", addr, "error", err) })
		if errs.Has(err, errs.Unauthenticated) {
			a.auditor.recordFailedLogin(ctx, user, addr, err)
			err = cmp.Or(unconfirmed, err)
		}
		return nil, nil, err
	}
	if renew {
		a.upgradeHash(ctx, u, password)
	}
	return d, u, nil
}

// upgradeHash rehashes a password with the current algorithm. It ignores failures, because the next login
// tries again.
func (a *authenticator) upgradeHash(ctx context.Context, u *accesstable.Rights, password string) {
	hash, err := a.passwords.Hash(ctx, password)
	if err != nil {
		return
	}
	payload := record.Encode(&accesstable.NewHash{Name: u.Name, Old: u.Hash, New: hash})
	if _, err := replica.Submit(replica.AsNode(ctx, "auth"), a.store.replica(), accesstable.KindHashRenew, payload); err != nil {
		a.log.Debug("auth: cannot upgrade a password hash", "user", u.Name, "error", err)
	}
}

// checkKey authenticates a service account key by proof, or by secret if proof is nil. An unknown key and
// a wrong secret return the same error. Neither is throttled, because a secret cannot be guessed.
func (a *authenticator) checkKey(ctx context.Context, id, secret string, proof *credentials.Proof, addr string) (*accesstable.AccountKey, error) {
	now := a.clock.Now()
	d := a.store.directory()
	if d == nil {
		return nil, errs.New(errs.Unavailable, "the node is starting")
	}
	key, known := d.AccountKey(id, now)
	if !known { // the key may be too new for this node's copy
		newest, err := a.store.directoryForLogin(ctx)
		if err != nil {
			return nil, err
		}
		d = newest
		key, known = d.AccountKey(id, now)
	}

	valid := false
	if known {
		keyring, err := a.clusterKeys.require()
		if err != nil {
			return nil, err
		}
		plain, err := keyring.Open(keyPurpose(id), key.Sealed)
		if err != nil {
			return nil, errNoClusterKey(err)
		}
		if proof != nil {
			valid = proof.IsOf(string(plain))
		} else {
			valid = subtle.ConstantTimeCompare(plain, []byte(secret)) == 1
		}
	}
	if !valid {
		a.failureLog.Do(func() {
			a.log.Info("service account key authentication failed", "key", id[:min(len(id), 64)], "from", addr)
		})
		account := ""
		if known {
			account = key.Account
		}
		err := errs.New(errs.Unauthenticated, "wrong key or secret, or the key was deleted or has expired")
		a.auditor.recordFailedLogin(ctx, account, addr, err)
		return nil, err
	}

	account, enabled := d.Who(key.Account, "" /* token */, now)
	switch {
	case !enabled:
		return nil, errs.New(errs.Unauthenticated, "%s is disabled", key.Account)
	case !account.MayComeFrom(addr):
		return nil, addressNotAllowed(key.Account, addr)
	}
	return key, nil
}

// admitUnchecked marks a caller whose credentials are ignored because authentication is disabled, or
// because a joining node has no state yet. Run asks it to reconnect once authentication is enabled.
func (a *authenticator) admitUnchecked(p auth.Principal) auth.Principal {
	if !a.admittedUnchecked.Load() {
		a.admittedUnchecked.Store(true)
	}
	p.Shown.Unasked = true
	return p
}

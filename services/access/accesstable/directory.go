package accesstable

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"nekoq/services/access/accesstoken"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/state"
)

// IndexName is the name under which a state view holds the Directory.
const IndexName = "access"

// Directory is an immutable in-memory snapshot of users, groups, roles, tokens and keys.
type Directory struct {
	AuthMeta
	users  tree[*account]
	roles  *roleSet
	groups []*Group // sorted by name

	separateRoles   tree[tree[struct{}]] // user → its roles in UserRoles, which never change in place
	separateHolders multimap             // role → the users that have it in UserRoles
	holders         multimap             // role → the users whose rows list it
	grantsByUser    multimap             // HostGrant.User → roles
	grantsByHost    multimap             // HostGrant.VirtualHost → roles
	grantBytes      int                  // see GrantBytes

	tokens         tree[*Token]
	importedTokens tree[*Token] // by the hash of the secret
	tokenExpiries  tree[int64]  // by expiryKey

	keys            tree[*AccountKey]
	signingKeys     []SigningKey
	revokedSessions tree[struct{}]
	publicKeys      *accesstoken.KeySet
	tokenCache      *accesstoken.Cache        // shared between snapshots
	formerHashes    *credentials.FormerHashes // shared between snapshots; no applier reads it
	guard           *command.Guard
}

// account is a user with its groups. It is immutable.
type account struct {
	User
	groups   []*Group  // sorted by name
	rowRoles []string  // sorted: Roles and Given
	ownRoles roleNames // Roles and the separate ones
	allRoles roleNames // also Given, and those of the groups
}

func (d *Directory) newAccount(u User, groups []*Group) *account {
	a := &account{User: u, groups: groups, rowRoles: u.Roles}
	if len(u.Roles) == 0 || len(u.Given) > 0 || !isSortedSet(u.Roles) {
		a.rowRoles = sortedSet(u.Roles, u.Given)
	}

	a.ownRoles.listed = u.Roles
	a.allRoles.listed = a.rowRoles
	for _, g := range groups {
		a.allRoles.listed = sortedSet(a.allRoles.listed, g.Roles)
	}
	a.setSeparateRoles(d)
	return a
}

// setSeparateRoles completes an account that no directory has yet.
func (a *account) setSeparateRoles(d *Directory) {
	separate, _ := d.separateRoles.Get(a.Name)
	a.ownRoles.separate = separate
	a.allRoles.separate = separate
}

// DirectoryOf returns the Directory of a transaction or a view, or nil if the state has no users.
func DirectoryOf(r state.IndexReader) *Directory {
	switch found := r.PeekIndex(IndexName).(type) {
	case *index:
		return found.Freeze().(*Directory)
	case *Directory:
		return found
	}
	return nil
}

// User returns a user's permissions, even if the user is disabled.
func (d *Directory) User(name string) (*Rights, bool) {
	u, ok := d.users.Get(name)
	if !ok {
		return nil, false
	}
	return d.roles.rightsOfUser(u), true
}

// PasswordHash returns the hash of a user's password. It is empty if there is no such user, or no password.
func (d *Directory) PasswordHash(name string) []byte {
	if u, ok := d.users.Get(name); ok {
		return u.Hash
	}
	return nil
}

// Attempt returns a login attempt with the hashes to check it against. It has none from an address that the user
// may not use.
func (d *Directory) Attempt(user, password, addr string) credentials.Attempt {
	attempt := credentials.Attempt{User: user, Addr: addr, Password: password}
	u, exists := d.User(user)
	if exists && !u.MayComeFrom(addr) {
		return attempt
	}

	attempt.FormerHash = d.formerHashes.Get(user)
	if exists && !u.NoPassword {
		attempt.Hash = u.Hash
		attempt.Disabled = u.Disabled
		attempt.Epoch = u.PasswordEpoch()
	}
	return attempt
}

// HasEpochEnded reports whether a User.PasswordEpoch is over. One that is newer than the directory is not.
func (d *Directory) HasEpochEnded(user string, epoch uint64) bool {
	u, exists := d.users.Get(user)
	return epoch <= d.Revision && (!exists || u.PasswordEpoch() != epoch)
}

// Role returns a stored role. It does not look up built-in roles.
func (d *Directory) Role(name string) (Role, bool) {
	r, ok := d.roles.rows.Get(name)
	if !ok {
		return Role{}, false
	}
	return *r, true
}

// GeneralRoles is Rights.AllRoles without the roles that only hold RabbitMQ's permissions in one virtual host other
// than the default one. Its cost does not grow with the number of those.
func (d *Directory) GeneralRoles(u *Rights) []string { return d.roles.general(u.account.allRoles) }

// RolesForHost is Rights.Roles without the roles that only hold RabbitMQ's permissions in another virtual host.
// Its cost does not grow with the number of those.
func (d *Directory) RolesForHost(u *Rights, host string) []string {
	names := u.account.ownRoles
	return sortedSet(d.roles.general(names), names.withPrefix(HostRolePrefix(host)))
}

// UsersOfHost returns the sorted names of the users for which a role has a HostGrant in a virtual host.
func (d *Directory) UsersOfHost(host string) []string {
	var users []string
	for _, name := range d.grantsByHost.get(host) {
		role, _ := d.roles.rows.Get(name)
		users = append(users, role.Grant.User)
	}
	return sortedSet(users)
}

// GrantBytes returns the total RabbitRole.Size of the roles that have a HostGrant.
func (d *Directory) GrantBytes() int { return d.grantBytes }

// Groups returns all groups, sorted by name.
func (d *Directory) Groups() []*Group { return d.groups }

// Token returns the permissions of the API token with the given ID, even if it has expired.
func (d *Directory) Token(id string) (*Rights, bool) {
	t, ok := d.tokens.Get(id)
	if !ok {
		return nil, false
	}
	user, ok := d.users.Get(t.User)
	if !ok { // the token is being deleted with its user
		return nil, false
	}
	return d.roles.rightsOfToken(t, user), true
}

// AccountKey returns a service account key, and whether it exists and is unexpired.
func (d *Directory) AccountKey(id string, now time.Time) (*AccountKey, bool) {
	k, ok := d.keys.Get(id)
	return k, ok && (k.Expires == 0 || now.UnixNano() < k.Expires)
}

// AccountKeys returns the keys of a service account, oldest first.
func (d *Directory) AccountKeys(account string) (keys []*AccountKey) {
	for _, k := range d.keys.Values() {
		if k.Account == account {
			keys = append(keys, k)
		}
	}
	slices.SortFunc(keys, func(a, b *AccountKey) int { return cmp.Compare(a.Created, b.Created) })
	return keys
}

// SigningKeys returns the signing keys for access tokens, sorted by activation time.
func (d *Directory) SigningKeys() []SigningKey { return d.signingKeys }

// PublicKeys returns the keys that verify access tokens.
func (d *Directory) PublicKeys() *accesstoken.KeySet { return d.publicKeys }

// Guard returns the guard for the directory's auth revision. See the function Guard.
func (d *Directory) Guard() *command.Guard { return d.guard }

// ByToken returns the permissions of a user, or of the user's API token if token is not empty. It ignores
// expiry, because appliers must not read the clock. Unlike Who, it also returns disabled users.
func (d *Directory) ByToken(user, token string) (*Rights, bool) {
	if token == "" {
		return d.User(user)
	}
	r, ok := d.Token(token)
	return r, ok && r.Name == user
}

// Who returns the permissions of a user, or of the user's API token if token is not empty. ok is false if
// either does not exist, the token has expired, or the user is disabled.
func (d *Directory) Who(user, token string, now time.Time) (r *Rights, ok bool) {
	if token == "" {
		r, ok = d.User(user)
	} else if r, ok = d.Token(token); ok {
		ok = r.Name == user && (r.Token.Expires == 0 || now.UnixNano() < r.Token.Expires)
	}
	return r, ok && !r.Disabled
}

// Again revalidates a credential that was verified earlier. It returns the current permissions and
// whether the credential is still valid. The caller must check s.SessionKey, because the directory may
// hold that key encrypted.
func (d *Directory) Again(user string, s auth.Shown, now time.Time) (*Rights, bool) {
	r, ok := d.Who(user, s.Token, now)
	if !ok || s.Token != "" {
		return r, ok
	}
	if s.SigningKey != "" && !d.publicKeys.Has(s.SigningKey) {
		return r, false
	}
	if s.Revision < r.TokensFrom {
		return r, false
	}
	hasExpired := s.Until != 0 && (now.UnixNano() >= s.Until || s.Revision < d.TimedFrom)
	if hasExpired {
		return r, false
	}
	return r, d.isSourceValid(r, s.By, now)
}

// isSourceValid reports whether the session, user, key or token from which a login derives is still
// valid. See auth.Shown.By.
func (d *Directory) isSourceValid(r *Rights, by string, now time.Time) bool {
	switch kind, id := credentials.SplitBy(by); kind {
	case credentials.BySession:
		_, isRevoked := d.revokedSessions.Get(id)
		return !isRevoked
	case credentials.ByUser:
		return id == strconv.FormatUint(r.Created, 10)
	case credentials.ByKey:
		_, ok := d.AccountKey(id, now)
		return ok
	case credentials.ByToken:
		t, ok := d.Token(id)
		return ok && (t.Token.Expires == 0 || now.UnixNano() < t.Token.Expires)
	}
	return true
}

// Identify verifies a session token, API token or access token. It returns the bearer's permissions and a
// description of the credential for Again. sessionKey is the decrypted d.Secret.
func (d *Directory) Identify(credential string, sessionKey []byte, now time.Time) (r *Rights, s auth.Shown, ok bool) {
	if t := d.importedToken(credential); t != nil {
		r, ok = d.Who(t.User, t.ID, now)
		return r, auth.Shown{Token: t.ID}, ok
	}

	if id, secret, isToken := credentials.SplitToken(credential); isToken {
		t, ok := d.Token(id)
		if !ok || !credentials.IsSecret(t.Token.Hash, secret) {
			return nil, s, false
		}
		r, ok = d.Who(t.Name, id, now)
		return r, auth.Shown{Token: id}, ok
	}

	user := ""
	if accesstoken.IsOne(credential) {
		claims, err := d.tokenCache.Verify(d.publicKeys, credential, accesstoken.Here, now)
		if err != nil {
			return nil, s, false
		}
		user = claims.User()
		s = auth.Shown{
			Revision:   claims.Revision,
			Until:      claims.Expires().UnixNano(),
			By:         claims.By,
			SigningKey: claims.KeyID(),
		}
	} else {
		session, ok := credentials.Open(sessionKey, credentials.ForDoors, credential, now)
		if !ok {
			return nil, s, false
		}
		user = session.User
		s = auth.Shown{Revision: session.Revision, Until: session.Until.UnixNano(), By: session.By}
		s.SessionKey = credentials.SessionKeyID(sessionKey)
	}
	r, ok = d.Again(user, s, now)
	return r, s, ok
}

// importedToken returns the imported token with the given secret, or nil.
func (d *Directory) importedToken(secret string) *Token {
	if d.importedTokens.Len() == 0 || secret == "" {
		return nil
	}
	t, _ := d.importedTokens.Get(string(credentials.HashSecret(secret)))
	return t
}

// UserNames returns the sorted names of all users.
func (d *Directory) UserNames() []string { return d.users.Keys() }

// RoleNames returns the sorted names of the stored roles.
func (d *Directory) RoleNames() []string { return d.roles.rows.Keys() }

// TokenIDs returns the sorted IDs of all API tokens.
func (d *Directory) TokenIDs() []string { return d.tokens.Keys() }

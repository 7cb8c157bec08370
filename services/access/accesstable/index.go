package accesstable

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/tidwall/btree"

	"nekoq/services/access/accesstoken"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// IndexName is the name under which a state view holds the Directory.
const IndexName = "access"

// Directory is an immutable in-memory snapshot of users, groups, roles, tokens and keys.
type Directory struct {
	AuthMeta
	users  map[string]*Rights
	roles  map[string]Role
	groups []*Group
	tokens tokenRights

	importedTokens  map[string]*Token // by the hash of the secret
	keys            map[string]*AccountKey
	signingKeys     []SigningKey
	revokedSessions map[string]bool
	publicKeys      *accesstoken.KeySet
	tokenCache      *accesstoken.Cache        // shared between snapshots
	formerHashes    *credentials.FormerHashes // shared between snapshots; no applier reads it
	guard           *command.Guard
	digests         *digestCache // for ApplierRights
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

// tokenRights is a *btree.Map by token ID. As the type of a field, the tree would be compiled again in
// each package that can reach a Directory.
type tokenRights interface {
	Get(id string) (*Rights, bool)
	Set(id string, rights *Rights) (*Rights, bool)
	Delete(id string) (*Rights, bool)
	Keys() []string
	Len() int
}

// User returns a user's permissions, even if the user is disabled.
func (d *Directory) User(name string) (*Rights, bool) {
	u, ok := d.users[name]
	return u, ok
}

// Attempt returns a login attempt with the hashes to check it against. It has none from an address that the user
// may not use.
func (d *Directory) Attempt(user, password, addr string) credentials.Attempt {
	attempt := credentials.Attempt{User: user, Addr: addr, Password: password}
	u, exists := d.users[user]
	if exists && !u.MayComeFrom(addr) {
		return attempt
	}

	attempt.FormerHash = d.formerHashes.Get(user)
	if exists && !u.NoPassword {
		attempt.Hash = u.Hash
		attempt.Disabled = u.Disabled
	}
	return attempt
}

// Role returns a stored role. It does not look up built-in roles.
func (d *Directory) Role(name string) (Role, bool) {
	r, ok := d.roles[name]
	return r, ok
}

// Groups returns all groups, sorted by name.
func (d *Directory) Groups() []*Group { return d.groups }

// Token returns the permissions of the API token with the given ID, even if it has expired.
func (d *Directory) Token(id string) (*Rights, bool) {
	return d.tokens.Get(id)
}

// AccountKey returns a service account key, and whether it exists and is unexpired.
func (d *Directory) AccountKey(id string, now time.Time) (*AccountKey, bool) {
	k, ok := d.keys[id]
	return k, ok && (k.Expires == 0 || now.UnixNano() < k.Expires)
}

// AccountKeys returns the keys of a service account, oldest first.
func (d *Directory) AccountKeys(account string) (keys []*AccountKey) {
	for _, k := range d.keys {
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
	r, ok := d.tokens.Get(token)
	return r, ok && r.Name == user
}

// Who returns the permissions of a user, or of the user's API token if token is not empty. ok is false if
// either does not exist, the token has expired, or the user is disabled.
func (d *Directory) Who(user, token string, now time.Time) (r *Rights, ok bool) {
	if token == "" {
		r, ok = d.users[user]
	} else if r, ok = d.tokens.Get(token); ok {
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
		return !d.revokedSessions[id]
	case credentials.ByUser:
		return id == strconv.FormatUint(r.Created, 10)
	case credentials.ByKey:
		_, ok := d.AccountKey(id, now)
		return ok
	case credentials.ByToken:
		t, ok := d.tokens.Get(id)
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
		t, ok := d.tokens.Get(id)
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
	if len(d.importedTokens) == 0 || secret == "" {
		return nil
	}
	return d.importedTokens[string(credentials.HashSecret(secret))]
}

// UserNames returns the sorted names of all users.
func (d *Directory) UserNames() []string { return slices.Sorted(maps.Keys(d.users)) }

// RoleNames returns the sorted names of the stored roles.
func (d *Directory) RoleNames() []string { return slices.Sorted(maps.Keys(d.roles)) }

// TokenIDs returns the sorted IDs of all API tokens.
func (d *Directory) TokenIDs() []string { return d.tokens.Keys() }

// indexedTables lists the tables from which the Directory is built. Sessions is excluded, because a login
// changes no permissions.
var indexedTables = []state.TableID{Users, Roles, Groups, Meta, Tokens, AccountKeys, SigningKeys, Ended}

// index implements state.Index. It holds the decoded rows and builds a whole new Directory after a
// change, except that of a token or the metadata.
type index struct {
	users           map[string]User
	roles           map[string]Role
	groups          map[string]Group
	tokens          btree.Map[string, Token]
	expiries        btree.Map[int64, int] // how many tokens expire at each time
	keys            map[string]AccountKey
	signingKeys     map[string]SigningKey
	revokedSessions map[string]bool
	meta            AuthMeta

	rights       map[string]*Rights // cache for users unchanged since the last Freeze
	digests      *digestCache
	tokenCache   *accesstoken.Cache
	formerHashes *credentials.FormerHashes
	frozen       *Directory // nil if it must be rebuilt
	shared       bool       // a savepoint shares the maps; clone them before writing
}

// Rebuild reads all rows.
func (x *index) Rebuild(r state.Reader) {
	*x = index{
		users: map[string]User{}, roles: map[string]Role{},
		keys: map[string]AccountKey{}, signingKeys: map[string]SigningKey{}, revokedSessions: map[string]bool{},
		groups: map[string]Group{}, rights: map[string]*Rights{}, tokenCache: accesstoken.NewCache(), meta: AuthMeta{Revision: FirstRevision},
		formerHashes: &credentials.FormerHashes{}, digests: &digestCache{},
	}
	state.FeedIndex(x, r, indexedTables...)
}

// Change updates the index for one written or deleted row. Decoding errors are ignored, because appliers
// store only valid rows.
func (x *index) Change(t state.TableID, key, value []byte) {
	if x.shared {
		x.cloneMaps()
	}
	previous := x.frozen
	x.frozen = nil

	switch t {
	case Users:
		x.changeUser(key, value)
	case Roles:
		updateRow(x.roles, key, value)
		x.digests = &digestCache{}
		x.rights = map[string]*Rights{}
	case Groups:
		updateRow(x.groups, key, value)
		x.rights = map[string]*Rights{}
	case Tokens:
		x.changeToken(previous, string(key), value)
	case AccountKeys:
		updateRow(x.keys, key, value)
	case SigningKeys:
		updateRow(x.signingKeys, key, value)
	case Ended:
		delete(x.revokedSessions, string(key))
		if value != nil {
			x.revokedSessions[string(key)] = true
		}
	case Meta:
		x.meta = AuthMeta{Revision: FirstRevision}
		if m, err := record.Decode[AuthMeta](value); err == nil {
			x.meta = m
		}
		if previous != nil {
			x.frozen = new(*previous)
			x.frozen.AuthMeta = x.meta
			x.frozen.guard = Guard(x.meta.Revision)
		}
	}
}

// changeUser writes or deletes a user, and remembers the password hash that it loses.
func (x *index) changeUser(key, row []byte) {
	name := string(key)
	oldHash := x.users[name].Hash
	updateRow(x.users, key, row)
	delete(x.rights, name)

	if len(oldHash) > 0 && !bytes.Equal(oldHash, x.users[name].Hash) {
		x.formerHashes.Put(name, oldHash)
	}
}

// changeToken writes or deletes a token, and derives the next directory from the previous one if it can.
func (x *index) changeToken(previous *Directory, id string, row []byte) {
	old, _ := x.tokens.Delete(id)
	x.countExpiry(old.Expires, -1)
	t, err := record.Decode[Token](row)
	if err == nil {
		x.tokens.Set(id, t)
		x.countExpiry(t.Expires, 1)
	}
	if previous == nil || old.Imported || t.Imported {
		return
	}

	x.frozen = new(*previous)
	x.frozen.tokens = previous.tokens.(*btree.Map[string, *Rights]).Copy()
	x.frozen.tokens.Delete(id)
	if err == nil {
		x.frozen.addToken(&t)
	}
}

func (x *index) countExpiry(at int64, delta int) {
	if n, _ := x.expiries.Delete(at); n+delta > 0 && at != 0 {
		x.expiries.Set(at, n+delta)
	}
}

// needsTokenSweep reports whether a token has expired, or the limit is reached.
func (x *index) needsTokenSweep(now int64) bool {
	earliest, _, ok := x.expiries.Min()
	return (ok && earliest <= now) || x.tokens.Len() >= MaxTokens
}

func (d *Directory) addToken(t *Token) {
	if user, ok := d.users[t.User]; ok { // otherwise the token is being deleted with its user
		d.tokens.Set(t.ID, user.withToken(t))
	}
}

func updateRow[V any, F record.Pointer[V]](m map[string]V, key, value []byte) {
	delete(m, string(key))
	if v, err := record.Decode[V, F](value); err == nil { // the nil value of a deletion does not decode
		m[string(key)] = v
	}
}

// Save creates a savepoint for a multi-step command, and returns the function that rolls back to it. The
// maps are copied on write, because most transactions do not change them.
func (x *index) Save() func() {
	before := *x
	x.shared = true
	return func() { *x = before }
}

func (x *index) cloneMaps() {
	x.users = maps.Clone(x.users)
	x.roles = maps.Clone(x.roles)
	x.groups = maps.Clone(x.groups)
	x.tokens = *x.tokens.Copy()
	x.expiries = *x.expiries.Copy()
	x.keys = maps.Clone(x.keys)
	x.signingKeys = maps.Clone(x.signingKeys)
	x.revokedSessions = maps.Clone(x.revokedSessions)
	x.rights = maps.Clone(x.rights)
	x.shared = false
}

// Freeze returns the current *Directory. Unchanged users keep their compiled rules.
func (x *index) Freeze() any {
	if x.frozen != nil {
		return x.frozen
	}

	d := &Directory{
		AuthMeta: x.meta, users: make(map[string]*Rights, len(x.users)),
		roles: maps.Clone(x.roles), tokens: &btree.Map[string, *Rights]{}, importedTokens: map[string]*Token{},
		keys: make(map[string]*AccountKey, len(x.keys)), signingKeys: slices.Collect(maps.Values(x.signingKeys)),
		revokedSessions: maps.Clone(x.revokedSessions), tokenCache: x.tokenCache, formerHashes: x.formerHashes, guard: Guard(x.meta.Revision),
		digests: x.digests,
	}

	groupsOf := map[string][]*Group{}
	for _, name := range slices.Sorted(maps.Keys(x.groups)) {
		g := x.groups[name]
		d.groups = append(d.groups, &g)
		for _, member := range g.Members {
			groupsOf[member] = append(groupsOf[member], &g)
		}
	}

	for name, u := range x.users {
		r := x.rights[name]
		if r == nil {
			r = newRights(u, groupsOf[name], d.roles)
			x.rights[name] = r
		}
		d.users[name] = r
	}
	for _, t := range x.tokens.Values() {
		d.addToken(&t)
		if t.Imported {
			d.importedTokens[string(t.Hash)] = &t
		}
	}
	for id, k := range x.keys {
		d.keys[id] = &k
	}

	sortSigningKeys(d.signingKeys)
	publicKeys := make(map[string][]byte, len(d.signingKeys))
	for i := range d.signingKeys {
		publicKeys[d.signingKeys[i].ID] = d.signingKeys[i].Public
	}
	d.publicKeys = accesstoken.NewKeySet(publicKeys)
	x.frozen = d
	return d
}

package accesstable

import (
	"bytes"
	"maps"
	"slices"

	"github.com/tidwall/btree"

	"nekoq/services/access/accesstoken"
	"nekoq/services/access/credentials"
	"nekoq/services/record"
	"nekoq/services/state"
)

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

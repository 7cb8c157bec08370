package accesstable

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"

	"nekoq/services/access/accesstoken"
	"nekoq/services/access/credentials"
	"nekoq/services/record"
	"nekoq/services/state"
)

// indexedTables lists the tables from which the Directory is built. Sessions is excluded, because a login
// changes no permissions.
var indexedTables = []state.TableID{Users, UserRoles, Roles, Groups, Meta, Tokens, AccountKeys, SigningKeys, Ended}

// index implements state.Index. It changes a Directory in place, or a copy once a view or a savepoint has the
// original. Copies share their trees' nodes, so a change costs as much as its row, however many others there are.
type index struct {
	current       *Directory
	isShared      bool // current must not change
	areRolesInUse bool // nor must current.roles
}

func newIndex() *index {
	d := &Directory{
		users:           newTree[*account](),
		roles:           newRoleSet(),
		separateRoles:   newTree[tree[struct{}]](),
		holders:         newMultimap(),
		separateHolders: newMultimap(),
		grantsByUser:    newMultimap(),
		grantsByHost:    newMultimap(),
		tokens:          newTree[*Token](),
		importedTokens:  newTree[*Token](),
		tokenExpiries:   newTree[int64](),
		keys:            newTree[*AccountKey](),
		revokedSessions: newTree[struct{}](),
		publicKeys:      accesstoken.NewKeySet(map[string][]byte{}),
		tokenCache:      accesstoken.NewCache(),
		formerHashes:    &credentials.FormerHashes{},
	}
	d.changeMeta(nil)
	return &index{current: d}
}

// indexed returns the directory with the command's writes so far. It is valid until the next write.
func indexed(tx *state.Tx) *Directory { return tx.Index(IndexName).(*index).current }

// Rebuild reads all rows.
func (x *index) Rebuild(r state.Reader) {
	*x = *newIndex()
	state.FeedIndex(x, r, indexedTables...)
}

// Freeze returns the current *Directory.
func (x *index) Freeze() any {
	x.isShared = true
	x.areRolesInUse = true
	return x.current
}

// Save creates a savepoint for a multi-step command, and returns the function that rolls back to it.
func (x *index) Save() func() {
	x.Freeze()
	before := *x
	return func() { *x = before }
}

// Change updates the index for one written or deleted row.
func (x *index) Change(t state.TableID, key, value []byte) {
	if x.isShared {
		x.current = x.current.clone()
		x.isShared = false
	}
	d := x.current
	if t == Roles && x.areRolesInUse {
		d.roles = d.roles.clone()
		x.areRolesInUse = false
	}

	name := string(key)
	switch t {
	case Users:
		d.changeUser(name, decodeRow[User](value))
	case UserRoles:
		user, role := splitUserRoleKey(key)
		d.changeSeparateRole(user, role, value != nil)
	case Roles:
		d.changeRole(name, decodeRow[Role](value))
	case Groups:
		d.changeGroup(name, decodeRow[Group](value))
	case Tokens:
		d.changeToken(name, decodeRow[Token](value))
	case SigningKeys:
		d.changeSigningKey(name, decodeRow[SigningKey](value))
	case Meta:
		d.changeMeta(decodeRow[AuthMeta](value))
	case AccountKeys:
		d.keys.Delete(name)
		if k := decodeRow[AccountKey](value); k != nil {
			d.keys.Set(name, k)
		}
	case Ended:
		d.revokedSessions.Delete(name)
		if value != nil {
			d.revokedSessions.Set(name, struct{}{})
		}
	}
}

// decodeRow returns nil for a deletion, whose value does not decode. Appliers store only valid rows.
func decodeRow[V any, F record.Pointer[V]](value []byte) *V {
	row, err := record.Decode[V, F](value)
	if err != nil {
		return nil
	}
	return &row
}

// clone returns a directory whose trees can be changed. It still shares the roles, with their caches.
func (d *Directory) clone() *Directory {
	out := *d
	out.users = copyTree(d.users)
	out.separateRoles = copyTree(d.separateRoles)
	out.holders = d.holders.clone()
	out.separateHolders = d.separateHolders.clone()
	out.grantsByUser = d.grantsByUser.clone()
	out.grantsByHost = d.grantsByHost.clone()
	out.tokens = copyTree(d.tokens)
	out.importedTokens = copyTree(d.importedTokens)
	out.tokenExpiries = copyTree(d.tokenExpiries)
	out.keys = copyTree(d.keys)
	out.revokedSessions = copyTree(d.revokedSessions)
	return &out
}

func (d *Directory) changeMeta(m *AuthMeta) {
	d.AuthMeta = AuthMeta{Revision: FirstRevision}
	if m != nil {
		d.AuthMeta = *m
	}
	d.guard = Guard(d.Revision)
}

// changeUser writes or deletes a user, and remembers the password hash that it loses.
func (d *Directory) changeUser(name string, u *User) {
	old, existed := d.users.Delete(name)
	if existed {
		d.roles.rights.Delete(old)
	} else {
		old = &account{groups: d.groupsWith(name)}
	}

	next := &account{}
	if u != nil {
		next = d.newAccount(*u, old.groups)
		d.users.Set(name, next)
	}

	for _, role := range difference(old.rowRoles, next.rowRoles) {
		d.holders.remove(role, name)
	}
	for _, role := range difference(next.rowRoles, old.rowRoles) {
		d.holders.add(role, name)
	}
	if len(old.Hash) > 0 && !bytes.Equal(old.Hash, next.Hash) {
		d.formerHashes.Put(name, old.Hash)
	}
}

// changeSeparateRole grants or revokes a role that a user's row does not list.
func (d *Directory) changeSeparateRole(user, role string, isGranted bool) {
	roles := newTree[struct{}]()
	if old, exists := d.separateRoles.Delete(user); exists {
		roles = copyTree(old) // earlier directories share it
	}

	if isGranted {
		roles.Set(role, struct{}{})
		d.separateHolders.add(role, user)
	} else {
		roles.Delete(role)
		d.separateHolders.remove(role, user)
	}
	if roles.Len() > 0 {
		d.separateRoles.Set(user, roles)
	}

	if old, exists := d.users.Get(user); exists {
		next := *old
		next.setSeparateRoles(d)
		d.roles.rights.Delete(old)
		d.users.Set(user, &next)
	}
}

func (d *Directory) groupsWith(member string) (groups []*Group) {
	for _, g := range d.groups {
		if hasName(g.Members, member) {
			groups = append(groups, g)
		}
	}
	return groups
}

func (d *Directory) changeRole(name string, r *Role) {
	if old := d.roles.remove(name); old != nil {
		d.grantsByUser.remove(old.Grant.User, name)
		d.grantsByHost.remove(old.Grant.VirtualHost, name)
		d.grantBytes -= old.GrantSize()
	}
	if r == nil {
		return
	}

	d.roles.put(r)
	d.grantBytes += r.GrantSize()
	if r.Grant != (HostGrant{}) {
		d.grantsByUser.add(r.Grant.User, name)
		d.grantsByHost.add(r.Grant.VirtualHost, name)
	}
}

// changeGroup writes or deletes a group, and updates its former and present members.
func (d *Directory) changeGroup(name string, g *Group) {
	var before, after []string
	if at, found := findGroup(d.groups, name); found {
		before = d.groups[at].Members
	}
	if g != nil {
		after = g.Members
	}
	d.groups = replaceGroup(d.groups, name, g)

	update := func(members []string, g *Group) {
		for _, member := range members {
			if old, exists := d.users.Get(member); exists {
				d.roles.rights.Delete(old)
				d.users.Set(member, d.newAccount(old.User, replaceGroup(old.groups, name, g)))
			}
		}
	}
	update(difference(before, after), nil)
	update(after, g)
}

func findGroup(sorted []*Group, name string) (at int, found bool) {
	return slices.BinarySearchFunc(sorted, name, func(g *Group, name string) int { return strings.Compare(g.Name, name) })
}

// replaceGroup returns a copy of the list with g in place of the named group, or without that if g is nil.
func replaceGroup(sorted []*Group, name string, g *Group) []*Group {
	groups := slices.Clone(sorted)
	at, found := findGroup(groups, name)
	if found {
		groups = slices.Delete(groups, at, at+1)
	}
	if g != nil {
		groups = slices.Insert(groups, at, g)
	}
	return groups
}

func (d *Directory) changeToken(id string, t *Token) {
	if old, existed := d.tokens.Delete(id); existed {
		d.roles.rights.Delete(old)
		d.tokenExpiries.Delete(expiryKey(old))
		if imported, _ := d.importedTokens.Get(string(old.Hash)); imported == old {
			d.importedTokens.Delete(string(old.Hash))
		}
	}
	if t == nil {
		return
	}

	d.tokens.Set(id, t)
	if t.Expires != 0 {
		d.tokenExpiries.Set(expiryKey(t), t.Expires)
	}
	if t.Imported {
		d.importedTokens.Set(string(t.Hash), t)
	}
}

// expiryKey sorts tokens by their expiry. The flipped sign bit puts negative times first.
func expiryKey(t *Token) string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(t.Expires)^(1<<63))) + t.ID
}

// needsTokenSweep reports whether a token has expired, or the limit is reached.
func (d *Directory) needsTokenSweep(now int64) bool {
	hasExpired := false
	d.tokenExpiries.Ascend("", func(_ string, earliest int64) bool {
		hasExpired = earliest <= now
		return false
	})
	return hasExpired || d.tokens.Len() >= MaxTokens
}

func (d *Directory) changeSigningKey(id string, k *SigningKey) {
	keys := slices.DeleteFunc(slices.Clone(d.signingKeys), func(k SigningKey) bool { return k.ID == id })
	if k != nil {
		keys = append(keys, *k)
	}
	sortSigningKeys(keys)
	d.signingKeys = keys

	publicKeys := make(map[string][]byte, len(keys))
	for i := range keys {
		publicKeys[keys[i].ID] = keys[i].Public
	}
	d.publicKeys = accesstoken.NewKeySet(publicKeys)
}

package accesstable

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/replay"
)

func commands(n int) []command.Command {
	r := rand.New(rand.NewPCG(1, 2))
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	var out []command.Command
	for range n {
		user, role := pick("root", "a", "b", ""), pick("root", "r", "s")
		key := []byte(pick("a", "b", "c"))
		end := [][]byte{nil, {0}, []byte("d")}[r.IntN(3)]
		permit := Permit{Role: role, Permission: Permission{Right: byte(r.IntN(3)), Key: key, End: end}}
		kinds := []struct {
			kind    command.Kind
			payload record.Fields
		}{
			{KindEnable, &Enable{Secret: []byte("s")}},
			{KindDisable, &Disable{}},
			{KindUserAdd, &User{Name: user, Hash: []byte("h"), NoPassword: r.IntN(2) == 0}},
			{KindUserDelete, &Name{user}},
			{KindUserPassword, &User{Name: user, Hash: []byte("h2")}},
			{KindUserGrant, &Grant{user, role}},
			{KindUserGrant, &Grant{user, role}},
			{KindUserRevoke, &Grant{user, role}},
			{KindRoleAdd, &Name{role}},
			{KindRoleAdd, &Name{role}},
			{KindRoleDelete, &Name{role}},
			{KindPermissionGrant, &permit},
			{KindPermissionGrant, &permit},
			{KindPermissionRevoke, &permit},
			{KindUserSet, &UserSettings{Name: user, Changes: r.Uint64N(32), Hash: []byte("h3"), Roles: []string{role}, Disabled: r.IntN(2) == 0, Description: "d"}},
			{KindRoleSet, &RoleRules{Name: role, Rules: []string{"allow read key/" + pick("a", "b*", "*")}}},
			{KindTokenAdd, &Token{ID: pick("t1", "t2"), Hash: []byte("h"), User: user, Rules: []string{"allow read key/a"}}},
			{KindTokenDelete, &Name{pick("t1", "t2")}},
			{KindHashRenew, &NewHash{Name: user, Old: []byte("h"), New: []byte("n")}},
			{KindUserSet, &UserSettings{Name: "service/s", Changes: SetGiven | SetNetworks, Given: []string{role}, Networks: []string{"10.0.0.0/8"}}},
			{KindAccountKeyAdd, &AccountKey{ID: pick("k1", "k2", "k3"), Account: pick("service/s", "a"), Sealed: []byte("s")}},
			{KindAccountKeyDelete, &Name{pick("k1", "k2")}},
			{KindSigningKeyAdd, &NewSigningKey{After: pick("", "g1", "g2"), Alone: r.IntN(3) == 0, Key: SigningKey{ID: pick("g1", "g2", "g3"), From: now.UnixNano()}}},
			{KindSessionAdd, &Session{ID: SessionID(now.Add(time.Minute).UnixNano(), pick("a", "b")), User: user, Until: now.Add(time.Minute).UnixNano()}},
			{KindSessionEnd, &Name{SessionID(now.Add(time.Duration(r.IntN(60))*time.Second).UnixNano(), pick("a", "b"))}},
			{KindUserSessionsEnd, &Name{user}},
			{KindGroupSet, &GroupSettings{Group: Group{Name: pick("g", "h", ""), Roles: []string{role}}, Changes: SetRoles, Add: []string{user}}},
			{KindGroupDelete, &Name{pick("g", "")}},
			{KindRecover, &Recovery{Node: pick("n1", "n2"), Token: pick("t3", "t4"), Hash: []byte("h"), Need: 2}},
		}
		k := kinds[r.IntN(len(kinds))]
		now = now.Add(time.Second)
		c := command.Command{Kind: k.kind, Time: now.UnixNano(), Payload: record.Encode(k.payload)}
		if r.IntN(4) == 0 {
			c = Guard(uint64(r.IntN(600))).Over(c)
		}
		out = append(out, c)
	}
	return out
}

// beginning switches auth on and has a guard that holds and one that does not.
func beginning() []command.Command {
	role := func(name string) command.Command {
		return command.Command{Kind: KindRoleAdd, Payload: record.Encode(&Name{name})}
	}
	return []command.Command{
		{Kind: KindUserAdd, Payload: record.Encode(&User{Name: Root})},
		{Kind: KindUserGrant, Payload: record.Encode(&Grant{Root, Root})},
		Guard(FirstRevision + 2).Over(role("early")), // auth is off
		{Kind: KindEnable, Payload: record.Encode(&Enable{Secret: []byte("s")})},
		Guard(FirstRevision + 2).Over(role("x")),
		Guard(FirstRevision + 2).Over(role("late")),
	}
}

// The same log produces the same state, and a rejected command writes nothing.
func TestReplay(t *testing.T) {
	withoutRoot := []command.Command{
		{Kind: KindDisable}, {Kind: KindUserDelete, Payload: record.Encode(&Name{Root})}, {Kind: KindEnable, Payload: record.Encode(&Enable{})},
	}
	log := slices.Concat(beginning(), withoutRoot, commands(600))
	got := replay.Check(t, Register, log)
	seen := map[Outcome]int{}
	held, changed := 0, 0
	for i, r := range got.Results {
		if r.Err != nil && Changed(r.Err) {
			changed++
			if r.Changed {
				t.Errorf("command %d was refused by its guard and changed something", i)
			}
			continue
		}
		if log[i].Kind == KindGuard {
			held++
		}
		if kind := log[i].Kind; kind >= KindUserSet || r.Err != nil {
			if r.Err != nil && r.Changed {
				t.Errorf("command %d was refused (%v) and changed something", i, r.Err)
			}
			continue
		}
		out, _, err := DecodeResult(r.Data)
		if err != nil || r.Err != nil {
			t.Fatalf("command %d: %v %v", i, err, r.Err)
		}
		if out != OK && r.Changed {
			t.Errorf("command %d was refused (%d) and changed something", i, out)
		}
		seen[out]++
	}
	if held == 0 || got.Results[4].Err != nil || got.Results[2].Err == nil || got.Results[5].Err == nil {
		t.Errorf("%d guards held and %d did not: %v %v %v", held, changed, got.Results[2].Err, got.Results[4].Err, got.Results[5].Err)
	}
	for _, o := range []Outcome{OK, UserExists, UserNotFound, RoleExists, RoleNotFound, RoleNotGranted, PermissionNotGranted, InvalidManagement, RootUserMissing, RootRoleMissing} {
		if seen[o] == 0 {
			t.Errorf("no command ended with %d: %v", o, seen)
		}
	}
}

func TestNewRulesWaitForClusterVersion2(t *testing.T) {
	var roles []command.Command
	for _, rule := range []string{"allow read *", "allow read key", "allow read host", "allow read app", "allow read pipeline", "allow read alert", "allow read key via grpc"} {
		roles = append(roles, command.Command{Kind: KindRoleSet, Payload: record.Encode(&RoleRules{Name: "r", Rules: []string{rule}})})
	}
	upgrade := []command.Command{{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(2).Payload}}

	for i, r := range replay.Check(t, Register, slices.Concat(roles, upgrade, roles)).Results {
		if tooEarly := i >= 2 && i < len(roles); tooEarly != errs.Has(r.Err, errs.VersionTooOld) || (!tooEarly && r.Err != nil) {
			t.Errorf("command %d: %v", i, r.Err)
		}
	}
}

func TestViaAMQPWaitsForClusterVersion3(t *testing.T) {
	role := command.Command{Kind: KindRoleSet, Payload: record.Encode(&RoleRules{Name: "r", Rules: []string{"allow read queue via amqp"}})}
	results := replay.Check(t, Register, []command.Command{state.SetClusterVersion(2), role, state.SetClusterVersion(3), role}).Results
	if !errs.Has(results[1].Err, errs.VersionTooOld) || results[3].Err != nil {
		t.Errorf("before the upgrade: %v; after it: %v", results[1].Err, results[3].Err)
	}
}

func TestIndexRebuiltEqualsIncremental(t *testing.T) {
	reg := state.NewRegistry()
	Register(reg)
	m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	for i, c := range commands(300) {
		if _, err := m.ApplyEntry(uint64(i+1), 1, command.AppendBatch(nil, []command.Command{c})); err != nil {
			t.Fatal(err)
		}
		v := m.View()
		x := &index{}
		x.Rebuild(v)
		got, want := v.Frozen(IndexName).(*Directory), x.Freeze().(*Directory)
		if a, b := describe(got), describe(want); a != b {
			t.Fatalf("after command %d:\nfollowed %s\nrebuilt  %s", i, a, b)
		}
		v.Release()
	}
}

func describe(a *Directory) string {
	s := fmt.Sprintf("%+v %v %v %v %v %v %v", a.AuthMeta, a.UserNames(), a.RoleNames(), a.TokenIDs(), a.SigningKeys(), a.revokedSessions.Keys(), a.PublicKeys().List())
	s += fmt.Sprint(a.holders.pairs.Keys(), a.grantsByUser.pairs.Keys(), a.grantsByHost.pairs.Keys(), a.tokenExpiries.Keys())
	for _, k := range a.keys.Values() {
		s += fmt.Sprintf(" %+v", *k)
	}
	for _, n := range a.UserNames() {
		u, _ := a.User(n)
		s += fmt.Sprintf(" %s:%+v:%v:%v", n, u.User, u.GroupNames(), u.rules.base().Spans(auth.Read, "key", "etcd"))
	}
	for _, n := range a.RoleNames() {
		r, _ := a.Role(n)
		s += fmt.Sprintf(" %+v", r)
	}
	return s
}

func TestRangePermissionsMatchSingleKeys(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	letters := "abcdefgh"
	for range 300 {
		var perms []Permission
		for range r.IntN(4) {
			a, b := r.IntN(8), r.IntN(8)
			p := Permission{Right: Read, Key: []byte(letters[a : a+1])}
			switch r.IntN(3) {
			case 0:
				p.End = []byte{0}
			case 1:
				if b <= a {
					continue
				}
				p.End = []byte(letters[b : b+1])
			}
			perms = append(perms, p)
		}
		u := rightsOfHolder(directoryWith(Role{Name: "r", Permissions: perms}))
		one := func(k []byte) bool {
			for _, p := range perms {
				if bytes.Equal(p.Key, k) || (len(p.End) > 0 && bytes.Compare(p.Key, k) <= 0 && (p.End[0] == 0 || bytes.Compare(k, p.End) < 0)) {
					return true
				}
			}
			return false
		}
		for a := range letters {
			k := []byte(letters[a : a+1])
			if u.MayRead(k, nil, netip.Addr{}) != one(k) {
				t.Fatalf("%v: key %s", perms, k)
			}
			if u.MayWrite(k, nil, netip.Addr{}) {
				t.Fatalf("%v: may write %s", perms, k)
			}
			// "a" followed by anything stands between "a" and "b".
			if u.MayRead(k, append(bytes.Clone(k), 0), netip.Addr{}) != one(k) {
				t.Fatalf("%v: the span of %s alone", perms, k)
			}
			if open := u.MayRead(k, []byte{0}, netip.Addr{}); open && !one([]byte("zzz")) {
				t.Fatalf("%v: from %s on", perms, k)
			}
			if u.MayRead(k, []byte("zz"), netip.Addr{}) && !one([]byte("z")) {
				t.Fatalf("%v: %s to zz", perms, k)
			}
		}
	}
}

func TestFormats(t *testing.T) {
	sample := func(k command.Kind, p record.Fields) formats.Command {
		return formats.Command{Kind: k, Payload: record.Encode(p)}
	}
	guarded := GuardOff().Over(command.Command{Kind: KindRoleAdd, Payload: record.Encode(&Name{"late"})})
	permit := Permit{Role: "reader", Permission: Permission{Right: ReadWrite, Key: []byte("a"), End: []byte("m")}}

	formats.Check(t, registerWithMigrations, []formats.Command{
		sample(KindUserAdd, &User{Name: Root, Hash: []byte("hash"), NoPassword: true, Roles: []string{"none"}, TokensFrom: 9}),
		sample(KindUserAdd, &User{Name: "ann", Hash: []byte("hash")}),
		sample(KindUserGrant, &Grant{User: Root, Role: Root}),
		sample(KindUserPassword, &User{Name: "ann", Hash: []byte("other")}),
		sample(KindRoleAdd, &Name{"reader"}),
		sample(KindPermissionGrant, &permit),
		{Kind: guarded.Kind, Payload: guarded.Payload},
		sample(KindEnable, &Enable{Secret: []byte("secret")}),
		sample(KindUserGrant, &Grant{User: "ann", Role: "reader"}),
		sample(KindUserRevoke, &Grant{User: "ann", Role: "reader"}),
		sample(KindPermissionRevoke, &permit),
		sample(KindRoleDelete, &Name{"reader"}),
		sample(KindUserDelete, &Name{"ann"}),
		sample(KindDisable, &Disable{}),
		sample(KindRoleSet, &RoleRules{Name: "shop", Rules: []string{"allow read key/shop/*"}, Description: "the shop"}),
		sample(KindUserSet, &UserSettings{Name: "bob", Changes: SetPassword | SetRoles | SetDisabled | SetDescription, Hash: []byte("h"), Roles: []string{"shop"}, Disabled: true, Description: "Bob"}),
		sample(KindTokenAdd, &Token{ID: "t1", Hash: []byte("h"), User: "bob", Name: "ci", Rules: []string{"allow read key/shop/a"}}),
		sample(KindHashRenew, &NewHash{Name: "bob", Old: []byte("h"), New: []byte("h2")}),
		sample(KindTokenDelete, &Name{"t1"}),
		sample(KindUserSet, &UserSettings{Name: "service/orders", Changes: SetRoles | SetGiven | SetNetworks, Roles: []string{"shop"}, Given: []string{Root}, Networks: []string{"10.0.0.0/8", "!10.0.0.1"}}),
		sample(KindAccountKeyAdd, &AccountKey{ID: "nqs_1", Account: "service/orders", Sealed: []byte("sealed")}),
		sample(KindAccountKeyDelete, &DeleteKey{ID: "nqs_1"}),
		sample(KindSigningKeyAdd, &NewSigningKey{Key: SigningKey{ID: "g1", Public: []byte("public"), Sealed: []byte("sealed"), From: 5}}),
		sample(KindSigningKeyAdd, &NewSigningKey{Key: SigningKey{ID: "g2", Public: []byte("public"), Sealed: []byte("sealed"), From: 7}, After: "g1", Alone: true}),
		sample(KindSessionAdd, &Session{ID: SessionID(1<<62, "a"), User: "bob", How: "password", Addr: "10.0.0.1:5", Until: 1 << 62}),
		sample(KindSessionEnd, &Name{SessionID(1<<62, "a")}),
		sample(KindUserSessionsEnd, &Name{"bob"}),
		sample(KindRecover, &Recovery{Node: "n1", Token: "t9", Hash: []byte("h"), Need: 2}),
		sample(KindRecover, &Recovery{Node: "n2", Token: "t9", Hash: []byte("h"), Need: 2}),
		sample(KindGroupSet, &GroupSettings{Group: Group{Name: "team"}}),
		sample(KindGroupSet, &GroupSettings{
			Group:   Group{Name: "team", Members: []string{"bob", Root}, Roles: []string{"shop"}, Description: "the team"},
			Changes: SetMembers | SetRoles | SetDescription, Add: []string{"service/orders"}, Remove: []string{Root},
		}),
		sample(KindGroupDelete, &Name{"team"}),
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(3).Payload},
		sample(migrationtable.KindBegin, &migrationtable.Begin{System: "etcd", Source: "s"}),
		sample(KindImport, sampleImport(33)),
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(4).Payload},
		sample(KindTokenAdd, &Token{ID: "t2", Hash: []byte("h"), User: "bob", Lineage: Lineage{Creator: "token/t9"}}),
		sample(KindAccountKeyAdd, &AccountKey{ID: "nqs_2", Account: "service/orders", Sealed: []byte("sealed"), Lineage: Lineage{Creator: "token/t2"}}),
		sample(KindTokenRevoke, &Revoke{Token: "t2"}),
		sample(KindTokenRevoke, &Revoke{Token: "t2", Cascade: true}),
		sample(KindRabbitChange, &RabbitChange{
			Users: []RabbitUser{{Name: "app", Tags: []string{"management"}, SetPassword: true, Hash: []byte("h"), Fingerprint: []byte("f"), Networks: []string{"::1"}}},
			Roles: []RabbitRole{{Name: "rabbitmq/s/app", Rules: []string{"allow read vhost/s/open"}, Grant: HostGrant{"app", "s", "{}"}}},
		}),
		sample(KindRabbitChange, &RabbitChange{DeleteHost: "s"}),
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(5).Payload},
		sample(KindRabbitChange, &RabbitChange{Roles: []RabbitRole{hostRoleOf("app", "s")}}),
		sample(KindUserRevoke, &Grant{User: "app", Role: "rabbitmq/s/app"}),
		sample(KindTokenAdd, &Token{ID: "t3", Hash: []byte("h"), User: "bob", Lineage: fullLineage()}),
		sample(KindTokenAdd, &Token{ID: "t4", Hash: []byte("h"), User: "bob", Lineage: Lineage{Creator: "token/t3"}}),
		sample(KindTokenRevoke, &Revoke{Token: "t3"}),
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(7).Payload},
		sample(KindTokenShorten, &Shorten{Tokens: []string{"t4", "gone"}}),
		sample(KindAccountKeyAdd, &AccountKey{ID: "nqs_3", Account: "service/orders", Sealed: []byte("sealed"), Lineage: Lineage{Creator: "token/t4"}}),
		sample(KindTokenRevoke, &Revoke{Token: "t4", Undecided: true, Caller: "key/nqs_3"}),
		sample(KindAccountKeyDelete, &DeleteKey{ID: "nqs_3", Cascade: true, Undecided: true, Caller: "token/t9", User: "service/orders"}),
	})
}

// fullLineage has no room for another revoked ancestor.
func fullLineage() Lineage {
	var survived []string
	for i := range maxSurvived {
		survived = append(survived, TokenSource(strconv.Itoa(i)))
	}
	return Lineage{Survived: strings.Join(survived, "\x00")}
}

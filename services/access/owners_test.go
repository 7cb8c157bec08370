package access

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/access/accesstable"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// ownerFixture is a replica that stays at the cluster version that the test sets. It has the user ann with the role team.
type ownerFixture struct {
	replica.Replica
	owner.Checker
	t       *testing.T
	machine *state.Machine
	service *Service

	now        time.Time // of proposed commands
	leaderless bool
	onPropose  func()
}

func (f *ownerFixture) Current(index string) any { return f.machine.Current(index) }

func (f *ownerFixture) View(context.Context, replica.Consistency) (*state.View, replica.Lag, error) {
	return f.machine.View(), replica.Lag{}, nil
}

func newOwnerFixture(t *testing.T, version uint32) *ownerFixture {
	reg := state.NewRegistry()
	Register(reg)
	m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, m.Close()) })

	s := New(DefaultConfig(), clock.System(), nil)
	f := &ownerFixture{Checker: owner.Checker{Authority: s}, t: t, machine: m, service: s, now: time.Now(), onPropose: func() {}}
	s.Attach(f)
	f.apply(state.SetClusterVersion(version))
	f.setRules("allow * *")
	f.addUser("root", "root")
	f.addUser("ann", "team")
	f.do(accesstable.KindEnable, &accesstable.Enable{Secret: newSecret()})
	return f
}

func (f *ownerFixture) apply(cmd command.Command) {
	index, _ := f.machine.Applied()
	results, err := f.machine.ApplyEntry(index+1, 1, command.AppendBatch(nil, []command.Command{cmd}))
	require.NoError(f.t, err)
	require.Nil(f.t, results[0].Err)
}

func (f *ownerFixture) do(kind command.Kind, payload record.Fields) {
	f.apply(command.Command{Kind: kind, Payload: record.Encode(payload)})
}

func (f *ownerFixture) setRules(rules ...string) {
	f.do(accesstable.KindRoleSet, &accesstable.RoleRules{Name: "team", Rules: rules})
}

func (f *ownerFixture) addUser(name string, roles ...string) {
	f.do(accesstable.KindUserSet, &accesstable.UserSettings{Name: name, Changes: accesstable.SetRoles, Roles: roles})
}

func (f *ownerFixture) request(user, token string) context.Context {
	shown := auth.Shown{Token: token, Revision: f.service.store.directory().Revision}
	return auth.NewContext(f.t.Context(), auth.Principal{Name: user, Door: "http", Addr: "10.0.0.1:5000", Shown: shown})
}

func (f *ownerFixture) caller(user, token string) owner.Owner {
	o, err := f.Caller(f.request(user, token))
	require.NoError(f.t, err)
	return o
}

func writeJob(name string) auth.Demand {
	return auth.Demand{Action: auth.Write, Resource: auth.Resource{Service: "scheduling", Kind: "job", Name: name}}
}

func TestOwnerFollowsItsAccount(t *testing.T) {
	f := newOwnerFixture(t, clusterversion.Latest)
	for _, name := range []string{"bob", "service/ci", "oidc/bob@example.com", auth.Anonymous} {
		f.addUser(name)
		o := f.caller(name, "")
		require.ErrorContains(t, f.Check(o, writeJob("a/b")), name+" may not write job/a/b")
		f.do(accesstable.KindGroupSet, &accesstable.GroupSettings{Changes: accesstable.SetRoles | accesstable.SetMembers, Group: accesstable.Group{Name: "g", Roles: []string{"team"}, Members: []string{name}}})
		f.do(accesstable.KindUserSessionsEnd, &accesstable.Name{Name: name})
		require.NoError(t, f.Check(o, writeJob("a/b")))

		f.do(accesstable.KindUserSet, &accesstable.UserSettings{Name: name, Changes: accesstable.SetNetworks, Networks: []string{"10.1.0.0/16"}})
		require.ErrorContains(t, f.Check(o), "may not connect from 10.0.0.1")
		f.do(accesstable.KindUserSet, &accesstable.UserSettings{Name: name, Changes: accesstable.SetDisabled, Disabled: true})
		require.ErrorContains(t, f.Check(o), "is disabled")

		f.do(accesstable.KindUserDelete, &accesstable.Name{Name: name})
		f.addUser(name, "team")
		require.ErrorContains(t, f.Check(o), "was deleted")
	}

	f.do(accesstable.KindDisable, &accesstable.Disable{})
	require.NoError(t, f.Check(owner.Owner{User: "gone"}))
	require.Zero(t, f.caller("ann", ""))
}

func TestOwnerKeepsTheRulesOfItsToken(t *testing.T) {
	f := newOwnerFixture(t, clusterversion.Latest)
	f.do(accesstable.KindTokenAdd, &accesstable.Token{ID: "t", User: "root", Rules: []string{"allow write job/a/*"}})
	o := f.caller("root", "t")
	require.NoError(t, f.Check(o, writeJob("a/b")))
	require.ErrorContains(t, f.Check(o, writeJob("c/b")), "used a token that may not write job/c/b")

	long := slices.Repeat([]string{"allow read key/" + strings.Repeat("k", 1024)}, 32)
	f.do(accesstable.KindTokenAdd, &accesstable.Token{ID: "long", User: "root", Rules: long})
	_, err := f.Caller(f.request("root", "long"))
	require.Equal(t, errs.TooLarge, errs.CodeOf(err))
}

func TestOwnerUnderRulesWithConditions(t *testing.T) {
	f := newOwnerFixture(t, 2)
	f.apply(state.SetClusterVersion(clusterversion.Latest))
	recorded, inferred := f.caller("ann", ""), owner.Owner{}.OrActor("http:ann")

	for rules, allowed := range map[string][2]bool{
		"allow * * via http from 10.0.0.0/16": {true, true},
		"allow * * via native":                {false, false},
		"allow * * from 10.1.0.0/16":          {false, true},
		"allow * *;deny * * from 10.0.0.0/16": {false, true},
		"allow * *;deny * * via http":         {false, false},
	} {
		f.setRules(strings.Split(rules, ";")...)
		require.Equal(t, allowed, [2]bool{f.Check(recorded, writeJob("a/b")) == nil, f.Check(inferred, writeJob("a/b")) == nil}, rules)
	}
}

func TestAnOldRowBelongsToTheActorOfItsLastChange(t *testing.T) {
	f := newOwnerFixture(t, 2) // ann is older than the owners
	f.apply(state.SetClusterVersion(clusterversion.Latest))
	actor := owner.Owner{}.OrActor
	require.ErrorContains(t, f.Check(actor("http:gone")), "was deleted")
	for _, permitted := range []string{"native:ann", "http:anonymous", "internal:jobs", "nats:unverified", ""} {
		require.NoError(t, f.Check(actor(permitted), writeJob("a/b")), permitted)
	}

	inherited, err := f.Caller(replica.AsNode(owner.NewContext(t.Context(), actor("http:ann")), "job"))
	require.NoError(t, err)
	require.Equal(t, "ann", inherited.User)

	f.do(accesstable.KindUserDelete, &accesstable.Name{Name: "ann"})
	f.addUser("ann", "team")
	require.ErrorContains(t, f.Check(actor("native:ann")), "was deleted")
}

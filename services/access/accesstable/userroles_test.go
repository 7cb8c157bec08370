package accesstable

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
	"nekoq/services/testkit/replay"
)

// The name of one user starts with that of the other.
var (
	someUsers = []string{"ann", "annrabbitmq/"}
	someHosts = []string{"a", "ab", "b"}
)

func commandOf(kind command.Kind, payload record.Fields) command.Command {
	return command.Command{Kind: kind, Payload: record.Encode(payload)}
}

func hostRoleOf(user, host string) RabbitRole {
	return RabbitRole{
		Name:  HostRolePrefix(host) + user,
		Rules: []string{"allow read vhost/" + host + "/* via amqp"},
		Grant: HostGrant{User: user, VirtualHost: host},
	}
}

// randomRoleChange returns a command that grants or revokes roles, in any of the ways that exist.
func randomRoleChange(r *rand.Rand) command.Command {
	pick := func(names ...string) string { return names[r.IntN(len(names))] }
	anyRole := func() string {
		hostRole := hostRoleOf(pick(someUsers...), pick(someHosts...)).Name
		return pick(hostRole, hostRole, hostRole, "team", "zoo")
	}
	user := pick(someUsers...)
	grant := commandOf(KindRabbitChange, &RabbitChange{
		Users: []RabbitUser{{Name: user, Tags: []string{pick("management", "administrator")}}},
		Roles: []RabbitRole{hostRoleOf(user, pick(someHosts...)), hostRoleOf(user, pick(someHosts...))},
	})

	commands := []command.Command{
		grant, grant, grant,
		commandOf(KindRabbitChange, &RabbitChange{DeleteHost: pick(someHosts...)}),
		commandOf(KindRabbitChange, &RabbitChange{DeleteRoles: []string{anyRole(), anyRole()}}),
		commandOf(KindUserGrant, &Grant{User: user, Role: anyRole()}),
		commandOf(KindUserRevoke, &Grant{User: user, Role: anyRole()}),
		commandOf(KindUserDelete, &Name{user}),
		commandOf(KindUserPassword, &User{Name: user, Hash: []byte("h")}),
		commandOf(KindUserSet, &UserSettings{Name: user, Changes: SetRoles, Roles: []string{anyRole(), anyRole()}}),
		commandOf(KindUserSet, &UserSettings{Name: user, Changes: SetGiven, Given: []string{anyRole()}}),
		commandOf(KindUserSet, &UserSettings{Name: user, Changes: SetDescription, Description: "d"}),
		commandOf(KindRoleSet, &RoleRules{Name: anyRole(), Rules: []string{"allow read key", "deny read vhost/b/* via amqp"}}),
		commandOf(KindRoleDelete, &Name{anyRole()}),
		commandOf(KindGroupSet, &GroupSettings{Group: Group{Name: "g", Roles: []string{anyRole()}}, Changes: SetRoles, Add: []string{user}}),
	}
	return commands[r.IntN(len(commands))]
}

func openAtVersion4(t *testing.T) *meter.Machine {
	m := meter.Open(t, registerWithMigrations, Users, UserRoles)
	upgrade := state.SetClusterVersion(clusterversion.SeparateRoles - 1)
	m.Apply(upgrade.Kind, upgrade.Payload)
	return m
}

// describeRoles returns what each way of reading a user's roles yields.
func describeRoles(t *testing.T, v *state.View) (lines []string) {
	d := DirectoryOf(v)
	require.NoError(t, EachUser(v, func(stored *User) error {
		u, _ := d.User(stored.Name)
		lines = append(lines, fmt.Sprint(stored, u.WithRoles(), u.AllRoles(), d.GeneralRoles(u), u.HasConditions()))

		for _, host := range someHosts {
			role := hostRoleOf(u.Name, host).Name
			hasRole := u.HasRoleFunc(func(name string) bool { return name == role })
			mayRead := u.Allows(&Question{Action: auth.Read, Kind: "vhost", Names: policy.NameSpan(host + "/open"), Door: "amqp"})
			lines = append(lines, fmt.Sprint(d.RolesForHost(u, host), hasRole, mayRead, u.GroupGiving(role)))
		}
		lines = append(lines, fmt.Sprint(u.Within(&Question{Action: auth.Read, Kind: "vhost", Door: "amqp"})))

		unchanged := state.RowByName(Users, "user", u.Name)
		unchanged.Version = fmt.Sprint(u.Roles())
		return state.Absent{unchanged}.Check(v)
	}))
	return lines
}

func TestSeparateRolesBehaveLikeListedOnes(t *testing.T) {
	separateRows := 0
	for seed := range uint64(10) {
		r := rand.New(rand.NewPCG(seed, 1))
		listed := openAtVersion4(t)
		separate := openAtVersion4(t)

		for step := range 200 {
			if step == 20 {
				separate.Upgrade()
			}
			earlier := separate.View()
			before := describeRoles(t, earlier)

			change := randomRoleChange(r)
			want, _ := listed.Try(change.Kind, change.Payload)
			got, _ := separate.Try(change.Kind, change.Payload)
			require.Equal(t, want.Err, got.Err)
			require.Equal(t, want.Data, got.Data)

			wantView := listed.View()
			gotView := separate.View()
			require.Equal(t, describeRoles(t, wantView), describeRoles(t, gotView), "seed %d, step %d", seed, step)
			require.Equal(t, before, describeRoles(t, earlier), "a view never changes")
			wantView.Release()
			gotView.Release()
			earlier.Release()
		}

		require.Zero(t, listed.Rows(UserRoles))
		separateRows += separate.Rows(UserRoles)
	}
	require.Positive(t, separateRows)
}

func TestSeparateRolesReplay(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var log []command.Command
	for _, version := range []uint32{clusterversion.SeparateRoles - 1, clusterversion.SeparateRoles} {
		log = append(log, state.SetClusterVersion(version))
		for range 100 {
			log = append(log, randomRoleChange(r))
		}
	}
	replay.Check(t, Register, log)
}

func TestOneMoreHostRoleWritesAsMuchAsTheFirst(t *testing.T) {
	m := openAtVersion4(t)
	grant := func(host int) (written int) {
		change := RabbitChange{Users: []RabbitUser{{Name: "ann"}}, Roles: []RabbitRole{hostRoleOf("ann", fmt.Sprint(host))}}
		_, written = m.Apply(KindRabbitChange, record.Encode(&change))
		return written
	}
	first := grant(0)
	for host := range 200 {
		grant(host)
	}

	m.Upgrade()
	grant(200) // moves the listed roles
	require.Equal(t, 201, m.Rows(UserRoles))
	require.Less(t, grant(201), 2*first)
}

func TestImportReplacesSeparateRoles(t *testing.T) {
	m := openAtVersion4(t)
	m.Upgrade()
	result, _ := m.Apply(migrationtable.KindBegin, record.Encode(&migrationtable.Begin{System: "etcd", Source: "s"}))
	begun, err := record.Decode[migrationtable.Record](result)
	require.NoError(t, err)
	fence := migrationtable.Fence{System: "etcd", Token: begun.Token, Batch: 1}

	for _, host := range someHosts {
		role := hostRoleOf("ann", host)
		m.Apply(KindImport, record.Encode(&Import{
			Fence: fence, Origin: RabbitOrigin,
			Roles: []ImportedRole{{Name: role.Name, Rules: role.Rules, Grant: role.Grant}},
			Users: []ImportedUser{{Name: "ann", Roles: []string{role.Name}}},
		}))
		fence.Batch++

		u, _ := m.Current(IndexName).(*Directory).User("ann")
		require.Equal(t, []string{role.Name}, u.Roles())
	}
}

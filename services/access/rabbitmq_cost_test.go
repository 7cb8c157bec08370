package access

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/rabbitmq"
	"nekoq/services/state"
	"nekoq/services/testkit/growth"
)

// Each tenant has a user and a virtual host, in which the administrator has a permission too.
func TestCostOfOneAccountAmongMany(t *testing.T) {
	const (
		user       = `"users": [{"name": "app", "password_hash": "` + rabbitHash + `"}]`
		permission = `"permissions": [{"user": "app", "vhost": "shop", "configure": "", "write": "", "read": ".*"}]`
	)
	for name, op := range map[string]func(rabbitFixture){
		"a user comes and goes": func(f rabbitFixture) {
			f.mustSet("boss", user+","+permission)
			f.mustSet("boss", `"users": [{"name": "app", "tags": "monitoring"}]`)
			require.True(f.t, f.mayInMQ("app", "read queue @shop/q"))
			require.NoError(f.t, f.accounts.DeleteUser(f.by("boss"), "app"))
		},
		"a permission and a host go": func(f rabbitFixture) {
			f.mustSet("boss", user+","+permission)
			require.NoError(f.t, f.accounts.DeletePermission(f.by("boss"), "app", "shop"))
			f.mustSet("boss", permission)
			require.NoError(f.t, f.accounts.WithdrawHost(f.by("boss"), "shop"))
		},
		"the administrator creates and deletes a host": func(f rabbitFixture) {
			require.NoError(f.t, f.accounts.GrantToCreator(f.by("boss"), "missing"))
			require.True(f.t, f.mayInMQ("boss", "write queue @missing/q"))
			require.NoError(f.t, f.accounts.WithdrawHost(f.by("boss"), "missing"))
			require.False(f.t, f.mayInMQ("boss", "write queue @missing/q"))
		},
		"the administrator changes": func(f rabbitFixture) {
			f.mustSet("boss", `"users": [{"name": "boss", "tags": "administrator, own"}]`)
			f.mustSet("boss", `"users": [{"name": "boss", "tags": "administrator"}]`)
		},
		"the administrator is checked after a role has changed": func(f rabbitFixture) {
			f.setRules("allow read key")
			require.True(f.t, f.mayInMQ("boss", "read queue @t7/q"))
			require.True(f.t, f.mayInMQ("boss", "admin vhost t8"))
			require.False(f.t, f.mayInMQ("boss", "read vhost other"))
		},
		"one account is read": func(f rabbitFixture) {
			for _, s := range []rabbitmq.Selection{{User: "boss", OnlyUsers: true}, {User: "boss", Host: "t7"}, {Host: "t7"}} {
				selected, err := f.accounts.Select(f.by("boss"), s)
				require.NoError(f.t, err)
				require.Equal(f.t, "boss", selected.Users[0].Name)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newRabbitFixture(t)
			f.apply(state.SetClusterVersion(clusterversion.SeparateRoles))
			addTenant := func(i int) {
				tenant := fmt.Sprint("t", i)
				f.mustSet("root", fmt.Sprintf(`"users": [{"name": %[1]q}], "permissions": [
					{"user": %[1]q, "vhost": %[1]q, "read": ".*"}, {"user": "boss", "vhost": %[1]q, "read": ".*"}]`, tenant))
			}
			growth.CheckConstant(t, 100, addTenant, func() { op(f) })
		})
	}
}

func TestEachOfManyPermissionsOfOneUserCostsTheSame(t *testing.T) {
	allocations := func(hosts int) float64 {
		f := newRabbitFixture(t)
		f.apply(state.SetClusterVersion(clusterversion.SeparateRoles))

		user := 0
		total := testing.AllocsPerRun(1, func() {
			user++
			defs := rabbitmq.Definitions{Users: []rabbitmq.User{{Name: fmt.Sprint("u", user)}}}
			for i := range hosts {
				defs.Permissions = append(defs.Permissions, rabbitmq.Permission{User: defs.Users[0].Name, VHost: fmt.Sprint("t", i), Read: ".*"})
			}
			_, err := f.accounts.Set(f.by("boss"), &defs)
			require.NoError(t, err)
		})

		u, _ := f.service.store.directory().User("u1")
		require.Len(t, u.Roles(), hosts)
		require.Contains(t, u.Roles(), accesstable.HostRolePrefix("t0")+"u1")
		return total / float64(hosts)
	}
	require.Less(t, allocations(2000), 1.5*allocations(100))
}

func TestPermissionsHaveATotalLimit(t *testing.T) {
	f := newRabbitFixture(t)
	permission := func(host, read string) string {
		return fmt.Sprintf(`"permissions": [{"user": "boss", "vhost": %q, "read": %q}]`, host, read)
	}
	f.mustSet("boss", permission("shop", "^orders$"))

	patterns := strings.Repeat(" ", 1<<20)
	for i := range 128 {
		role := accesstable.RabbitRole{Name: fmt.Sprint(i), Grant: accesstable.HostGrant{User: "ann", VirtualHost: "large", Patterns: patterns}}
		f.do(accesstable.KindRabbitChange, &accesstable.RabbitChange{Roles: []accesstable.RabbitRole{role}})
	}
	_, err := f.set("boss", permission("mail", ".*"))
	require.ErrorContains(t, err, "the limit is 134217728; delete unused ones")
	f.mustSet("boss", permission("shop", ""))

	require.NoError(t, f.accounts.WithdrawHost(f.by("boss"), "large"))
	f.mustSet("boss", permission("mail", ".*"))
}

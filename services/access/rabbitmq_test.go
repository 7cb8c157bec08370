package access

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/access/rabbitmq"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

const rabbitHash = "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR"

// rabbitFixture has the administrator boss, and every virtual host but "missing".
type rabbitFixture struct {
	*ownerFixture
	accounts *rabbitmq.Accounts
}

func newRabbitFixture(t *testing.T) rabbitFixture {
	f := rabbitFixture{ownerFixture: newOwnerFixture(t, 4)}
	f.accounts = &rabbitmq.Accounts{Replica: f.ownerFixture, Auth: f.service, Passwords: f.service.Passwords(), CheckHost: func(host string) error {
		if host == "missing" {
			return errs.New(errs.NotFound, "no such host")
		}
		return nil
	}}
	f.mustSet("root", `"users": [{"name": "boss", "tags": "administrator"}]`)
	return f
}

func (f rabbitFixture) by(user string) context.Context {
	return auth.NewContext(f.t.Context(), f.overAMQP(user))
}

func (f rabbitFixture) set(caller, fields string) (rabbitmq.Result, error) {
	var defs rabbitmq.Definitions
	require.NoError(f.t, json.Unmarshal([]byte("{"+fields+"}"), &defs))
	return f.accounts.Set(f.by(caller), &defs)
}

func (f rabbitFixture) mustSet(caller, fields string) rabbitmq.Result {
	result, err := f.set(caller, fields)
	require.NoError(f.t, err)
	return result
}

func TestRabbitAccountsReadBackAndRepeat(t *testing.T) {
	f := newRabbitFixture(t)
	const permissions = `"permissions": [{"user": "app", "vhost": "s", "configure": "", "write": ".*", "read": "jobs"}],
		"topic_permissions": [{"user": "app", "vhost": "s", "exchange": "logs", "write": "^$", "read": ".*"}]`
	const all = `"users": [{"name": "app", "password_hash": "` + rabbitHash + `", "tags": "own, management"}, {"name": "boss", "password": "new"}],` + permissions

	result := f.mustSet("boss", all)
	require.Equal(t, []int{3, 1}, []int{result.Created, result.Changed})
	require.Contains(t, fmt.Sprint(result.Warnings), `read pattern "jobs" has no equivalent`)
	list, err := f.accounts.List(f.by("boss"))
	require.NoError(t, err)
	exported, _ := json.Marshal(list)
	require.JSONEq(t, `{"users": [{"name": "app", "tags": ["own", "management"]}, {"name": "boss", "tags": ["administrator"]}],`+permissions+"}", string(exported))

	app, _ := f.service.store.directory().User("app")
	f.do(accesstable.KindHashRenew, &accesstable.NewHash{Name: "app", Old: app.Hash, New: []byte("argon2id")})
	before := f.service.store.directory()
	f.mustSet("boss", all)
	f.mustSet("boss", string(exported[1:len(exported)-1]))
	require.Same(t, before, f.service.store.directory())

	require.False(t, f.mayInMQ("app", "read vhost /"))
	require.False(t, f.mayInMQ("app", "write topic @s/logs"))
	require.NoError(t, f.accounts.DeleteTopicPermissions(f.by("boss"), "app", "s", ""))
	require.True(t, f.mayInMQ("app", "write topic @s/logs"))
	require.NoError(t, f.accounts.DeletePermission(f.by("boss"), "app", "s"))
	require.False(t, f.mayInMQ("app", "read vhost s"))
	require.True(t, errs.Has(f.accounts.DeletePermission(f.by("boss"), "app", "s"), errs.NotFound))
}

func TestBadRabbitAccountsChangeNothing(t *testing.T) {
	f := newRabbitFixture(t)
	f.do(accesstable.KindRoleSet, &accesstable.RoleRules{Name: "rabbitmq:app", Rules: []string{"allow * *"}})
	before := f.service.store.directory()
	for rest, want := range map[string]string{
		`, {"name": "anonymous"}]`:                                       "reserves",
		`, {"name": "root", "password": "x"}]`:                           "reserves",
		`, {"name": "b", "password_hash": "eA=="}]`:                      "hashing_algorithm",
		`], "permissions": [{"user": "nobody", "vhost": "s"}]`:           "user does not exist",
		`], "permissions": [{"user": "app", "vhost": "missing"}]`:        "host does not exist",
		`], "permissions": [{"user": "app", "vhost": "s", "read": "*"}]`: "not a regular expression",
		`], "permissions": [{"user": "app", "vhost": "/"}]`:              "another role",
	} {
		_, err := f.set("root", `"users": [{"name": "app"}`+rest)
		require.ErrorContains(t, err, want)
	}
	require.Same(t, before, f.service.store.directory())
}

func TestRabbitAdministratorNeverBecomesRoot(t *testing.T) {
	f := newRabbitFixture(t)
	f.mustSet("boss", `"users": [{"name": "promoted"}, {"name": "member"}, {"name": "widened"}, {"name": "late", "tags": "root,policymaker"}],
		"permissions": [{"user": "widened", "vhost": "/"}]`)
	f.addUser("plain")
	f.do(accesstable.KindUserGrant, &accesstable.Grant{User: "promoted", Role: "root"})
	f.do(accesstable.KindGroupSet, &accesstable.GroupSettings{Group: accesstable.Group{Name: "ops"}, Add: []string{"member"}})
	f.do(accesstable.KindRoleSet, &accesstable.RoleRules{Name: "rabbitmq:widened", Rules: []string{"allow * *"}})

	denied := func(_ rabbitmq.Result, err error) { t.Helper(); require.True(t, errs.Has(err, errs.Forbidden), err) }
	for _, user := range []string{"ann", "plain", "promoted", "member", "widened"} {
		denied(f.set("boss", `"users": [{"name": "`+user+`", "password": "mine"}]`))
		denied(f.set("boss", `"permissions": [{"user": "`+user+`", "vhost": "s"}]`))
		denied(rabbitmq.Result{}, f.accounts.DeleteUser(f.by("boss"), user))
	}
	denied(f.set("late", `"users": [{"name": "late", "tags": "administrator"}]`))

	f.accounts.CheckHost = func(string) error { // between the check of the user and the write
		f.do(accesstable.KindUserGrant, &accesstable.Grant{User: "late", Role: "root"})
		return nil
	}
	denied(f.set("boss", `"users": [{"name": "late", "password_hash": "`+rabbitHash+`"}], "permissions": [{"user": "late", "vhost": "s"}]`))
}

func TestRabbitPermissionsEndWithTheirHostOrUser(t *testing.T) {
	f := newRabbitFixture(t)
	var defs rabbitmq.Definitions
	for i := range 400 { // several batches
		name := fmt.Sprint("u", i)
		defs.Users = append(defs.Users, rabbitmq.User{Name: name})
		defs.Permissions = append(defs.Permissions, rabbitmq.Permission{User: name, VHost: "s", Read: ".*"})
	}
	_, err := f.accounts.Set(f.by("boss"), &defs)
	require.NoError(t, err)
	require.True(t, f.mayInMQ("u399", "read queue @s/q"))

	require.NoError(t, f.accounts.GrantToCreator(f.by("boss"), "s"))
	require.False(t, f.mayInMQ("boss", "read vhost s"), "an update of a host grants nothing")
	require.NoError(t, f.accounts.GrantToCreator(f.by("boss"), "missing"))
	require.NoError(t, f.accounts.WithdrawHost(f.by("boss"), "s"))
	require.False(t, f.mayInMQ("u399", "read vhost s"))
	require.True(t, f.mayInMQ("boss", "admin queue @missing/q"))

	require.NoError(t, f.accounts.DeleteUser(f.by("root"), "boss"))
	require.Equal(t, []string{"team"}, f.service.store.directory().RoleNames())
}

func saltedHash(salt, password string) string {
	digest := sha256.Sum256([]byte(salt + password))
	return base64.StdEncoding.EncodeToString(append([]byte(salt), digest[:]...))
}

func TestOnlyANewPasswordEndsLogins(t *testing.T) {
	f := newRabbitFixture(t)
	setHash := func(salt, password string) rabbitmq.Result {
		return f.mustSet("boss", `"users": [{"name": "app", "password_hash": "`+saltedHash(salt, password)+`"}]`)
	}
	logIn := func(password string) auth.Principal {
		ctx, err := f.basic("app", password, "10.0.0.1:1")
		require.NoError(t, err)
		return auth.FromContext(ctx)
	}
	lasts := func(p auth.Principal) bool {
		_, valid := f.service.store.directory().Again(p.Name, p.Shown, f.now)
		return valid
	}

	setHash("salt", "first")
	login := logIn("first") // this upgrades the hash
	require.Zero(t, setHash("abcd", "first").Changed)
	require.Zero(t, setHash("efgh", "first").Changed)
	require.True(t, lasts(login))

	logIn("first")
	f.do(accesstable.KindUserSessionsEnd, &accesstable.Name{Name: "app"})
	again := logIn("first") // from the cache of recent logins
	setHash("ijkl", "first")
	require.False(t, lasts(login))
	require.True(t, lasts(again))

	require.Equal(t, 1, setHash("ijkl", "second").Changed)
	require.False(t, lasts(again))
	require.Equal(t, 1, setHash("mnop", "first").Changed, "the node's knowledge is of an earlier password")
	login = logIn("first")

	app, _ := f.service.store.directory().User("app")
	isKnown := func() bool {
		f.service.passwords.Known.Forget(f.service.store.directory().HasEpochEnded)
		return f.service.passwords.Known.Matches("app", app.PasswordEpoch(), credentials.RabbitHash("sha256", saltedHash("qrst", "first")))
	}
	require.True(t, isKnown())
	require.NoError(t, f.accounts.DeleteUser(f.by("boss"), "app"))
	require.False(t, isKnown())
	setHash("uvwx", "first")
	require.False(t, lasts(login))

	f.do(accesstable.KindUserSet, &accesstable.UserSettings{Name: "ann", Changes: accesstable.SetPassword, Hash: app.Hash})
	require.Zero(t, f.service.store.directory().Attempt("ann", "first", "").Epoch, "the password of NekoQ's own user is not kept")
}

func TestSettingTheSamePatternsReportsThatItReplacesAnEdit(t *testing.T) {
	f := newRabbitFixture(t)
	const permission = `"permissions": [{"user": "boss", "vhost": "s", "configure": "", "write": "", "read": ".*"}]`
	f.mustSet("boss", permission)
	edited, err := f.service.setRole(f.by("root"), &api.SetRoleRequest{Role: "rabbitmq/s/boss", Rules: []string{"allow read vhost/s/open via amqp"}})
	require.NoError(t, err)
	require.Contains(t, fmt.Sprint(edited.Warnings), "keep showing its patterns")

	result := f.mustSet("boss", permission)
	require.Equal(t, 1, result.Changed)
	require.Contains(t, fmt.Sprint(result.Warnings), `the role "rabbitmq/s/boss" had other rules`)
	require.Zero(t, f.mustSet("boss", permission))
}

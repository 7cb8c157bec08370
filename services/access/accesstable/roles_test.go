package accesstable

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/record"
)

func directoryWith(roles ...Role) *Directory {
	x := newIndex()
	for i := range roles {
		x.Change(Roles, []byte(roles[i].Name), record.Encode(&roles[i]))
	}
	return x.Freeze().(*Directory)
}

// rightsOfHolder returns the permissions of the user ann, who has all roles.
func rightsOfHolder(d *Directory) *Rights {
	return newRights(d.newAccount(User{Name: "ann", Roles: d.RoleNames()}, nil), d.roles)
}

func TestLeavingOutOtherHostsChangesNoDecision(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(texts ...string) string { return texts[r.IntN(len(texts))] }
	randomRole := func(name, host string) Role {
		role := Role{Name: name, Origin: RabbitOrigin, Grant: HostGrant{User: "ann", VirtualHost: host}}
		for range r.IntN(4) {
			resource := "vhost/" + host + pick("/open", "/*", "/queue/*", "/queue/q", "/topic/*")
			if r.IntN(6) == 0 {
				resource = pick("vhost/a", "vhost/a*", "vhost/b/*", "vhost/*", "queue", "management", "*")
			}
			effect := pick("allow ", "allow ", "deny ") + pick("read ", "write ", "admin ", "* ")
			role.Rules = append(role.Rules, effect+resource+pick(" via amqp", " via amqp", " via amqp", " via amqp from 10.0.0.0/8", ""))
		}
		return role
	}
	spans := []policy.Span{
		{},
		policy.NameSpan("a"), policy.NameSpan("a/open"), policy.NameSpan("a/queue/q"), policy.NameSpan("ab/queue/q"), policy.NameSpan("c/open"),
		policy.PrefixSpan("a"), policy.PrefixSpan("a/"), policy.PrefixSpan("b/topic/"),
		{From: "a/queue/", To: "b/open"},
	}

	allowed := map[bool]int{}
	for range 300 {
		d := directoryWith(randomRole("own", "a"), randomRole("rabbitmq/a/ann", "a"), randomRole("rabbitmq/ab/ann", "ab"),
			randomRole("rabbitmq/b/ann", pick("b", "b", "a")), randomRole("team", "b"))
		got := rightsOfHolder(d)
		want := *got
		want.rules = newRuleSet(func() []policy.Rule { return d.roles.parse(d.RoleNames()) })

		for _, names := range spans {
			q := &Question{Action: auth.Action(pick("read", "delete", "admin")), Kind: pick("vhost", "vhost", "vhost", "queue"), Names: names, Door: "amqp"}
			about := fmt.Sprint(q, want.rules.parsed())
			require.Equal(t, want.Allows(q), got.Allows(q), about)
			require.Equal(t, want.Within(q), got.Within(q), about)
			require.Equal(t, want.Deciding(q), got.Deciding(q), about)
			require.Equal(t, want.FromUnknownAddress().Allows(q), got.FromUnknownAddress().Allows(q), about)
			allowed[got.Allows(q)]++
		}
	}
	require.Greater(t, min(allowed[true], allowed[false]), 100)
}

func TestDirectoriesAndSavepointsNeverChange(t *testing.T) {
	x := newIndex()
	setRule := func(rule string) {
		x.Change(Roles, []byte("r"), record.Encode(&Role{Name: "r", Rules: []string{rule}}))
	}
	mayRead := func(d *Directory, key string) bool {
		token, _ := d.Token("t")
		return token.AlwaysAllowsKey(auth.Read, key)
	}
	setRule("allow read key/a")
	x.Change(Users, []byte("u"), record.Encode(&User{Name: "u", Roles: []string{"r"}}))
	x.Change(Tokens, []byte("t"), record.Encode(&Token{ID: "t", User: "u"}))
	first := x.Freeze().(*Directory)

	setRule("allow read key/b")
	rollBack := x.Save()
	require.True(t, mayRead(x.Freeze().(*Directory), "b"))
	x.Change(Users, []byte("u"), record.Encode(&User{Name: "u"}))
	require.False(t, mayRead(x.Freeze().(*Directory), "b"), "a token follows its user")
	setRule("allow read key/c")
	rollBack()

	require.True(t, mayRead(x.Freeze().(*Directory), "b"))
	require.Equal(t, []string{"u"}, x.current.holders.get("r"))
	require.True(t, mayRead(first, "a"))
	require.False(t, mayRead(first, "b"))
}

package accounts

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/authpb"
	"pgregory.net/rapid"

	"nekoq/services/access/api"
	"nekoq/services/access/policy"
	"nekoq/services/access/rabbitmq"
	"nekoq/services/access/rulewriter"
	"nekoq/services/auth"
)

// checker returns a function that evaluates rules as the server does for a listener.
func checker(t require.TestingT, lines []string, listener string) func(action auth.Action, kind, name string) bool {
	rules, err := policy.ParseAll("rules", lines)
	require.NoError(t, err)
	set := policy.NewSet(rules)

	return func(action auth.Action, kind, name string) bool {
		return set.Allows(action, kind, policy.NameSpan(name), listener, netip.Addr{})
	}
}

// text generates strings of up to n parts.
func text(n int, parts ...string) *rapid.Generator[string] {
	return rapid.Map(rapid.SliceOfN(rapid.SampledFrom(parts), 0, n), func(s []string) string { return strings.Join(s, "") })
}

// allTexts returns every string of 1 to n parts.
func allTexts(n int, parts ...string) []string {
	out := append([]string{}, parts...)
	if n > 1 {
		for _, head := range allTexts(n-1, parts...) {
			for _, part := range parts {
				out = append(out, head+part)
			}
		}
	}
	return out
}

func TestNamesNeverBecomeSyntax(t *testing.T) {
	name := text(4, "a", "A", ".", "*", `"`, " via http", "%2A", "\\", "\n", "\u00a0", "\x00", "\xff")
	rapid.Check(t, func(t *rapid.T) {
		var want rulewriter.Names
		for range 3 {
			want = want.Or(rulewriter.Names{pattern{name.Draw(t, "name"), rapid.Bool().Draw(t, "prefix")}.span()})
		}
		if rapid.Bool().Draw(t, "inverse") {
			want = rulewriter.All.Without(want)
		}

		for _, kind := range []string{"key", "queue", "service", "vhost"} {
			s := &Set{}
			list := rulewriter.List{Report: subject{set: s}, Via: "amqp"}
			list.Allow("read", kind, want)
			rules, err := policy.ParseAll("rules", list.Lines)
			require.NoError(t, err)
			got := rulewriter.Names(policy.NewSet(rules).Spans(auth.Read, kind, "amqp"))
			require.Empty(t, got.Without(want))
			require.Equal(t, len(want.Without(got)) > 0, len(s.left) > 0)
			require.Empty(t, policy.NewSet(rules).Spans(auth.Read, kind, "http"))
		}
	})
}

func TestEtcdAccountsBeyondLimitsAreLeft(t *testing.T) {
	wide := &authpb.Role{Name: []byte("wide")}
	for i := range policy.MaxRules + 1 {
		wide.KeyPermission = append(wide.KeyPermission, &authpb.Permission{Key: fmt.Append(nil, i)})
	}
	odd := &authpb.Role{Name: []byte("odd"), KeyPermission: []*authpb.Permission{
		{Key: []byte("b")}, {Key: []byte("a")}, {Key: []byte("b"), PermType: 1}, {Key: []byte("c"), PermType: 258}, {Key: make([]byte, 5000)},
	}}

	users := []*authpb.User{{Name: []byte("ann"), Roles: []string{"wide", "odd", "system:operator"}}, {Name: []byte("plain"), Password: []byte("secret")}}
	badNames := []string{"anonymous", "service/a", "oidc/a", "nqs_a", "\xff", strings.Repeat("n", 1025)}
	for _, name := range badNames {
		users = append(users, &authpb.User{Name: []byte(name)})
	}

	s := FromEtcd(true, users, []*authpb.Role{wide, odd}).beside(&target{AccountDigests: &api.AccountDigests{}}, "etcd")
	require.Equal(t, []api.ImportedUser{{Name: "ann", Roles: []string{"odd"}}}, s.users)
	require.Equal(t, []api.ImportedRole{{Name: "odd", Ranges: []api.ImportedRange{{Key: []byte("a")}, {Key: []byte("b"), Type: 2}}}}, s.roles)

	var left []string
	for _, f := range s.left {
		left = append(left, f.Name)
		require.NotContains(t, f.Reason, "secret")
	}
	require.ElementsMatch(t, append(badNames, "wide", "odd", "plain"), left)
}

func TestRenamedRoleTakesNoOtherName(t *testing.T) {
	s := FromEtcd(true, []*authpb.User{{Name: []byte("ann"), Roles: []string{"app"}}}, []*authpb.Role{{Name: []byte("app")}, {Name: []byte("etcd:app")}})
	stored := &api.AccountDigests{Roles: map[string]string{"app": "", "etcd:etcd:app": ""}}
	for range 2 {
		require.Equal(t, []string{"etcd:etcd:etcd:app"}, s.beside(&target{AccountDigests: stored}, "etcd").users[0].Roles)
	}
}

func TestSharedUserGetsNoSecondRoleForAHost(t *testing.T) {
	s := FromRabbitMQ(RabbitMQ{Hosts: map[string]string{"a": "a", "b": "b"}, Definitions: rabbitmq.Definitions{
		Users:       []rabbitmq.User{{Name: "app"}},
		Permissions: []rabbitmq.Permission{{User: "app", VHost: "a"}, {User: "app", VHost: "b"}},
	}})
	for _, held := range []string{"rabbitmq/a/app", "rabbitmq:rabbitmq/a/app"} {
		got := s.beside(&target{
			AccountDigests: &api.AccountDigests{Roles: map[string]string{held: "", "rabbitmq/b/app": "copied"}},
			held:           map[string][]string{"app": {held, "rabbitmq/b/app"}},
			shared:         map[string]bool{"app": true},
		}, "rabbitmq")
		require.Equal(t, []string{"rabbitmq/b/app"}, got.users[0].Roles)
		require.Len(t, got.roles, 1)
		require.Contains(t, fmt.Sprint(got.changed), `keeps its own permissions for it in the virtual host "a"`)
	}
}

func TestPermissionOfATakenUserIsReported(t *testing.T) {
	s := FromRabbitMQ(RabbitMQ{Hosts: map[string]string{"a": "a"}, Definitions: rabbitmq.Definitions{
		Users:       []rabbitmq.User{{Name: "app"}},
		Permissions: []rabbitmq.Permission{{User: "app", VHost: "a"}},
	}})

	got := s.beside(&target{AccountDigests: &api.AccountDigests{Users: map[string]string{"app": ""}}}, "rabbitmq")
	require.Empty(t, got.roles)
	require.Contains(t, fmt.Sprint(got.changed), `its permission in the virtual host "a" does not move`)
}

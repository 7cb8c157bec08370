package policy

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"nekoq/services/auth"
	"nekoq/services/errs"
)

func setOf(t require.TestingT, lines ...string) *Set {
	rules, err := ParseAll("rules", lines)
	require.NoError(t, err)
	return NewSet(rules)
}

// asked makes a request's words such as "read key/a" or "write key/a..b via dns" a question.
func (s *Set) asked(t require.TestingT, question string) bool {
	r, err := Parse("question", "allow "+question)
	require.NoError(t, err, question)
	door := "http"
	if len(r.Doors) > 0 {
		door = r.Doors[0]
	}
	var from netip.Addr
	if len(r.From) > 0 {
		from = r.From[0].Addr()
	}
	action, _, _ := strings.Cut(question, " ")
	allowed := s.Allows(auth.Action(action), r.Kind, r.Names, door, from)
	if !allowed && r.Names == NameSpan(r.Names.From) {
		require.False(t, s.AlwaysAllows(auth.Action(action), r.Kind, r.Names.From), question)
	}
	return allowed
}

func TestPolicies(t *testing.T) {
	for _, c := range []struct {
		rules   []string
		yes, no []string
	}{
		{
			[]string{"allow draft config/eu/*", "allow write config/us/*", "deny write config/eu/bank/*", "deny draft config/us/bank/*"},
			[]string{"draft config/eu/shop/a", "draft config/us/shop/a", "write config/us/bank/a"},
			[]string{"write config/eu/shop/a", "delete config/eu/shop/a", "read config/eu/shop/a", "draft config/eu/bank/a", "draft config/us/bank/a"},
		},
		{
			[]string{"allow publish queue/in", "allow consume queue/out", "allow delete queue/old", "allow publish vhost/s/queue/*"},
			[]string{"publish queue/in", "consume queue/out", "publish vhost/s/queue/a"},
			[]string{"consume queue/in", "read queue/in", "delete queue/in", "write queue/in", "publish queue/out", "delete queue/out", "publish queue/old"},
		},
		{
			[]string{"allow write *", "deny write queue/a", "deny publish queue/b", "deny consume queue/c", "deny delete queue/d"},
			[]string{"consume queue/b", "delete queue/b", "publish queue/c", "publish queue/d", "consume queue/d", "write topic/b"},
			[]string{"publish queue/a", "consume queue/a", "publish queue/b", "write queue/b", "consume queue/c", "write queue/c", "write queue"},
		},
		{
			[]string{"allow read,write key/eu/shop/*", "deny read,write key/eu/shop/secret/*"},
			[]string{"read key/eu/shop/a", "watch key/eu/shop/a", "delete key/eu/shop/b", "read key/eu/shop/a..eu/shop/s"},
			[]string{"read key/eu/shop/secret/x", "read key/eu/shop/*", "read key/eu/*", "read key/a", "admin key/eu/shop/a", "read topic/eu/shop/a"},
		},
		{
			[]string{"allow write topic/orders", "allow read queue/billing"},
			[]string{"write topic/orders", "read queue/billing"},
			[]string{"read topic/orders", "write topic/orders2", "write topic/*", "write queue/billing"},
		},
		{
			[]string{"allow read service/* via dns,http"},
			[]string{"read service/default/web via dns", "read service via http"},
			[]string{"read service/default/web via native", "write service/default/web via dns"},
		},
		{
			[]string{"allow * *", "deny write,admin auth", "deny * key/* from 192.168.0.0/16"},
			[]string{"admin system", "write key/a", "read auth/users/x", "read key/a from 10.0.0.1"},
			[]string{"write auth/users/x", "delete auth/users/x", "admin auth", "read key/a from 192.168.3.4"},
		},
		{[]string{"allow read key/a..c", "allow read key/c..e"}, []string{"read key/a..e", "read key/d"}, []string{"read key/a..e0", "read key/e"}},
		{[]string{`allow read key/"a b*"`}, []string{`read key/"a b c"`}, []string{"read key/a"}},
		{nil, nil, []string{"read key/a", "read system"}},
	} {
		s := setOf(t, c.rules...)
		for _, q := range c.yes {
			require.True(t, s.asked(t, q), "%s: %v", q, c.rules)
		}
		for _, q := range c.no {
			require.False(t, s.asked(t, q), "%s: %v", q, c.rules)
		}
	}
}

// tree is areas with those below them.
type tree struct{ below map[string][]string }

func (t *tree) Below(area string) []string { return t.below[area] }

// A rule that names an area also applies to its descendants, and to no other area.
func TestAreas(t *testing.T) {
	rules, err := ParseAll("rules", []string{
		"allow read,write config/eu/*", "deny read config/eu/app/secret*", "allow read service/eu/web", "allow read area/eu", "allow read job/e*", "allow read key/eu/*",
	})
	require.NoError(t, err)
	s := NewSet(InAreas(rules, &tree{map[string][]string{"eu": {"eu-1", "eu-1-a"}, "eu-1": {"eu-1-a"}}}))
	for question, want := range map[string]bool{
		"write config/eu/app/db": true, "write config/eu-1/app/db": true, "write config/eu-1-a/app/db": true, "write config/us/app/db": false,
		"read config/eu-1/*": false, "read config/eu-1/app/secret-key": false, "read config/eu-1-a/web/*": true, "read service/eu-1-a/web": true, "read service/eu-1-a/db": false,
		"read area/eu-1": true, "read area/us": false, "read job/eu-2/a": true, "read key/eu-1/a": false,
	} {
		require.Equal(t, want, s.asked(t, question), question)
	}
	rule := s.Deciding(auth.Read, "config", NameSpan("eu-1/app/secret-key"), "http", netip.Addr{})
	require.Equal(t, "deny read config/eu/app/secret*", rule.Text)
}

func TestNetworks(t *testing.T) {
	n, err := ParseNetworks("networks", []string{"10.0.0.0/8", "!10.1.2.3"})
	require.NoError(t, err)
	for addr, want := range map[string]bool{"10.0.0.1:5": true, "10.1.2.3:5": false, "[::ffff:10.1.2.3]:5": false, "11.0.0.1": false, "pipe": false} {
		require.Equal(t, want, n.Has(AddressOf(addr)), addr)
	}
	n, err = ParseNetworks("networks", []string{"!10.0.0.0/8"})
	require.NoError(t, err)
	require.True(t, n.Has(AddressOf("pipe")))
	_, err = ParseNetworks("networks", []string{"here"})
	require.True(t, errs.Has(err, errs.InvalidArgument))
}

func TestSyntaxErrors(t *testing.T) {
	for text, want := range map[string]string{
		"":                            "allow or deny",
		"permit read key/a":           "allow or deny",
		"allow":                       "actions",
		"allow read":                  "a resource",
		"allow reed key/a":            "read, watch, write",
		"allow read keys/a":           "a resource of kind",
		"allow read key/a*b":          "* only at the end",
		"allow read key/":             "a name after",
		"allow read key/b..a":         "a range",
		"allow read */a":              "* alone",
		"allow read key/a via":        "a list after via",
		"allow read mqtt/a via mqtt":  "nats, because MQTT counts as that listener",
		"allow read key/a via telnet": "one or more of the listeners",
		"allow read key/a from here":  "networks",
		"allow read key/a or key/b":   "via LISTENERS or from",
		`allow read key/"a`:           "closing quote",
	} {
		_, err := Parse("rule", text)
		require.True(t, errs.Has(err, errs.InvalidArgument), "%q", text)
		require.ErrorContains(t, err, want, "%q", text)
	}
}

func TestDecidingRule(t *testing.T) {
	s := setOf(t, "allow read key/*", "allow read key/app/db", "deny read key/app/secret*")
	decides := func(name string) string {
		r := s.Deciding(auth.Read, "key", NameSpan(name), "http", netip.Addr{})
		if r == nil {
			return ""
		}
		return r.Text
	}
	require.Equal(t, "allow read key/*", decides("app/db"))
	require.Equal(t, "deny read key/app/secret*", decides("app/secret1"))
	require.Nil(t, s.Deciding(auth.Write, "key", NameSpan("a"), "http", netip.Addr{}))
}

func TestResources(t *testing.T) {
	for _, c := range []struct {
		r    auth.Resource
		kind string
		s    Span
	}{
		{auth.Resource{Service: "warehouse", Kind: "kv", Name: "a"}, "key", NameSpan("a")},
		{auth.Resource{Service: "warehouse", Kind: "kv", Name: "a", End: "b"}, "key", Span{"a", "b"}},
		{auth.Resource{Service: "warehouse", Kind: "kv", End: "\xff"}, "key", Span{}},
		{auth.Resource{Service: "mq", Kind: "topic"}, "topic", Span{}},
		{auth.Resource{Service: "system", Kind: "member", Name: "n1"}, "system", NameSpan("member/n1")},
		{auth.Resource{Service: "system", Kind: "metrics"}, "system", NameSpan("metrics")},
		{auth.Resource{Service: "mq", Kind: "nats"}, "system", PrefixSpan("mq/nats/")},
	} {
		kind, s := Of(c.r)
		require.Equal(t, c.kind, kind, "%v", c.r)
		require.Equal(t, c.s, s, "%v", c.r)
	}

	// Back converts the visible spans to names of the original resource.
	users := auth.Resource{Service: "auth", Kind: "users"}
	require.Equal(t, []auth.Names{{From: "shop-", To: "shop."}}, Back(users, []Span{PrefixSpan("roles/a"), PrefixSpan("users/shop-")}))
	require.Equal(t, []auth.Names{{}}, Back(users, []Span{{}}))
	require.Equal(t, []auth.Names{{From: "a", To: "b"}}, Back(auth.Resource{Service: "mq", Kind: "topic"}, []Span{{"a", "b"}}))
}

// TestSpans compares merged and subtracted spans with a name-by-name check.
func TestSpans(t *testing.T) {
	name := rapid.StringMatching(`[ab]{1,3}`)
	rapid.Check(t, func(t *rapid.T) {
		var lines []string
		for range rapid.IntRange(1, 6).Draw(t, "rules") {
			verb := rapid.SampledFrom([]string{"allow", "allow", "deny"}).Draw(t, "verb")
			from, to := name.Draw(t, "from"), name.Draw(t, "to")
			names := rapid.SampledFrom([]string{from, from + "*", min(from, to) + ".." + max(from, to) + "c"}).Draw(t, "names")
			lines = append(lines, fmt.Sprintf("%s read key/%s", verb, names))
		}
		s := setOf(t, lines...)

		allowed := func(name string) bool {
			ok := false
			for i := range s.rules {
				if r := &s.rules[i]; r.Names.contains(NameSpan(name)) {
					if r.Deny {
						return false
					}
					ok = true
				}
			}
			return ok
		}
		from, to := name.Draw(t, "first"), name.Draw(t, "last")
		whole := Span{min(from, to), max(from, to) + "\x00"}
		all := true
		for _, n := range everyName(3) {
			require.Equal(t, allowed(n), s.Allows(auth.Read, "key", NameSpan(n), "", netip.Addr{}), "%s of %v", n, lines)
			require.Equal(t, allowed(n), s.AlwaysAllows(auth.Read, "key", n), "%s of %v", n, lines)
			if whole.contains(NameSpan(n)) {
				all = all && allowed(n)
			}
			seen := covers(s.Within(auth.Read, "key", whole, "", netip.Addr{}), NameSpan(n))
			require.Equal(t, allowed(n) && whole.contains(NameSpan(n)), seen, "%s within %v of %v", n, whole, lines)
		}
		if !all { // a range may hold names that everyName does not have
			require.False(t, s.Allows(auth.Read, "key", whole, "", netip.Addr{}), "%v of %v", whole, lines)
		}
	})
}

func everyName(length int) (out []string) {
	if length == 0 {
		return nil
	}
	for _, c := range []string{"a", "b", "c"} {
		out = append(out, c)
		for _, rest := range everyName(length - 1) {
			out = append(out, c+rest)
		}
	}
	return out
}

func BenchmarkAllows(b *testing.B) {
	var lines []string
	for i := range 11 {
		lines = append(lines, fmt.Sprintf("allow read,write key/team%d/*", i))
	}
	s := setOf(b, lines...)
	names := NameSpan("team7/db")
	b.ReportAllocs()
	for b.Loop() {
		if !s.Allows(auth.Read, "key", names, "native", netip.Addr{}) {
			b.Fatal("refused")
		}
	}
}

func TestNamesOfQueuesHaveEscapes(t *testing.T) {
	for _, c := range []struct{ kind, names, allowed, denied string }{
		{"queue", "celery.*", "celery.pidbox", "celery"},
		{"queue", "a", "a", "a/b"},
		{"queue", "a%2A", "a*", "ab"},
		{"topic", "a%2E.c", "a..c", "b"},
		{"topic", "%2a.*", "*.a", "a.a"},
		{"queue", "%252A", "%2A", "*"},
		{"queue", `"a  b"`, "a  b", "a b"},
		{"key", "a%2A", "a%2A", "a*"},
	} {
		rule, err := Parse("rule", "allow read "+c.kind+"/"+c.names)
		require.NoError(t, err)
		stored := setOf(t, rule.Text)
		require.True(t, stored.AlwaysAllows(auth.Read, c.kind, c.allowed), c.names)
		require.False(t, stored.AlwaysAllows(auth.Read, c.kind, c.denied), c.names)
	}
}

func TestOnlyConfigurationHasDrafts(t *testing.T) {
	for _, resource := range []string{"key/a", "secret", "mqtt/a/#"} {
		_, err := Parse("rule", "allow read,draft "+resource)
		require.ErrorContains(t, err, "nothing else has drafts")
	}

	everywhere := setOf(t, "allow draft *")
	require.NotEmpty(t, everywhere.Spans(auth.Draft, "config", "http"))
	require.Empty(t, everywhere.Spans(auth.Draft, "key", "http"))
}

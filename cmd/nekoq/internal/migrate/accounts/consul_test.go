package accounts

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"nekoq/services/auth"
)

// withPolicies returns an ACL system with one token that has the policies.
func withPolicies(policies ...string) ConsulACL {
	acl := ConsulACL{Enabled: true, Datacenter: "dc1", Tokens: []ConsulToken{{AccessorID: "id", SecretID: "secret"}}}
	for i, rules := range policies {
		acl.Policies = append(acl.Policies, ConsulPolicy{ID: fmt.Sprint(i), Rules: rules})
		acl.Tokens[0].Policies = append(acl.Tokens[0].Policies, struct{ ID string }{fmt.Sprint(i)})
	}
	return acl
}

func TestConsulKeyRulesEqualLongestPrefix(t *testing.T) {
	precedence := []string{"read", "list", "write", "deny"}
	keys := allTexts(3, "a", "b", "-", ".", "/", "0", "é")

	rapid.Check(t, func(t *rapid.T) {
		type rule struct{ kind, name, level string }
		var rules []rule
		var policies []string
		for range rapid.IntRange(0, 8).Draw(t, "count") {
			r := rule{
				rapid.SampledFrom([]string{"key", "key_prefix"}).Draw(t, "kind"), text(3, "a", "-", "a.", "/", "é").Draw(t, "name"),
				rapid.SampledFrom(precedence).Draw(t, "level"),
			}
			syntax := rapid.SampledFrom([]string{`%s %q { policy = %q }`, `{%q: {%q: {"policy": %q}}}`}).Draw(t, "syntax")
			rules, policies = append(rules, r), append(policies, fmt.Sprintf(syntax, r.kind, r.name, r.level))
		}
		acl := withPolicies(policies...)
		acl.DefaultPolicy = rapid.SampledFrom([]string{"allow", "deny"}).Draw(t, "default")

		s := FromConsul(acl)
		allows := checker(t, s.roles[0].Rules, "consul")
		for _, key := range keys {
			level, best := strings.Replace(acl.DefaultPolicy, "allow", "write", 1), -1
			for _, r := range rules {
				rank := 10*len(r.name) + slices.Index(precedence, r.level)
				if r.kind == "key" {
					rank += 5
				}
				if rank > best && (key == r.name || (r.kind == "key_prefix" && strings.HasPrefix(key, r.name))) {
					level, best = r.level, rank
				}
			}

			reported := len(s.left) > 0 && strings.Contains(key, "..")
			for action, want := range map[auth.Action]bool{auth.Read: level != "deny", auth.Write: level == "write"} {
				if got := allows(action, "key", key); got != want && (got || !reported) {
					t.Fatalf("%s %q: got %v from %q", action, key, got, s.roles[0].Rules)
				}
			}
		}
	})
}

func TestConsulTranslation(t *testing.T) {
	const readNodes = ` node_prefix "" { policy = "read" }`
	for name, c := range map[string]struct {
		policy, token   string
		listPolicy      bool
		allowed, denied string // of the form action:kind:name
		left            string
	}{
		"management": {
			token:   `"Policies": [{"ID": "` + managementPolicyID + `"}]`,
			allowed: "write:key:a write:lease:1 write:service:default/a write:service:default/_consul_nodes",
			denied:  "admin:key:a read:key:.consul/dc/b/a read:auth:users/root write:host:default/a",
		},
		"templates": {
			token: `"TemplatedPolicies": [{"TemplateName": "builtin/service", "TemplateVariables": {"name": "web"}},
				{"TemplateName": "builtin/service", "TemplateVariables": {"name": "db"}, "Datacenters": ["dc2"]}, {"TemplateName": "builtin/new"}]`,
			allowed: "write:service:default/web read:service:default/db", denied: "write:service:default/db", left: "builtin/new",
		},
		"node identity": {
			policy: readNodes, token: `"NodeIdentities": [{"NodeName": "n", "Datacenter": "dc1"}]`,
			allowed: "read:service:default/db", denied: "write:service:default/db write:service:default/_consul_nodes",
		},
		"node identity elsewhere": {
			policy: readNodes, token: `"NodeIdentities": [{"NodeName": "n", "Datacenter": "dc2"}]`, denied: "read:service:default/db",
		},
		"case": {
			policy:  `service_prefix "" { policy = "write" } service "DB" { policy = "read" } service "db" { policy = "write" }` + readNodes,
			allowed: "write:service:default/web read:service:default/db", denied: "write:service:default/db write:service:default/_consul_nodes",
		},
		"sessions of one node": {policy: `session "n" { policy = "write" }`, denied: "read:lease:1 write:lease:1", left: "only some nodes"},
		"list policy": {
			policy: `key_prefix "a" { policy = "list" } key_prefix "b" { policy = "read" } key "c" { policy = "read" }`, listPolicy: true,
			allowed: "read:key:a1 read:key:c", denied: "read:key:b1", left: "without list",
		},
	} {
		t.Run(name, func(t *testing.T) {
			acl := withPolicies(c.policy)
			acl.KeyListPolicy, acl.Policies = c.listPolicy, append(acl.Policies, ConsulPolicy{ID: managementPolicyID})
			require.NoError(t, json.Unmarshal([]byte("{"+c.token+"}"), &acl.Tokens[0]))

			s := FromConsul(acl)
			require.Equal(t, c.left == "", len(s.left) == 0, s.left)
			require.Contains(t, fmt.Sprint(s.left), c.left)

			allows := checker(t, s.roles[0].Rules, "consul")
			for want, requests := range map[bool]string{true: c.allowed, false: c.denied} {
				for request := range strings.FieldsSeq(requests) {
					part := strings.Split(request, ":")
					require.Equal(t, want, allows(auth.Action(part[0]), part[1], part[2]), request)
				}
			}
		})
	}
}

// The policy may deny what the token's other policy allows.
func TestConsulTokenWithUnusablePolicyIsLeft(t *testing.T) {
	var many strings.Builder
	for i := range 1001 {
		fmt.Fprintf(&many, `key "%d" { policy = "deny" }`, i)
	}

	for rules, reason := range map[string]string{
		`key "a" {`:                      "not valid HCL",
		`key "\777" { policy = "deny" }`: "not valid HCL",
		`key "a" { policy = "maybe" }`:   "not plain",
		`key "a" { policy = "write" sentinel { code = "main = rule { false }" } }`: "not plain",
		`namespace "default" { key "a" { policy = "deny" } }`:                      "namespaces",
		"a = " + strings.Repeat("[", maxPolicyBrackets+1):                          "the limits are",
		many.String(): "rules in",
	} {
		s := FromConsul(withPolicies(`key_prefix "" { policy = "write" }`, rules))
		require.Empty(t, s.users, reason)
		require.Contains(t, fmt.Sprint(s.left), reason)
	}

	unlisted := withPolicies("")
	unlisted.Policies = nil
	require.Contains(t, fmt.Sprint(FromConsul(unlisted).left), "not listed")
}

package accesstable

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/access/policy"
	"nekoq/services/auth"
)

func TestApplierKeepsNoRulesForEachUser(t *testing.T) {
	rule := []string{"allow read mqtt/devices/%u"}
	large := Role{Rules: slices.Repeat(rule, 1000)}
	d := &Directory{ruleCache: &ruleCache{}, roles: map[string]Role{"fleet": large}}
	check := func(user string, roles ...string) {
		rights := newRights(User{Name: user, Roles: roles}, nil, d.roles)
		rights.rules = nil // the user's own set would keep what it has parsed
		for topic, want := range map[string]bool{"devices/" + user: true, "devices/other": false} {
			require.Equal(t, want, d.ForApplier(rights).AllowsMQTT(&policy.MQTTQuestion{Action: auth.Read, Filter: topic, User: user}))
		}
	}

	check("a", "fleet")
	check("b", "fleet")
	require.Len(t, d.ruleCache.rules, 1)

	for i := range 100 {
		own := fmt.Sprint("own", i)
		d.roles[own] = large
		check("c", "fleet", own)
		require.Less(t, len(d.ruleCache.rules), 50)
	}
}

func TestApplierAgreesWithTheListener(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(texts ...string) string { return texts[r.IntN(len(texts))] }
	randomRules := func() (rules []string) {
		for range r.IntN(4) {
			permission := pick("read mqtt", "read mqtt/#", "read mqtt/%u/#", "read mqtt/+/%c", "write mqtt/ann/+", "read topic/ann",
				"read topic/*", "admin system/mq/*", "admin system/members", "read *", "* *", "read key/*", "* vhost/*")
			rules = append(rules, pick("allow ", "allow ", "deny ")+permission+pick("", "", " via nats", " via etcd"))
		}
		_, err := policy.ParseAll("rules", rules)
		require.NoError(t, err)
		return rules
	}

	results := map[bool]int{}
	for range 5000 {
		d := &Directory{ruleCache: &ruleCache{}, roles: map[string]Role{"a": {Rules: randomRules()}, "b": {Rules: randomRules()}}}
		rights := newRights(User{Roles: []string{"a", "b"}}, nil, d.roles).NarrowedBy(randomRules())
		q := policy.MQTTQuestion{
			Action: auth.Read, Filter: pick("ann/m7", "bob/m7", "$SYS/x"), Topic: pick("", "ann", "bob"),
			User: "ann", ClientID: pick("m7", "m/8"), Door: policy.MQTTListener,
		}

		want := rights.AllowsMQTT(&q)
		require.Equal(t, want, d.ForApplier(rights).AllowsMQTT(&q), "%+v with %v and the token %v", q, d.roles, rights.Token.Rules)
		results[want]++
	}
	require.Greater(t, min(results[true], results[false]), 200)
}

package accesstable

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/access/policy"
	"nekoq/services/auth"
)

func TestApplierParsesOnlyTheRelevantRules(t *testing.T) {
	fleet := Role{Name: "fleet"}
	for i := range policy.MaxRules {
		fleet.Rules = append(fleet.Rules, fmt.Sprint("allow read mqtt/devices/%u/", i))
	}
	d := directoryWith(fleet)

	allocations := testing.AllocsPerRun(10, func() { // after a first run that makes the digest
		rights := rightsOfHolder(d)
		allowed, _ := d.ForApplier(rights).AllowsMQTT(&policy.MQTTQuestion{Action: auth.Read, Filter: "devices/ann/7", User: "ann"})
		require.True(t, allowed)
	})
	require.Less(t, int(allocations), policy.MaxRules/5)
}

func TestApplierAgreesWithTheListener(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(texts ...string) string { return texts[r.IntN(len(texts))] }
	randomRules := func() (rules []string) {
		for range r.IntN(4) {
			permission := pick("read mqtt", "read mqtt/#", "read mqtt/%u/#", "read mqtt/+/%c", "write mqtt/ann/+", "read topic/ann",
				"read topic/*", "admin system/mq/*", "admin system/members", "read *", "* *", "read key/*", "* vhost/*",
				`read mqtt/"a  b/#"`, "read mqtt/50%%/+", "read mqtt//+", "read mqtt/ann/m7/%c")
			rules = append(rules, pick("allow ", "allow ", "deny ")+permission+pick("", "", " via nats", " via etcd"))
		}
		_, err := policy.ParseAll("rules", rules)
		require.NoError(t, err)
		return rules
	}

	results := map[bool]int{}
	skipped := 0
	for range 5000 {
		d := directoryWith(Role{Name: "a", Rules: randomRules()}, Role{Name: "b", Rules: randomRules()})
		rights := rightsOfHolder(d).NarrowedBy(randomRules())
		q := policy.MQTTQuestion{
			Action: auth.Read, Filter: pick("ann/m7", "bob/m7", "$SYS/x", "ann", "a  b", "50%/x", "/"), Topic: pick("", "ann", "bob"),
			User: "ann", ClientID: pick("m7", "m/8"), Door: policy.MQTTListener,
		}

		want := rights.AllowsMQTT(&q)
		got, _ := d.ForApplier(rights).AllowsMQTT(&q)
		require.Equal(t, want, got, "%+v with %v and the token %v", q, rights.rules.parsed(), rights.Token.Rules)
		results[want]++

		d.users.Set("ann", rights.account)
		if !d.CandidatesFor(q.Filter, q.Topic).Include(q.User, q.ClientID) {
			require.False(t, want, "a reader is no candidate: %+v with %v", q, rights.rules.parsed())
			skipped++
		}
	}
	require.Greater(t, skipped, 200)
	require.Greater(t, min(results[true], results[false]), 200)
}

func TestCandidatesOfAFleet(t *testing.T) {
	for rule, want := range map[string][]string{
		"allow read mqtt/dev/%u/#":      {"ann"},
		"allow read mqtt/+/+/to-%c":     {"bob"},
		"allow read mqtt/dev/+/+":       {"ann", "bob"},
		"allow read topic/dev":          {"ann", "bob"},
		"allow read topic/firmware":     nil,
		"allow read mqtt/news/#":        nil,
		"allow write mqtt/dev/#":        nil,
		"allow read topic/dev via amqp": nil,
		"deny read mqtt/dev/#":          nil,
	} {
		d := directoryWith(Role{Name: "fleet", Rules: []string{rule}})
		var got []string
		for _, user := range []string{"ann", "bob"} {
			d.users.Set(user, d.newAccount(User{Name: user, Roles: []string{"fleet"}}, nil))
			if d.CandidatesFor("dev/ann/to-bob1", "dev").Include(user, user+"1") {
				got = append(got, user)
			}
		}
		require.Equal(t, want, got, rule)
	}
}

package access

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/internal/queueowner"
	"nekoq/internal/vhost"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
)

func (f *ownerFixture) overAMQP(user string) auth.Principal {
	return auth.Principal{Name: user, Door: "amqp", Shown: auth.Shown{Revision: f.service.store.directory().Revision}, Guard: f.service.Guard()}
}

// mayInMQ checks "ACTION KIND NAME", where @ stands for the prefix of stored names.
func (f *ownerFixture) mayInMQ(user, demand string) bool {
	words := strings.Split(strings.ReplaceAll(demand, "@", vhost.Reserved), " ")
	return f.service.Allow(f.t.Context(), f.overAMQP(user), auth.Action(words[0]), auth.Resource{Service: "mq", Kind: words[1], Name: words[2]}) == nil
}

func TestRulesForVirtualHosts(t *testing.T) {
	f := newOwnerFixture(t, clusterversion.QueueActions)
	ann, _ := f.service.store.directory().User("ann")
	own, foreign := "@s/"+queueowner.Prefix("ann", ann.Created)+"x", "@s/"+queueowner.Prefix("bob", 1)+"x"
	builtIn := func(role string) string { return strings.Join(accesstable.BuiltInRoles()[role], ";") }
	const elsewhere = "read vhost s;admin vhost s;read queue @s/q;write topic @s/t;write reply @s/;read management management"

	for _, c := range []struct{ rules, allowed, denied string }{
		{"allow * queue;allow * topic/*;allow * reply;allow * queue/amq.vhost/s/q", "read vhost /;read queue q", elsewhere},
		{builtIn("system:operator"), "admin queue q", elsewhere},
		{builtIn("system:reader"), "read queue q", elsewhere},
		{builtIn("system:runtime"), "read queue q", elsewhere},
		{builtIn("system:rabbitmq-administrator"), "admin vhost s;admin vhost /;read management monitoring", "read vhost s;admin queue @s/q"},
		{builtIn("system:rabbitmq-policymaker"), "admin management policymaker", "admin vhost s;read management monitoring"},
		{"allow * *", "read vhost s;admin vhost s;admin queue @s/q", "admin management administrator"},
		{"allow * *;deny delete queue/*", "write queue @s/q;delete topic @s/t", "delete queue @s/q;admin vhost s"},
		{"allow * *;deny publish queue", "consume queue @s/q;write topic @s/t;admin vhost s", "publish queue @s/q;write queue @s/q"},
		{"allow * *;deny * topic via amqp;deny * queue via http", "read queue @s/q", "read topic @s/t;write default_exchange @s/amq.default"},
		{"allow * *;deny * queue/q*;deny * reply", "read queue @s/q", "read queue q;write reply @s/"},
		{"allow * vhost/s/*", "read vhost s;write reply @s/;write queue " + foreign, "admin vhost s;read vhost s/t;read queue @s2/q;read queue q"},
		{"allow read vhost/a%2Fb%25/queue/c%2A*", "read queue @a%2Fb%25/c*d", "read queue @a%2Fb%25/cd;read vhost a/b%"},
		{"allow * vhost/s/queue/amq.gen-*;allow * queue", "read queue " + own + ";publish queue_input " + foreign, "read queue " + foreign},
		{"deny write vhost/s/topic/amq.default", "write default_exchange amq.default", "write default_exchange @s/amq.default"},
		{"allow write topic;deny read *", "read vhost /", "read vhost s"},
		{"allow * *;deny read vhost/%2F/open", "read vhost s", "read vhost /"},
	} {
		f.setRules(strings.Split(c.rules, ";")...)
		for want, demands := range map[bool]string{true: c.allowed, false: c.denied} {
			for demand := range strings.SplitSeq(demands, ";") {
				require.Equal(t, want, f.mayInMQ("ann", demand), "%s, with %s", demand, c.rules)
			}
		}
	}
}

func TestSightCoversOneVirtualHost(t *testing.T) {
	f := newOwnerFixture(t, 4)
	see := func(host string) []auth.Names {
		all := auth.Resource{Service: "mq", Kind: "queue"}.StartingWith(vhost.Prefix(host))
		return f.service.See(f.overAMQP("ann"), auth.Demand{Action: auth.Read, Resource: all})
	}

	f.setRules("allow read vhost/s/queue/c*", "allow read vhost/t/*")
	require.Equal(t, []auth.Names{{From: "amq.vhost/s/c", To: "amq.vhost/s/d"}}, see("s"))
	require.Equal(t, []auth.Names{{From: "amq.vhost/t/", To: "amq.vhost/t0"}}, see("t"))
	require.Empty(t, see("/"))

	f.setRules("allow read vhost", "deny read queue")
	require.Empty(t, see("s"))
}

func TestWarningsAboutVirtualHosts(t *testing.T) {
	for text, warns := range map[string]bool{
		"read vhost/s/open": false, "admin vhost/s": false, "* vhost/s/*": false, "* vhost/team-*": false, "read vhost/s/queue/a*": false,
		"read vhost/s": true, "read vhost/s/queues/*": true, "read vhost/%2F/queue/a": true, "read queue/amq.vhost/s/a": true, "read management/admin": true,
	} {
		rule, err := policy.Parse("rule", "allow "+text)
		require.NoError(t, err)
		require.Equal(t, warns, rule.Warning(nil) != "", text)
	}
}

func TestVirtualHostRulesWaitForClusterVersion4(t *testing.T) {
	f := newOwnerFixture(t, 3)
	_, err := replica.Submit(t.Context(), f, accesstable.KindRoleSet, record.Encode(&accesstable.RoleRules{Name: "r", Rules: []string{"allow read vhost"}}))
	require.True(t, errs.Has(err, errs.VersionTooOld), err)

	f.do(accesstable.KindRoleSet, &accesstable.RoleRules{Name: "system:rabbitmq-administrator"})
	f.addUser("bob", "system:rabbitmq-administrator")
	require.False(t, f.mayInMQ("bob", "admin management administrator"), "an older role of that name keeps its meaning")
}

package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/services/testkit/virtual"
)

func TestUpdatesKeepWhatTheyDoNotName(t *testing.T) {
	tests := []struct {
		name           string
		create         []string
		update, show   string
		kept           []string
		clear, cleared string // a command that names a setting to remove it, and what show then lacks
	}{
		{
			name: "configuration group", create: []string{"config group put shop --quote lib"},
			update: "config group put shop --description sells", show: "config group list", kept: []string{"lib", "sells"},
			clear: "config group put shop --quote=", cleared: "lib",
		},
		{
			name: "scope", create: []string{"config scope put office --address 10.0.0.0/8 --label tier=web --area default --priority 77"},
			update: "config scope put office --percent 50", show: "config scope list", kept: []string{"10.0.0.0/8", "tier", "77", "50 %"},
			clear: "config scope put office --label=", cleared: "tier",
		},
		{
			name: "canary release", create: []string{"config gray default/shop/k few new --label track=beta --percent 5"},
			update: "config gray default/shop/k few --percent 50", show: "config gray default/shop/k few --priority 1", kept: []string{"beta", "50 %"},
			clear: "config gray default/shop/k few --label=", cleared: "beta",
		},
		{
			name: "queue", create: []string{"mq queues create mail --back-off 7s --rate 60"},
			update: "mq queues update mail --description new", show: "mq queues get mail", kept: []string{"7s", "60 deliveries"},
			clear: "mq queues update mail --back-off=", cleared: "7s",
		},
		{
			name: "topic", create: []string{"mq topics create orders --producers shop --keep-age 7h"},
			update: "mq topics update orders --description new", show: "mq topics get orders", kept: []string{"shop", "7h"},
			clear: "mq topics update orders --producers=", cleared: "shop",
		},
		{
			name: "webhook",
			create: []string{
				"mq queues create mail",
				"mq webhooks create mail https://shop.example/in --secret s -H Authorization=x --format cloudevents --disabled",
			},
			update: "mq webhooks create mail https://shop.example/in --concurrency 8 -H X-Team=a", show: "mq webhooks list -o json",
			kept:  []string{`"signed": true`, "Authorization", "X-Team", "cloudevents", `"disabled": true`, `"parallel": 8`},
			clear: "mq webhooks create mail --header=", cleared: "Authorization",
		},
		{
			name: "policy", create: []string{"mq policies set p ^a max-length=7 --priority 33 --apply-to queues"},
			update: "mq policies set p ^a message-ttl=1s", show: "mq policies", kept: []string{"max-length", "message-ttl", "33", "queues"},
			clear: "mq policies set p ^a --unset max-length", cleared: "max-length",
		},
		{
			name: "quota", create: []string{"kv quota set a/ --keys 77"},
			update: "kv quota set a/ --bytes 5000", show: "kv quota list", kept: []string{"0/77", "0/5000"},
			clear: "kv quota set a/ --keys 0", cleared: "0/77",
		},
		{
			name: "alert rule", create: []string{"alert set a --queue mail --backlog 77 --for 9m --url https://shop.example/in --secret s"},
			update: "alert set a --repeat 4h", show: "alert rules -o json", kept: []string{"mail", "77", "9m", "4h", "shop.example", `"secret"`},
			clear: "alert set a --queue=", cleared: "mail",
		},
		{
			name: "silence", create: []string{"alert silence s --target db-1 --for 1h --reason disks"},
			update: "alert silence s --for 4h", show: "alert silences", kept: []string{"db-1", "disks"},
			clear: "alert silence s --reason=", cleared: "disks",
		},
		{
			name: "job alert", create: []string{"job alarms set a --url https://shop.example/in --secret s --on late -l team=shop"},
			update: "job alarms set a --failures 3", show: "job alarms -o json", kept: []string{"late", "team=shop", "shop.example", `"secret"`},
			clear: "job alarms set a --label=", cleared: "team=shop",
		},
		{
			name: "calendar", create: []string{"job calendars set c sat --description weekend"},
			update: "job calendars set c sun", show: "job calendars -o json", kept: []string{"weekend", "sun"},
			clear: "job calendars set c sun --description=", cleared: "weekend",
		},
		{
			name: "description of a concurrency limit", create: []string{"job limits set d --concurrency 4711"},
			update: "job limits set d --description pool", show: "job limits -o json", kept: []string{"4711"},
			clear: "job limits set d --concurrency 0", cleared: "4711",
		},
		{
			name: "concurrency limit", create: []string{"job limits set l --concurrency 1 --description database"},
			update: "job limits set l --concurrency 2", show: "job limits -o json", kept: []string{"database"},
			clear: "job limits set l --concurrency 2 --description=", cleared: "database",
		},
		{
			name: "role", create: []string{"auth app shop"},
			update: "auth role set shop --description sells", show: "auth role list -o json", kept: []string{"key/shop/*", "sells"},
			clear: "auth role set shop --rule=", cleared: "key/shop/*",
		},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				s := newShell(t)
				for _, line := range test.create {
					s.has(line)
				}

				s.has(test.update)
				s.has(test.show, test.kept...)

				s.has(test.clear)
				assert.NotContains(t, s.has(test.show), test.cleared)
			})
		})
	}
}

func TestNewURLNeedsItsSecretsAgain(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newShell(t)
		s.has("mq queues create mail")
		s.fails("mq webhooks create mail", exit.Usage, "missing URL")
		s.has("mq webhooks create mail https://old.example --secret s -H Authorization=x")
		s.fails("mq webhooks create mail https://new.example", exit.Usage, "--secret, --header Authorization")
		s.fails("mq webhooks create mail https://new.example --secret s", exit.Usage, "--header Authorization")
		s.has("mq webhooks list", "old.example")
		s.has("mq webhooks create mail https://new.example --secret= -H authorization=y")
		s.has("mq webhooks list", "new.example", "false Authorization")

		for _, set := range []string{"alert set a --host-offline", "job alarms set a"} {
			s.has(set + " --url https://old.example --secret s")
			s.fails(set+" --url https://new.example", exit.Usage, "--secret")
			s.has(set + " --url https://new.example --secret s")
			s.has("mq topics create alerts --keep-age 1h")
			s.has(set + " --topic alerts")
		}
	})
}

func TestAlertRuleKeepsOnlyWhatItsNewConditionUses(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newShell(t)
		s.has("alert set a --service shop --p99 1s --window 9m --url https://shop.example")
		s.has("alert set a --error-rate 5%")
		s.has("alert rules", "error_rate > 5% over 9m0s shop")
		s.has("alert set a --host-offline")
		s.has("alert rules", "host_offline (all)")
	})
}

func TestAuthAppKeepsTheFlagsOfEarlierRuns(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newTerminal(t)
		const flags = "--publish a --subscribe b --enqueue c --consume d --declare --celery=e --call f --config-group g --work h --manage-jobs"
		for _, more := range []string{"", " --area eu --job-area batch"} {
			args := strings.Fields("auth app shop " + flags + more)
			require.Zero(t, s.run("", append(args, "--rule", "deny * key/shop/private/*")...).code)
			assert.Contains(t, s.ok(t, "", "auth app shop").out, "role shop: unchanged")
		}

		out := s.ok(t, "", "auth app shop --publish= --area us").out
		assert.Contains(t, out, "- allow write topic/a")
		assert.Contains(t, out, "- allow read,admin topic/a")
		assert.Contains(t, out, "+ allow read service/us/f")
		assert.Contains(t, out, "  deny * key/shop/private/*")
		assert.Contains(t, s.ok(t, "", "auth app shop --rule=").out, "- deny * key/shop/private/*")
	})
}

func TestUserWhoMayNotReadOnlyCreates(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newTerminal(t)
		require.Zero(t, s.run("", "auth", "role", "set", "admin", "--rule", "allow admin config").code)
		s.ok(t, "", "auth user set ann --role admin --password long-enough-password")
		s.ok(t, "", "auth enable --password long-enough-password")

		const put = "--user ann:long-enough-password config group put shop "
		s.ok(t, "", put+"--quote lib")
		r := s.run("", strings.Fields(put+"--description sells")...)
		assert.Equal(t, exit.Denied, r.code)
		assert.Contains(t, r.errOut, "you may not read it")
		s.ok(t, "", put+"--description sells --quote lib")
	})
}

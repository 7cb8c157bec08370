package policy

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDeniesNothing(t *testing.T) {
	deniesNothing := func(text string) bool {
		r, err := Parse("rule", text)
		require.NoError(t, err)
		return r.DeniesNothing([]string{"default", "eu"})
	}

	for _, text := range []string{
		"deny * secret/billing/*", "deny * job/report", "deny * area/us", "deny * config/eu/billing", "deny write secret/eu/*",
		"deny * key/payroll/", "deny * queue/orders/", "deny * topic/orders/", "deny * mqtt/plant/", "deny * vhost/shop/queue/", "deny * vhost/shop/orders",
		"deny * job/eu/billing/*", "deny * service/eu/billing/", "deny * config/eu/billing/password/*", "deny * app/eu/shop/web",
		"deny * lease/7", "deny * auth/users", "deny * system/backups", "deny * key via dns", "deny * queue via etcd",
	} {
		require.True(t, deniesNothing(text), text)
	}

	for _, text := range []string{
		"allow * secret/billing/*", "allow * key/payroll/", "deny * secret/eu/billing/*", "deny * key/payroll/*", "deny * key/payroll", "deny * *",
		"deny * topic/orders/#", "deny * topic/orders/*", "deny * topic/orders.>", "deny * queue/orders.#", "deny * mqtt/plant/*", "deny * vhost/shop/*",
	} {
		require.False(t, deniesNothing(text), text)
	}
}

func TestWarnings(t *testing.T) {
	areas := []string{"default", "eu", "eu-west"}
	warning := func(resource string) string {
		r, err := Parse("rule", "deny * "+resource)
		require.NoError(t, err)
		return r.Warning(areas)
	}

	for _, sound := range []string{
		"*", "* via dns", "secret", "secret/default/billing/*", "secret/eu/billing/db", "job/e*", "job/eu-*", "job/a..e", "service/eu/web", "area/eu",
		"worker/eu*", "key/billing/*", "key/a", "topic/orders.*", "lease", "auth/users/ann", "auth/audit", "auth/u*", "system/backup/*",
		"system/mq/*", "system/scheduling/limit/*", "key via dns,etcd", "job via http",
	} {
		require.Empty(t, warning(sound), sound)
	}

	for slip, meant := range map[string]string{
		"secret/billing/*": "secret/default/billing/*", "config/billing/db": "config/default/billing/db", "job/report": "job/default/report",
		"job/rep*": "job/default/rep*", "service/web": "service/default/web", "host/EU/a": "host/eu/a", "area/eu/*": "area/eu", "job/eu": "job/eu/*",
		"secret/eu/billing": "secret/eu/billing/*", "key/private/": "key/private/*", "lease/7": "lease", "auth/users": "auth/users/*",
		"system/mq": "system/mq/*", "queue/orders.>": "queue/orders.*", "worker/mail": "worker/default/mail",
		"topic/orders.>": "topic/orders", "topic/orders/#": "topic/orders", "topic/orders/*": "topic/orders",
		"topic/orders/private/*": "", "topic/orders/+/eu": "", "topic/orders.private.>": "",
		"job/eu/billing/*": "job/eu/billing", "secret/eu/billing/db/": "secret/eu/billing/db",
		"config/billing": "config/default/billing/*",
		"app/us/shop":    "", "auth/user/ann": "", "system/backups": "", "key via dns": "",
	} {
		if meant == "" {
			require.Contains(t, warning(slip), "matches nothing", slip)
			require.NotContains(t, warning(slip), "did you mean", slip)
		} else {
			require.Contains(t, warning(slip), "did you mean "+strconv.Quote(meant), slip)
			require.Empty(t, warning(meant), meant)
		}
	}

	r, err := Parse("rule", "deny write secret/eu/*")
	require.NoError(t, err)
	require.Contains(t, r.Warning(areas), `did you mean "config/eu/*"`)
}

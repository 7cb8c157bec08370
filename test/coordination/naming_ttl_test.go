package coordination

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func ttlCheck(name string, ttl time.Duration) api.Check {
	return api.Check{Name: name, Type: "ttl", Interval: operation.Duration(ttl)}
}

func withChecks(service string, checks ...api.Check) *api.RegisterRequest {
	r := registration("", service, "one")
	r.Forever, r.Instances[0].Checks = true, checks
	return r
}

func TestCriticalTTLCheckRemovesItsInstance(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startNaming(t)
		silent, failed, patient := ttlCheck("c", 100*time.Millisecond), ttlCheck("c", time.Hour), ttlCheck("c", time.Hour)
		for _, c := range []*api.Check{&silent, &failed, &patient} {
			c.RemoveAfter = operation.Duration(200 * time.Millisecond)
		}

		call(w, &api.Register, withChecks("patient", patient))
		call(w, &api.Register, withChecks("silent", ttlCheck("other", time.Hour), silent))
		call(w, &api.Register, withChecks("failed", failed))
		call(w, &api.Report, &api.ReportRequest{Service: "failed", ID: "one", Status: api.Critical})
		wait.For(t, "the critical instances are removed", func() bool { return w.ids("silent", api.Filter{})+w.ids("failed", api.Filter{}) == "" })
		require.Equal(t, "one", w.ids("patient", api.Filter{Healthy: true}), "remove_after counts only while the check is critical")
	})
}

func TestStoredChecksRejectOptionsThatTheyCannotKeep(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startNaming(t)
		check := api.Check{Type: "http", CheckOptions: api.CheckOptions{FollowRedirects: true}}
		persistent := withChecks("web", check)
		persistent.Instances[0].Persistent = true

		requireRejected(w, &api.Register, persistent, errs.InvalidArgument, "checks")
		requireRejected(w, &api.SetService, &api.SetServiceRequest{Service: "web", ServiceSpec: api.ServiceSpec{Check: &check}}, errs.InvalidArgument, "check")
	})
}

// Each check of an instance may report to another node.
func TestTTLChecksInACluster(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const ttl = 2 * time.Second
		c := startNamingCluster(t)
		reported := time.Now()
		_, err := c.service(0).Register(t.Context(), withChecks("shop", ttlCheck("alive", ttl), ttlCheck("silent", 2*ttl), ttlCheck("home", time.Hour)))
		require.NoError(t, err)
		for i := range c.nodes {
			wait.For(t, "the instance is known", func() bool { return c.count(i, "shop") == 1 })
		}

		report := func(node int, check string) {
			_, err := c.service(node).Report(t.Context(), &api.ReportRequest{Service: "shop", ID: "one", Check: check, Status: api.Passing})
			require.NoError(t, err)
		}
		status := func(node, check int) string {
			a, err := c.service(node).Query(t.Context(), &api.QueryRequest{Service: "shop"})
			require.NoError(t, err)
			return a.Instances[0].Results[check].Status
		}

		// Node 2 hears "alive" once a second. In between, node 3 becomes the home and has to ask for it.
		ticker := time.NewTicker(20 * time.Millisecond)
		defer ticker.Stop()
		for began := time.Now(); status(0, 1) != api.Critical; <-ticker.C {
			require.Less(t, time.Since(began), time.Minute, "the silent check does not expire")
			if time.Since(reported) > ttl/2 {
				reported = time.Now()
				report(1, "alive")
			}
			report(2, "home")
			require.NotEqual(t, api.Critical, status(2, 0), "a check expired that was reported to another node")
		}
		require.Equal(t, api.Passing, status(0, 2))
	})
}

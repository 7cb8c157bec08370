package pipelines_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	alerts "nekoq/services/alerts/api"
)

// awaitFiring waits until exactly these alerts fire, as RULE/PIPELINE in order.
func (c *cluster) awaitFiring(want ...string) {
	c.T.Helper()
	c.Eventually(fmt.Sprint("the firing alerts are ", want), func(ctx context.Context) error {
		list, err := c.Client.Alerts().List(ctx)
		var firing []string
		for _, alert := range list.Alerts {
			if alert.State == alerts.Firing {
				firing = append(firing, alert.Rule+"/"+alert.Target)
			}
		}
		slices.Sort(firing)
		if err == nil && !slices.Equal(firing, want) {
			err = fmt.Errorf("these fire: %q", firing)
		}
		return err
	})
}

// An attempt of the pipeline "recurring" takes 21 s to fail, which is longer than recovered_after.
func TestAlertsOutlastRestartsMovesAndElections(t *testing.T) {
	t.Parallel()
	var healed atomic.Bool
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if !healed.Load() {
			<-r.Context().Done()
		}
	}))
	t.Cleanup(endpoint.Close)

	c := startCluster(t, "alerts.interval=500ms", "pipelines.recovered_after=15s")
	c.declareAll("in", "bad", "waiting", "out", "alerts")
	for _, rule := range []string{"failed", "stalled"} {
		c.MustNekoq("alert", "set", rule, "--pipeline-"+rule, "--for", "20s", "--topic", "alerts")
	}
	_, first := c.startRuntime()
	c.apply(`{name: recurring, source: {queue: in}, sink: {http: {url: %q, timeout: 5s}}}`, endpoint.URL)
	c.apply(`{name: blocked, source: {queue: bad}, sink: {topic: out}, steps: [{template: {n: "${$.data.n}"}}]}`)
	c.apply(`{name: unplaced, source: {queue: waiting}, sink: {topic: out}, labels: {zone: eu}}`)
	for _, topic := range []string{"in", "bad", "waiting"} {
		c.publish(topic, "{}")
	}
	all := []string{"failed/blocked", "failed/recurring", "stalled/recurring", "stalled/unplaced"}
	c.awaitFiring(all...)

	second, _ := c.startRuntime()
	first.Terminate()
	c.await("recurring", "has moved", func(p *api.Pipeline) bool { return p.Tasks[0].Runtime == second && p.State == api.Running })
	leader := c.Leader()
	leader.Kill()
	c.Restart(leader)
	c.awaitState("recurring", api.Failed)
	c.awaitFiring(all...)
	require.Equal(t, len(all), c.published("alerts"), "an alert has resolved in between")

	healed.Store(true)
	c.apply(`{name: blocked, source: {queue: bad}, sink: {topic: out}}`)
	c.startRuntime("--label", "zone=eu")
	c.awaitFiring()
	require.EqualValues(t, 1, c.awaitRead("recurring", 1).Counts.Written)
}

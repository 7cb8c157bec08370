package server_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/services/alerts/api"
	"nekoq/services/operation"
	peer "nekoq/services/peer/api"
	"nekoq/services/testkit/virtual"
)

// missingTargets returns the notices about rules that watch nothing.
func (s *alertSite) missingTargets() (texts []string) {
	for _, notice := range insist(s, &peer.GetAttention, &peer.NodeRequest{}).Notices {
		if notice.Code == "alert_target_missing" {
			texts = append(texts, notice.Text)
		}
	}
	return texts
}

func TestAlertRuleWhoseTargetIsMissingNeedsAttention(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startAlertSite(t, func(c *configs.Config) { c.Alerts.Interval = 30 * time.Second })
		s.declare("alerts")
		s.declare("renamed")
		for name, rule := range map[string]api.Rule{
			"queue":     {On: api.Backlog, Target: "mial"},
			"pipeline":  {On: api.PipelineFailed, Target: "copy"},
			"host":      {On: api.Disk, Target: "web1"},
			"app":       {On: api.CrashLoop, Target: "shop"},
			"service":   {On: api.ErrorRate, Target: "shpo"},
			"operation": {On: api.P99, Operation: "pay", Above: 1},
			"early":     {On: api.DeadLetters, Target: "later"},
			"renamed":   {On: api.DeadLetters, Target: "renamed"},
			"all":       {On: api.HostOffline},
			"backups":   {On: api.BackupFailed, For: operation.Duration(time.Hour)},
		} {
			rule.Topic = "alerts"
			s.set(name, rule)
		}

		time.Sleep(9 * time.Minute)
		require.Empty(t, s.missingTargets())
		s.declare("later")
		require.NoError(t, s.c.MQ().DeleteQueue(t.Context(), "renamed"))

		time.Sleep(2 * time.Minute)
		require.ElementsMatch(t, []string{
			`Alert rule queue watches nothing, because the queue "mial" does not exist.`,
			`Alert rule pipeline watches nothing, because the pipeline "copy" does not exist.`,
			`Alert rule host watches nothing, because the host "web1" does not exist.`,
			`Alert rule app watches nothing, because the app "default/shop" does not exist.`,
			`Alert rule service watches nothing, because the service "shpo" has had no requests for a week.`,
			`Alert rule operation watches nothing, because no service has sent spans of the operation "pay" for a week.`,
		}, s.missingTargets())

		for _, name := range []string{"pipeline", "host", "app", "service", "operation"} {
			insist(s, &api.DeleteRule, &api.Ref{Name: name})
		}
		s.set("queue", api.Rule{On: api.Backlog, Target: "later", Topic: "alerts"})
		time.Sleep(9 * time.Minute)
		require.Equal(t, []string{`Alert rule renamed watches nothing, because the queue "renamed" does not exist.`}, s.missingTargets())
	})
}

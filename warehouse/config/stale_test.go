package config_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
	"nekoq/warehouse/config/api"
)

func TestStaleContentsCauseWarnings(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		stale := func(item *api.Item, err error) (contents []string) {
			t.Helper()
			require.NoError(t, err)
			for _, w := range item.Warnings {
				require.EqualValues(t, 1, w.Base, w.Which)
				require.Contains(t, w.Diff, "-one\n")
				contents = append(contents, w.Which)
			}
			return contents
		}
		later := time.Now().Add(time.Hour)

		c.publish(password, "one\n")
		require.NoError(t, c.trySchedule(password, "scheduled\n", later))
		require.NoError(t, c.tryCanary(password, "beta", "canary\n"))
		require.Empty(t, stale(c.Draft(c.ctx, api.WriteRequest{Address: password, Bytes: []byte("draft\n")})))

		all := []string{"draft", "scheduled", "gray:beta"}
		require.Equal(t, all, stale(c.Publish(c.ctx, api.PublishRequest{Address: password, Bytes: []byte("hotfix\n")})))
		require.Empty(t, stale(c.Rollback(c.ctx, api.RollbackRequest{Address: password, Number: 1})))
		require.Equal(t, all, stale(c.Rollback(c.ctx, api.RollbackRequest{Address: password, Number: 2})))

		// A content stays stale when it gets another rule, is scheduled, or becomes the draft again.
		require.Equal(t, all, stale(c.Gray(c.ctx, api.GrayRequest{Address: password, Name: "beta", Rule: &api.Rule{Percent: 50}})))
		require.Equal(t, all[1:], stale(c.Publish(c.ctx, api.PublishRequest{Address: password, At: &later})))
		require.Equal(t, []string{"draft", "gray:beta"}, stale(c.Unschedule(c.ctx, api.ChangeRequest{Address: password})))

		require.Equal(t, []string{"release", "gray:beta"}, stale(c.Publish(c.ctx, api.PublishRequest{Address: password})))
		require.Equal(t, []string{"release"}, stale(c.GrayPromote(c.ctx, api.GrayEndRequest{Address: password, Name: "beta"})))
	})
}

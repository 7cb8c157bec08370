package coordination

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/naming"
	"nekoq/naming/api"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/localswitch"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/testkit/virtual"
)

// An override that has matched no instance for 7 days is deleted, and one that matches is kept.
func TestUnusedOverridesExpire(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		clk := fakeclock.New(time.Time{})
		sw := startSwitchWith(t, localswitch.Options{Clock: clk})
		s := server.Find[*naming.Service](sw.App())
		yes := true
		for _, id := range []string{"here", "gone"} {
			_, err := s.SetEdit(t.Context(), &api.EditRequest{Service: "web", ID: id, EditSpec: api.EditSpec{Offline: &yes}})
			require.NoError(t, err)
		}
		_, err := s.Register(t.Context(), &api.RegisterRequest{Times: api.Times{Forever: true}, Instances: []api.Registration{{Service: "web", InstanceSpec: api.InstanceSpec{ID: "here"}}}})
		require.NoError(t, err)

		for _, age := range []time.Duration{2 * time.Minute, 8 * 24 * time.Hour} { // noted, then dropped
			runFor(t, sw, clk, age)
			for range 3 { // the sweeper may have started its ticker only now
				clk.Advance(time.Minute)
				synctest.Wait()
			}
		}
		_, err = s.DeleteEdit(t.Context(), &api.UneditRequest{Service: "web", ID: "gone"})
		require.Equal(t, errs.NotFound, errs.CodeOf(err))
		_, err = s.DeleteEdit(t.Context(), &api.UneditRequest{Service: "web", ID: "here"})
		require.NoError(t, err)
	})
}

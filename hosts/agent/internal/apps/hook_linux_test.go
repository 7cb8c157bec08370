package apps

import (
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/testkit/wait"
)

// migrate stages release 2 and assigns its before_release command, a script in its package.
func (r *rig) migrate(script string) {
	release := r.script(2, script)
	release.Spec.BeforeRelease, release.Spec.Uses = &api.HookSpec{Command: []string{"run", "up"}}, []string{"orders"}
	release.Env = map[string]string{"DB": "new"}

	r.apply(api.AppTask{Stage: release})
	r.await(func(s api.InstanceReport) bool { return s.Staged == 2 })
	r.apply(api.AppTask{Stage: release, Hook: true})
}

func (r *rig) awaitHook() (last api.HookReport) {
	r.Helper()
	wait.For(r, "the outcome of before_release", func() bool {
		r.with(func() {
			for _, last = range r.hookReports {
				require.Equal(r, r.hookReports[0].Claim, last.Claim)
			}
		})
		return last.Outcome != ""
	})
	return last
}

func TestHookOutlivesItsAgent(t *testing.T) {
	r := newRig(t)
	r.migrate(`echo $1 $NEKOQ_RELEASE $DB $ORDERS_URL; until [ -e $NEKOQ_DATA_DIR/go ]; do sleep 0.02; done; echo oops >&2; exit 4`)
	require.Equal(t, []string{"up 2 new http://orders"}, r.awaitLog(1))

	r.restartAgent()
	r.touch(dataDir, "go")
	report := r.awaitHook()
	require.Equal(t, api.Failed, report.Outcome)
	require.Contains(t, report.Error, "exit status 4")
	require.Equal(t, "up 2 new http://orders\noops\n", string(report.Output))
	require.Equal(t, []string{"up 2 new http://orders", "oops"}, r.awaitLog(2))
}

func TestHookThatEndsWithoutItsAgentIsLost(t *testing.T) {
	r := newRig(t)
	r.migrate("echo $$; " + idle)
	pid, err := strconv.Atoi(r.awaitLog(1)[0])
	require.NoError(t, err)

	r.m.Close()
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	_, _ = syscall.Wait4(pid, nil, 0, nil) // as init would
	r.open()
	require.Equal(t, api.Lost, r.awaitHook().Outcome)
}

func TestHookTimesOut(t *testing.T) {
	r := newRig(t)
	r.with(func() { r.hookTimeout = 50 * time.Millisecond })
	r.migrate(idle)
	require.Equal(t, api.TimedOut, r.awaitHook().Outcome)
}

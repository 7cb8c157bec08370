package apps

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/operation"
)

// checkedBy returns a release whose check is a shell script.
func (r *rig) checkedBy(script string) *api.HostRelease {
	release := r.server(1)
	check := &release.Spec.Service.Check
	check.HTTP, check.Command = "", &[]string{"/bin/sh", "-c", script}
	return release
}

func TestCheckCommand(t *testing.T) {
	r := newRig(t)
	release := r.checkedBy(`sleep 600 & echo $! $(id -un) $(ls) $ORDERS_URL $PASSWORD >/dev/stderr
		head -c 200000 /dev/zero && test ! -e "$NEKOQ_DATA_DIR/sick"`)
	release.Package, release.Spec.Uses, release.Env = r.script(1, idle).Package, []string{"orders"}, map[string]string{"PASSWORD": "hunter2"}
	if os.Geteuid() == 0 {
		release.Spec.User = "nobody"
	}
	r.deploy(1, release)
	r.restartAgent()
	r.await(healthy)

	r.touch(dataDir, "sick")
	s := r.await(func(s api.InstanceReport) bool { return s.State == api.InstanceUnhealthy })
	require.Equal(t, "the health check failed: the command ended: exit status 1", s.Message)
	require.NoError(t, os.Remove(r.path(dataDir, "sick")))
	r.await(healthy)

	log := r.awaitLog(3)
	require.Contains(t, log[1], release.Spec.User+" run http://orders hunter2")
	require.Len(t, strings.Join(log[1:], "\n"), maxCheckOutputBytes)
	require.False(t, alive(strings.Fields(log[1])[0]), "a check leaves no process behind")
}

func TestCheckCommandTimesOut(t *testing.T) {
	r := newRig(t)
	release := r.checkedBy("trap '' TERM; echo $$; " + idle)
	release.Spec.Service.Check.Timeout = operation.Duration(100 * time.Millisecond)
	r.apply(api.AppTask{Step: 1, Run: release})

	log := r.awaitLog(2)
	require.Contains(t, log[0], "service.check.timeout of 100ms")
	require.False(t, alive(log[1]))
}

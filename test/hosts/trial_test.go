package hosts_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/testkit/slow"
)

func TestMigrationAndAHostThatMissedIt(t *testing.T) {
	slow.Test(t, "takes real agents through several rollouts")
	t.Parallel()
	r := startRollouts(startLocalSwitch(t), 2)
	r.awaitServing(r.apply(r.spec("one")))

	broken, migrations := filepath.Join(r.gates, "web1"), filepath.Join(r.gates, "migrations")
	require.NoError(t, os.WriteFile(broken, nil, 0o600))
	spec := r.spec("two")
	spec.Command = append([]string{"/bin/sh", "-c", `[ ! -e "$0/$NEKOQ_HOST" ] && exec "$@"`, r.gates}, spec.Command...)
	spec.BeforeRelease = &api.HookSpec{Command: []string{"/bin/sh", "-c", `echo migrated to $VERSION | tee -a "$0"`, migrations}}

	r.MustNekoq("host", "maintenance", "on", "web1")
	r.apply(spec)
	r.await("the release completes", func(app *api.App) bool { return app.Current == 2 })
	require.Contains(t, r.MustNekoq("app", "status", "shop"), "before_release: ok on web2\n  | migrated to two")

	r.MustNekoq("host", "maintenance", "off", "web1")
	r.await("web1 keeps release 1", func(app *api.App) bool {
		return app.Healthy == 2 && app.Instances[0].Release == 1 && strings.Contains(app.Instances[0].Message, "keeps release 1")
	})

	require.NoError(t, os.Remove(broken))
	r.MustNekoq("app", "restart", "shop")
	r.awaitServing(2)
	ran, err := os.ReadFile(migrations)
	require.NoError(t, err)
	require.Equal(t, "migrated to two\n", string(ran))
}

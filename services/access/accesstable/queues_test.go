package accesstable

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/replay"
)

func TestQueueActionsWaitForTheirClusterVersion(t *testing.T) {
	for _, rule := range []string{"allow write,publish queue", "deny consume vhost/s/queue/a"} {
		role := command.Command{Kind: KindRoleSet, Payload: record.Encode(&RoleRules{Name: "r", Rules: []string{rule}})}
		results := replay.Check(t, Register, []command.Command{
			state.SetClusterVersion(clusterversion.QueueActions - 1), role, state.SetClusterVersion(clusterversion.QueueActions), role,
		}).Results
		require.True(t, errs.Has(results[1].Err, errs.VersionTooOld), results[1].Err)
		require.Nil(t, results[3].Err)
	}
}

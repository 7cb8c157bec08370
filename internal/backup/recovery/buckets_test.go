package recovery

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/backup/api"
	"nekoq/services/state"
)

func TestOnlyBucketsAskForARestartOfClients(t *testing.T) {
	var warnings []string
	r := &state.Restoration{Warnings: &warnings}
	warnOfBuckets(r, []api.Stream{{Name: "ORDERS"}, {Name: "KV"}, {Name: "OLD_KV_flags"}})
	require.Empty(t, warnings)

	warnOfBuckets(r, []api.Stream{{Name: "KV_feature_flags"}, {Name: "ORDERS"}, {Name: "OBJ_pictures"}})
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], "undone: feature_flags, pictures")
}

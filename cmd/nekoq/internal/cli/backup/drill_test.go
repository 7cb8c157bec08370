package backup

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/internal/backup/recovery"
	"nekoq/services/backup/api"
)

func TestOptionsDoNotChangeTheLocationOfAURL(t *testing.T) {
	require.True(t, sameLocation("s3://bucket/shop/?region=eu", "s3://bucket/shop"))
	require.False(t, sameLocation("s3://bucket/shop-drill", "s3://bucket/shop"))
}

func TestASummaryDoesNotRepeatTheLosses(t *testing.T) {
	s := &recovery.Standby{Promoted: &api.Restored{Held: true, StreamAges: &api.StreamAges{AsOf: time.Now()}}}
	for _, stated := range []bool{false, true} {
		p := &promotion{statedLosses: stated}
		for _, printSummary := range []func(*output.Table, *recovery.Standby){p.printDrilled, p.printPromoted} {
			var out strings.Builder
			table := output.NewTable(&out)
			printSummary(table, s)
			require.NoError(t, table.Flush())

			require.Equal(t, !stated, strings.Contains(out.String(), "JetStream streams return"))
			require.NotContains(t, out.String(), "\n-\n")
		}
	}
}

package peer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/api"
	"nekoq/services/replica"
)

func TestReportedLag(t *testing.T) {
	measured := replica.Lag{Known: true, Age: time.Minute, Behind: true}
	for name, c := range map[string]struct {
		report api.Report
		want   replica.Lag
	}{
		"older leader":   {api.Report{ID: "n1", LeaderID: "n1"}, replica.Lag{Known: true}},
		"older follower": {api.Report{ID: "n2", LeaderID: "n1"}, replica.Lag{}},
		"deposed leader": {api.Report{ID: "n1", LeaderID: "n1", Lag: lagForReport(measured)}, measured},
	} {
		require.Equal(t, c.want, reportedLag(&c.report), name)
	}
}

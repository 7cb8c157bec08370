package backup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/backup/api"
	"nekoq/services/console"
)

func TestEachFailedStepHasItsOwnNoticeAndRemedy(t *testing.T) {
	status := &api.Status{Failures: []api.Failure{{Step: api.StepLog}, {Step: api.StepFull}, {Step: api.StepPruning}}}
	notices := uploadNotices(status, true /* isLeader */, time.Now())

	require.Len(t, notices, 2, "the log's failure shows as its lag")
	require.NotEqual(t, notices[0].Subject, notices[1].Subject, "or they would be merged")
	require.Contains(t, notices[0].Remedy, "lower backup.keep_for")
	require.Contains(t, notices[1].Remedy, "delete objects")
}

func TestALossIsAWarningOnceTheNewestMomentCanBeRestored(t *testing.T) {
	status := &api.Status{Lost: "a segment", Periods: []api.Period{{}}, Gap: true}
	require.EqualValues(t, console.Bad, lossNotice(status).Severity)
	status.Gap = false
	require.EqualValues(t, console.Warn, lossNotice(status).Severity)
}

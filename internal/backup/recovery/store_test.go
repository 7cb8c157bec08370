package recovery

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

func TestRetriesAreReportedWithoutAFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var formats []string
		tool := &Tool{Warnf: func(format string, _ ...any) { formats = append(formats, format) }}
		notify := tool.retryWarner()
		failure := errs.New(errs.Unavailable, "slow down")

		for second := range 15 {
			notify(failure, time.Duration(second)*time.Second)
			time.Sleep(time.Second)
		}
		notify(nil, 0)
		notify(failure, 0)
		notify(nil, 0)
		require.Equal(t, []string{"retrying: %s", "still retrying after %s: %s", "the store works again"}, formats)
	})
}

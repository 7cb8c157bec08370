package backup

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/invocation"
)

func TestProgressInALogIsNeitherSilentNorAFlood(t *testing.T) {
	for took, wantLines := range map[time.Duration]int{time.Second: 0, 20 * time.Second: 4, time.Hour: 120} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			a := &app{State: &invocation.State{Env: invocation.Env{Stderr: &log}}}
			report := a.progressPrinter("read")

			const steps = 1200
			for done := range int64(steps) {
				time.Sleep((took + time.Millisecond) / steps)
				report(done+1, steps)
			}
			require.Equal(t, wantLines, strings.Count(log.String(), "\n"), took)
		})
	}
}

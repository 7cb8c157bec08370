package bridge

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestClientsAreDisconnectedJustAfterTheyHaveSent(t *testing.T) {
	for name, test := range map[string]struct {
		lastInput func(elapsed time.Duration) time.Duration // both count from the start
		want      time.Duration                             // or -1 for never
	}{
		"idle": {func(time.Duration) time.Duration { return -time.Minute }, 0},
		"about to send": {func(elapsed time.Duration) time.Duration {
			if elapsed < 10*time.Millisecond {
				return -490 * time.Millisecond
			}
			return 10 * time.Millisecond
		}, 40 * time.Millisecond},
		"without a pause": {func(elapsed time.Duration) time.Duration { return elapsed }, -1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &Bridge{intake: &intake{}}
				start, disconnectedAfter := time.Now(), time.Duration(-1)
				b.disconnectInPauses(t.Context(), func(isDue func(time.Time) bool) {
					if elapsed := time.Since(start); isDue(start.Add(test.lastInput(elapsed))) {
						disconnectedAfter = elapsed
					}
				})

				require.Equal(t, test.want, disconnectedAfter)
				require.LessOrEqual(t, time.Since(start), idleAfter)
			})
		})
	}
}

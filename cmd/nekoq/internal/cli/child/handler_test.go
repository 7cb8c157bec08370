package child

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
)

func TestCommandMayGetTheSignalFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, test := range []struct {
			status exit.Status
			lead   time.Duration
			want   bool
		}{
			{143, 500 * time.Millisecond, true},
			{130, 0, true},
			{143, time.Minute, false},
			{1, 0, false},
		} {
			shutdown, stop := context.WithTimeout(t.Context(), test.lead)
			require.Equal(t, test.want, WasStoppedWithParent(shutdown, test.status), "exit code %d, %v before the shutdown", test.status, test.lead)
			stop()
		}
	})
}

package cluster

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHowLongAPodWaitsBeforeItStops(t *testing.T) {
	broken := errors.New("503 Service Unavailable")
	for name, c := range map[string]struct {
		copying time.Duration
		then    error
		waits   time.Duration
		fails   bool
	}{
		"nothing is copied":    {},
		"the copy ends":        {copying: 2 * time.Minute, waits: 2 * time.Minute},
		"the copy is stuck":    {copying: time.Hour, waits: maxCopyWait, fails: true},
		"the server has ended": {then: fmt.Errorf("dial: %w", syscall.ECONNREFUSED)},
		"the server fails":     {copying: time.Minute, then: broken, waits: time.Minute + maxDoubtWait, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				err := awaitCopies(t.Context(), func(context.Context) error {
					if time.Since(start) < c.copying {
						return errStillCopying
					}
					return c.then
				})
				require.Equal(t, c.fails, err != nil, err)
				require.InDelta(t, c.waits.Seconds(), time.Since(start).Seconds(), 1)
			})
		})
	}
}

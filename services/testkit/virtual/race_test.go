//go:build race

package virtual

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestRaceDetectorSurvivesConcurrentTimers(t *testing.T) {
	Test(t, func(t *testing.T) {
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				for range 20_000 {
					assert.True(t, Start.Equal(<-time.After(0)))
				}
			})
		}
		wg.Wait()
	})
}

package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestGracePeriodFitsIntoTheLease(t *testing.T) {
	const ms = time.Millisecond
	for _, test := range []struct{ ttl, grace, terminate, kill time.Duration }{
		{time.Second, 5 * time.Second, 250 * ms, 50 * ms},
		{10 * time.Second, 5 * time.Second, 2500 * ms, 500 * ms},
		{time.Minute, 5 * time.Second, 6 * time.Second, time.Second},
	} {
		terminate, kill := stopLeads(test.ttl, test.grace)
		require.Equal(t, test.terminate, terminate, test.ttl)
		require.Equal(t, test.kill, kill, test.ttl)
	}
}

package access

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
)

func TestStoreIsUnavailableBeforeAttach(t *testing.T) {
	var st store
	require.Nil(t, st.directory())
	require.False(t, st.hasLeader())
	_, err := st.directoryForLogin(t.Context())
	require.Equal(t, errs.Unavailable, errs.CodeOf(err))
}

// stalledReplica answers no read.
type stalledReplica struct {
	replica.Replica
	leader string
}

func (r stalledReplica) Leader() (string, uint64) { return r.leader, 1 }

func (stalledReplica) View(ctx context.Context, _ replica.Consistency) (*state.View, replica.Lag, error) {
	<-ctx.Done()
	return nil, replica.Lag{}, ctx.Err()
}

func TestLoginGivesUpEarlyOnlyWithoutALeader(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		for leader, want := range map[string]time.Duration{"": electionWait, "n1": time.Minute} {
			var st store
			st.attach(stalledReplica{leader: leader})

			start := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			_, err := st.directoryForLogin(ctx)
			cancel()
			require.Error(t, err)
			require.Equal(t, want, time.Since(start))
		}
	})
}

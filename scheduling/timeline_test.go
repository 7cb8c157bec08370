package scheduling

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/api"
)

func TestTheTimelineSaysWhenARunIsLate(t *testing.T) {
	b := newDeadlineBench(t)
	b.setMinutely(api.JobSpec{LateAfter: seconds(600)})
	b.pass(61)

	timeline, err := b.s.Timeline(t.Context(), &api.TimelineRequest{Since: time.UnixMilli(int64(b.began))})
	require.NoError(t, err)
	require.Len(t, timeline.Jobs, 1)
	require.Equal(t, seconds(600), timeline.Jobs[0].LateAfter)
}

package warehouse

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
	"nekoq/services/errs"
)

// Concurrent large responses share one budget, and small responses are exempt.
func TestResponsesShareMemoryBudget(t *testing.T) {
	s := &Service{}
	s.shares.cfg = &s.cfg
	s.cfg.Store(&Config{MaxAnswerBytes: 8 << 20})
	var large [3]responseBudget
	for i := range large {
		large[i] = s.newResponseBudget(t.Context())
		require.NoError(t, large[i].reserve(budgetStep))
	}
	require.NoError(t, large[0].reserve(7<<20))
	require.NoError(t, large[1].reserve(7<<20))
	require.Equal(t, errs.TooLarge, errs.CodeOf(large[0].reserve(1)))
	require.Equal(t, errs.TooManyRequests, errs.CodeOf(large[2].reserve(7<<20)))
	small := responseBudget{s: s}
	require.NoError(t, small.reserve(budgetStep))

	// Another user is served beyond the limit, and the error names the one who fills it.
	require.ErrorContains(t, large[2].reserve(7<<20), "user anonymous has")
	other := s.newResponseBudget(auth.NewContext(t.Context(), auth.Principal{Name: "pay"}))
	require.NoError(t, other.reserve(2<<20))
	other.release()

	large[0].release()
	require.NoError(t, large[2].reserve(7<<20))
	large[1].release()
	large[2].release()
	small.release()
	require.Zero(t, s.shares.responseBytes.Used())
}

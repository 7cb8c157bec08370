package peer

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/api"
	"nekoq/services/testkit/virtual"
)

func TestLeaderWinsATieOfHashesButNotAgainstAMajority(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		checker := &hashChecker{env: f.env, attached: f.attached, roster: f.roster, cluster: f.cluster}
		verdicts := func() (out []string) {
			report, err := checker.compareAsLeader(t.Context(), nil)
			require.NoError(t, err)
			for _, n := range report.Nodes {
				out = append(out, n.Verdict)
			}
			return out
		}
		f.hashes = map[string]string{"n2": hexHash(0), "n3": hexHash(0)}

		f.hear("n2", api.Report{})
		require.Equal(t, []string{api.HashEqual, api.HashDiverged, api.HashUnknown}, verdicts())

		f.hear("n3", api.Report{})
		require.Equal(t, []string{api.HashDiverged, api.HashEqual, api.HashEqual}, verdicts())
		require.Contains(t, checker.reports.divergenceReason("n1"), "nekoq cluster remove n1")
	})
}

package cluster

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

func TestWaitingPodsPointToSectionsOfTheManual(t *testing.T) {
	for _, steps := range []string{credentialSteps, quorumSteps, restoreSteps, standbySteps} {
		page, anchor, _ := strings.Cut(steps, "#")
		text, err := os.ReadFile("../../../../../" + page)
		require.NoError(t, err)
		require.Contains(t, strings.ToLower(string(text)), "# "+strings.ReplaceAll(anchor, "-", " ")+"\n")
	}
}

func TestAWaitingPodTellsARejectedTokenFromASilentCluster(t *testing.T) {
	p := &pod{secret: "shop-cluster"}

	silent := p.explainNoStatus(errs.New(errs.Unavailable, "connection refused"))
	require.ErrorContains(t, silent, "`kubectl delete secret shop-cluster`")
	require.ErrorContains(t, silent, quorumSteps)

	// A cluster that rejects the token exists, so its Secret must stay.
	for _, code := range []errs.Code{errs.Unauthenticated, errs.Forbidden} {
		rejected := p.explainNoStatus(errs.New(code, "rejected"))
		require.ErrorContains(t, rejected, "root-token of the Secret shop-cluster")
		require.NotContains(t, rejected.Error(), "delete")
	}
}

package config_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
	"nekoq/warehouse/config/api"
)

func TestOnlyAReaderLearnsThatTwoSecretsAreEqual(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		for _, content := range []string{"first", "second", "first"} {
			require.NoError(t, c.trySecret(password, content))
		}
		isEqual := func(c *centre, from string) bool {
			diff, err := c.Diff(c.ctx, api.DiffRequest{Address: password, From: from, To: "release"})
			require.NoError(t, err)
			return diff.Equal
		}
		require.True(t, isEqual(c, "1"))
		require.False(t, isEqual(c, "2"))

		operator := c.as("operator")
		require.NoError(t, operator.tryDraft(password, "first"))
		require.False(t, isEqual(operator, "draft"), "a guess should not be confirmed")
		require.True(t, isEqual(c, "draft"))

		text := func(c *centre) string {
			diff, err := c.Diff(c.ctx, api.DiffRequest{Address: password, From: "2", To: "draft"})
			require.NoError(t, err)
			return diff.Unified
		}
		require.Contains(t, text(c), "The contents differ and are secret.")
		require.Contains(t, text(operator), "The contents are secret and were not compared.")

		drafts, err := c.Drafts(c.ctx, api.DraftsRequest{})
		require.NoError(t, err)
		require.Empty(t, drafts.Drafts[0].Diff)
	})
}

func TestAnInheritedSecretIsTheSameForEveryCaller(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		operator := c.as("operator")
		isSame := func() bool {
			req := api.CompareRequest{LeftArea: "default", RightArea: "asia", LeftGroup: password.Group, Effective: true}
			comparison, err := operator.Compare(operator.ctx, req)
			require.NoError(t, err)
			return comparison.Same
		}

		require.NoError(t, c.trySecret(password, "first"))
		require.True(t, isSame())

		require.NoError(t, operator.trySecret(asiaPassword, "first"))
		require.False(t, isSame(), "a guess should not be confirmed")
	})
}

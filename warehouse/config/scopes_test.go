package config_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/warehouse/config/api"
)

func TestAScopeIsUpdatedOnlyAtItsRevision(t *testing.T) {
	versions := map[string]uint32{"during an upgrade": clusterversion.ScopeRevisions - 1, "after it": clusterversion.Latest}
	for name, version := range versions {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				c := startCentreAt(t, version)
				put := func(percent float64, revision uint64) (*api.Scope, error) {
					return c.ScopePut(c.ctx, api.Scope{Name: "office", Area: "asia", Rule: api.Rule{Percent: percent}, IfRevision: &revision})
				}

				created, err := put(5, 0)
				require.NoError(t, err)
				require.NoError(t, errorOf(put(6, created.Stamp.Revision)))
				requireCode(t, errs.RevisionMismatch, errorOf(put(7, created.Stamp.Revision)), "has changed since it was read")
			})
		})
	}
}

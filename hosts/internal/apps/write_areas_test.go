package apps

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/auth"
)

// movedAreas is the tree of a manifest that has moved dev below prod.
type movedAreas struct{ auth.AreaTree }

func (movedAreas) Levels(area string) []string {
	if area == "dev" {
		return []string{"dev", "prod", "default"}
	}
	return areaTree{}.Levels(area)
}

func TestHostsAreSelectedInTheAreasOfTheSameManifest(t *testing.T) {
	f := newFixture(t, "a")
	f.enrol("b", "dev", "db")
	f.apply(version("1"))
	moved := version("2", func(s *api.AppSpec) { s.Hosts = map[string]string{"role": "db"} })
	_, err := f.try(moved)
	require.ErrorContains(t, err, "off all of its hosts")

	ctx := auth.NewContext(t.Context(), auth.Principal{Areas: movedAreas{}})
	_, err = f.Apply(ctx, &api.ApplyAppRequest{AppRef: shop, AppSpec: moved})
	require.NoError(t, err)
}

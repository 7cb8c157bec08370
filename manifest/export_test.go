package manifest

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/manifest/api"
)

func TestAnExportNotesWhatItLeavesOut(t *testing.T) {
	x := newExporter()
	err := x.addList(t.Context(), "roles", listing{
		incomplete: hiddenByPermissions,
		objects: map[string]*object{
			"writer": {item: &api.RoleItem{Name: "writer"}, lacks: "a permission"},
			"reader": {item: &api.RoleItem{Name: "reader"}},
			"root":   {item: &api.RoleItem{Name: "root"}, implicit: true},
			"grant":  {item: &api.RoleItem{Name: "grant"}, foreign: ofAMQP},
		},
	})
	require.NoError(t, err)

	require.Equal(t, []api.RoleItem{{Name: "reader"}, {Name: "writer"}}, x.out.Manifest.Roles)
	for _, reason := range []string{hiddenByPermissions, "roles/writer: left out a permission", ofAMQP} {
		require.Contains(t, strings.Join(x.out.Notes, "\n"), reason)
	}
}

package hosts

import (
	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
	"nekoq/services/state"
)

// CountReleases returns how many releases an app has in a view.
//
// Deprecated: manifests no longer count them. List them with [api.ListReleases].
func CountReleases(v *state.View, app api.AppRef) (int, error) {
	releases, err := table.Releases(v, app.String())
	return len(releases), err
}

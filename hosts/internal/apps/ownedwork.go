package apps

import (
	"nekoq/hosts/internal/table"
	"nekoq/services/owner"
	"nekoq/services/state"
)

// OwnedWork returns the apps of a state with their owners.
func OwnedWork(view *state.View) (all []owner.Work, err error) {
	err = table.ScanApps(view, "", "", func(app *table.App) (bool, error) {
		a := new(Service).viewOf(view, app) // reading releases needs no running service
		release, err := a.defining()
		if release != nil {
			all = append(all, owner.Work{Subject: "app " + app.Key, Owner: a.ownerOf(release)})
		}
		return true, err
	})
	return all, err
}

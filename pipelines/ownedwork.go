package pipelines

import (
	"nekoq/pipelines/internal/table"
	"nekoq/services/owner"
	"nekoq/services/state"
)

// OwnedWork returns the pipelines of a state with their owners.
func OwnedWork(view *state.View) (all []owner.Work, err error) {
	err = table.Scan(view, "", func(e *table.Entry) bool {
		all = append(all, owner.Work{Subject: "pipeline " + e.Name, Owner: e.Approval.Owner})
		return true
	})
	return all, err
}

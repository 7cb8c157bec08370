package alerts

import (
	"nekoq/services/alerts/internal/table"
	"nekoq/services/owner"
	"nekoq/services/state"
)

// OwnedWork returns the alert rules of a state with their owners.
func OwnedWork(view *state.View) (all []owner.Work, err error) {
	receivers, err := table.ListReceivers(view)
	for _, r := range receivers {
		if !isRetired(view, &r) {
			all = append(all, owner.Work{Subject: "alert " + r.Rule, Owner: r.Owner})
		}
	}
	return all, err
}

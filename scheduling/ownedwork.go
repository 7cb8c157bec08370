package scheduling

import (
	"errors"

	"nekoq/scheduling/internal/table"
	"nekoq/services/owner"
	"nekoq/services/state"
)

// OwnedWork returns the jobs and job alerts of a state with their owners.
func OwnedWork(view *state.View) (all []owner.Work, err error) {
	table.EachJob(view, "", "", nil, func(_ []byte, job uint32) bool {
		var head *table.Head
		if head, _, err = table.ReadHead(view, job); err != nil {
			return false
		}
		var version table.Version
		if version, _, err = table.ReadVersion(view, job, head.Version); err != nil {
			return false
		}
		all = append(all, owner.Work{Subject: "job " + head.Area + "/" + head.Name, Owner: version.EffectiveOwner()})
		return true
	})

	alarmsErr := table.EachNamed(view, table.Alarms, func(a *table.Alarm) {
		all = append(all, owner.Work{Subject: "job alert " + a.Name, Owner: a.EffectiveOwner()})
	})
	return all, errors.Join(err, alarmsErr)
}

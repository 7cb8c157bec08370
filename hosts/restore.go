package hosts

import (
	"nekoq/hosts/internal/apps"
	"nekoq/hosts/internal/table"
	"nekoq/services/owner"
	"nekoq/services/state"
)

// OwnedWork returns the apps of a state with their owners.
func OwnedWork(view *state.View) ([]owner.Work, error) { return apps.OwnedWork(view) }

// KeepKeysWithdrawn is the restore hook that keeps the keys of removed hosts, and enrolment tokens, from working again.
func KeepKeysWithdrawn(tx *state.Tx, r *state.Restoration) error {
	return table.KeepKeysWithdrawn(tx, r)
}

package warehouse

import (
	"nekoq/services/state"
	"nekoq/warehouse/internal/table"
)

// HasOwnSpaceLimit reports whether the size limit of the store was set in a view.
func HasOwnSpaceLimit(v *state.View) (bool, error) {
	meta, err := table.ReadMeta(v)
	return meta.Limit != 0, err
}

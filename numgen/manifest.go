package numgen

import (
	"nekoq/numgen/internal/table"
	"nekoq/services/state"
)

// NextNumber returns the first number that a generator has neither issued nor leased in a view. It is 0 if the
// generator has no counter.
func NextNumber(v *state.View, name string) (uint64, error) {
	g, exists, err := table.Get(v, name)
	if err != nil || !exists {
		return 0, err
	}
	return table.NextNumber(v, g.Element), nil
}

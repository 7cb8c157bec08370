package sqlsink

import (
	"fmt"

	"nekoq/pipelines/connector"
)

// Bisect finds the bad rows among those that a statement writes together. It halves the rows until try succeeds,
// or fails for a single row, and keeps their order. If isBad accepts the error of try, that call must have had no
// effect that matters to the next.
func Bisect[Row any](
	rows []Row, try func([]Row) error, isBad func(error) bool, reject func(Row, error) connector.Rejection,
) (connector.Rejected, error) {
	if len(rows) == 0 {
		return nil, nil
	}
	switch err := try(rows); {
	case !isBad(err):
		return nil, err
	case len(rows) == 1:
		return connector.Rejected{reject(rows[0], err)}, nil
	}

	first, err := Bisect(rows[:len(rows)/2], try, isBad, reject)
	if err != nil {
		return nil, err
	}
	second, err := Bisect(rows[len(rows)/2:], try, isBad, reject)
	return append(first, second...), err
}

// WarnSkipped reports an Update whose row the target does not have.
func WarnSkipped(env *connector.Env, table fmt.Stringer) {
	env.Warn(fmt.Errorf("skipped an update of a row that %s does not have, because the change lacks the row's large values. "+
		"This is normal during and just after a copy of the table; otherwise run nekoq pipeline verify %s", table, env.Task.Pipeline))
}

// CascadeError is the error of a batch that would have to delete a row which the source still has. Rejecting only
// the delete would leave the row under two keys.
func CascadeError(table fmt.Stringer, foreignKey, fix string) error {
	return fmt.Errorf("a changed key of the table %s must be applied as a delete and an insert, so the foreign key %s "+
		"would delete or change rows that the source still has. Fix: %s", table, foreignKey, fix)
}

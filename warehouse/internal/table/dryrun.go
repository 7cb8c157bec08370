package table

import (
	"math"

	"nekoq/internal/clusterversion"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/state"
)

// newDryRunWriter returns a writer that checks limits and quotas against a view. Its time is far in the
// future, so write rates never reject a dry run: they only require waiting.
func newDryRunWriter(v *state.View) (*writer, error) {
	if err := migrationtable.CheckKeysWritable(v); err != nil {
		return nil, err
	}
	m, err := ReadMeta(v)
	m.Revision++
	return &writer{view: v, meta: m, time: math.MaxInt64}, err
}

func (w *writer) reader() state.Reader {
	if w.view != nil {
		return w.view
	}
	return w.tx
}

func (w *writer) atLeastVersion(version uint32) bool {
	if w.view != nil {
		return w.view.ClusterVersion() >= version
	}
	return w.tx.AtLeastVersion(version)
}

// budgeted reports whether the cluster version enforces the limits of one revision.
func (w *writer) budgeted() bool { return w.atLeastVersion(clusterversion.Budgets) }

// DryRun rejects a copy of the planned keys that exceeds a limit or a quota, as the applier would.
func (c *CopyCommand) DryRun(v *state.View, keys [][]byte) error {
	w, err := newDryRunWriter(v)
	if err != nil {
		return err
	}
	return c.checkGrowth(w, keys)
}

// DryRun returns what the applier would change, or its error.
func (c *RevertCommand) DryRun(v *state.View) ([]Difference, error) {
	w, err := newDryRunWriter(v)
	if err != nil {
		return nil, err
	}
	return c.differences(w)
}

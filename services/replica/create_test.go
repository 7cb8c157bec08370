package replica_test

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	tableRoles state.TableID = 0x200
	kindSet    command.Kind  = 0x1000
)

// direct applies each command at once, after calling beforeApply.
type direct struct {
	replica.Replica
	machine     *state.Machine
	index       uint64
	beforeApply func()
}

func newDirect(t *testing.T) *direct {
	reg := state.NewRegistry()
	reg.Table(tableRoles, "roles")
	reg.Versioned(tableRoles, func(row []byte) (any, error) { return string(row), nil })
	reg.Handle(kindSet, "set", 1, func(tx *state.Tx, cmd *command.Command) ([]byte, error) {
		tx.Put(tableRoles, []byte("payroll"), cmd.Payload)
		return cmd.Payload, nil
	})
	m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, m.Close()) })

	d := &direct{machine: m}
	_, err = d.Propose(t.Context(), state.SetClusterVersion(state.MaxClusterVersion))
	require.NoError(t, err)
	return d
}

func (d *direct) Propose(_ context.Context, c command.Command) (replica.Result, error) {
	if before := d.beforeApply; before != nil {
		d.beforeApply = nil
		before()
	}
	if err := d.machine.CheckVersion(&c); err != nil {
		return replica.Result{}, err
	}

	d.index++
	results, err := d.machine.ApplyEntry(d.index, 1, command.AppendBatch(nil, []command.Command{c}))
	if err != nil {
		return replica.Result{}, err
	}
	return replica.Result{Revision: results[0].Revision, Changed: results[0].Changed, Data: results[0].Data}, results[0].Err
}

func (d *direct) View(context.Context, replica.Consistency) (*state.View, replica.Lag, error) {
	return d.machine.View(), replica.Lag{}, nil
}

func (d *direct) set(ctx context.Context, isNew bool, obsolete, value string) (string, error) {
	row := state.RowByName(tableRoles, "role", "payroll")
	row.Obsolete = []byte(obsolete)
	res, err := replica.Submit(ctx, replica.CreateOnly(d, isNew, row), kindSet, []byte(value))
	return string(res.Data), err
}

func (d *direct) stored() string {
	view := d.machine.View()
	defer view.Release()
	value, _ := view.Get(tableRoles, []byte("payroll"))
	return string(value)
}

func TestCreateOnlyReplacesNothing(t *testing.T) {
	d := newDirect(t)
	result, err := d.set(t.Context(), true, "", "first")
	require.NoError(t, err)
	require.Equal(t, "first", result)

	_, err = d.set(t.Context(), true, "other", "second")
	require.Equal(t, errs.AlreadyExists, errs.CodeOf(err))
	require.Regexp(t, `^role "payroll" already exists`, errs.From(err).Message)
	require.Equal(t, "first", d.stored())

	_, err = d.set(t.Context(), true, "first", "third")
	require.NoError(t, err, "an obsolete row counts as absent")
	_, err = d.set(t.Context(), false, "", "fourth")
	require.NoError(t, err)
	require.Equal(t, "fourth", d.stored())
}

func TestCreateOnlySeesAConcurrentCreation(t *testing.T) {
	d := newDirect(t)
	d.beforeApply = func() {
		_, err := d.set(t.Context(), true, "", "winner")
		require.NoError(t, err)
	}

	_, err := d.set(t.Context(), true, "", "loser")
	require.Equal(t, errs.AlreadyExists, errs.CodeOf(err))
	require.Equal(t, "winner", d.stored())
}

func TestConditionalComparesTheVersionOfARow(t *testing.T) {
	d := newDirect(t)
	replace := func(old, value string) error {
		to := replica.Conditional(d, false, &old, state.RowByName(tableRoles, "role", "payroll"))
		_, err := replica.Submit(t.Context(), to, kindSet, []byte(value))
		return err
	}

	require.Equal(t, errs.RevisionMismatch, errs.CodeOf(replace("1", "2")))
	require.NoError(t, replace("0", "1"), "a missing row has the version 0")
	require.Equal(t, errs.RevisionMismatch, errs.CodeOf(replace("0", "2")))
	require.NoError(t, replace("1", "2"))

	d.beforeApply = func() { require.NoError(t, replace("2", "winner")) }
	require.Equal(t, errs.RevisionMismatch, errs.CodeOf(replace("2", "loser")))
	require.Equal(t, "winner", d.stored())
}

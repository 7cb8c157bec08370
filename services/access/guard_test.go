package access

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

func (f *ownerFixture) Propose(_ context.Context, cmd command.Command) (replica.Result, error) {
	defer f.onPropose()
	if f.leaderless {
		return replica.Result{}, errs.New(errs.NoLeader, "no leader")
	}
	if err := f.machine.CheckVersion(&cmd); err != nil {
		return replica.Result{}, err
	}

	cmd.Time = f.now.UnixNano()
	index, _ := f.machine.Applied()
	results, err := f.machine.ApplyEntry(index+1, 1, command.AppendBatch(nil, []command.Command{cmd}))
	require.NoError(f.t, err)
	return replica.Result{Data: results[0].Data}, results[0].Err
}

func TestRevocationStopsAChangeInFlight(t *testing.T) {
	f := newOwnerFixture(t, 2)
	s := f.service
	f.addUser("bob")
	for _, change := range []func(context.Context) (any, error){
		func(ctx context.Context) (any, error) { return s.deleteUser(ctx, &api.UserRequest{User: "bob"}) },
		func(ctx context.Context) (any, error) { return s.deleteRole(ctx, &api.RoleRequest{Role: "team"}) },
		func(ctx context.Context) (any, error) { return s.disable(ctx, nil) },
	} {
		f.setRules("allow * *")
		ann := auth.NewContext(t.Context(), auth.Principal{Name: "ann", Guard: s.Guard()})
		f.setRules("allow read *")
		_, err := change(ann)
		require.True(t, accesstable.Changed(err), "got %v", err)

		_, err = change(auth.NewContext(t.Context(), auth.Principal{Name: "root", Guard: s.Guard()}))
		require.NoError(t, err)
	}
}

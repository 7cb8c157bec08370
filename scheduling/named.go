package scheduling

import (
	"context"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// listNamed calls add for each calendar, limit or alarm in table t, with a linearizable read.
func listNamed[T any, P record.Pointer[T]](ctx context.Context, s *Service, t state.TableID, add func(row *T)) error {
	return replica.WithView(ctx, s.replica, replica.Linearizable, func(v *state.View) error { return table.EachNamed[T, P](v, t, add) })
}

// deleteNamed submits the command that deletes a calendar, limit or alarm.
func (s *Service) deleteNamed(ctx context.Context, kind command.Kind, name string) (*api.Deleted, error) {
	res, err := replica.Submit(ctx, s.replica, kind, record.Encode(&table.Named{Name: name}))
	return &api.Deleted{Revision: res.Revision}, s.hideJobs(ctx, err)
}

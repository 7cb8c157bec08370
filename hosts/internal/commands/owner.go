package commands

import (
	"context"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/internal/leader"
	"nekoq/services/auth"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// ownerMay reports whether the user who dispatched a command may still run it on a host.
func (s *Service) ownerMay(spec *table.Spec, host table.HostRef) bool {
	return s.Owners.Check(spec.Owner,
		auth.Demand{Action: auth.Write, Resource: api.CommandResource(spec.Message.Name())},
		auth.Demand{Action: auth.Write, Resource: api.HostResource(host.Area, host.Name)},
	) == nil
}

// enforceOwners runs on the leader. It cancels the commands that wait for a host on which their owner
// may no longer run them. Until it has, the task feed holds them back.
func (s *Service) enforceOwners(ctx context.Context, _ uint64) {
	ctx = platform.AsNode(ctx)
	loop := leader.Loop{Clock: s.Clock, Changed: s.Owners.Changed}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		if err := s.cancelForbidden(ctx); err != nil {
			return leader.Sleep(retryPause)
		}
		return leader.Wait()
	})
}

func (s *Service) cancelForbidden(ctx context.Context) error {
	forbidden, err := platform.Fetch(ctx, &s.Deps, replica.Stale, s.findForbidden)
	if err != nil {
		return err
	}

	for _, cancel := range forbidden {
		if err := s.Submit(ctx, table.KindCancel, cancel); err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) findForbidden(view *state.View) (forbidden []*table.Cancel, err error) {
	unfinished := map[uint64]bool{}
	err = table.ScanOpen(view, "", func(d *table.Deadline) {
		unfinished[d.Command] = true
	})
	if err != nil {
		return nil, err
	}

	for id := range unfinished {
		spec, err := table.GetSpec(view, id)
		if err != nil {
			return nil, err
		}
		err = table.ScanResults(view, id, "", func(res *table.Result) bool {
			if (res.State != api.Queued && res.State != api.Waiting) || s.ownerMay(spec, res.Host) {
				return true
			}
			reason := "the command was cancelled, because " + spec.Owner.User + " may no longer run it on all of its hosts"
			forbidden = append(forbidden, &table.Cancel{ID: id, Reason: reason})
			return false
		})
		if err != nil {
			return nil, err
		}
	}
	return forbidden, nil
}

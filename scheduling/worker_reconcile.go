package scheduling

import (
	"context"
	"maps"
	"slices"

	"nekoq/scheduling/internal/table"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// workerRuns is what a worker says that it is executing.
type workerRuns struct {
	id       uint64
	workerID string
	running  map[string]uint64 // the tokens, by run ID
	complete bool              // it executes no other runs
}

// compare returns the runs that the worker must start and cancel to agree with a view.
func (w workerRuns) compare(v *state.View) (start []table.OpenRun, cancel []string, _ error) {
	if h := table.GetHolder(v, w.id); h == nil || h.Gone {
		return nil, nil, errUnknownWorker(w.workerID)
	}

	unassigned := maps.Clone(w.running)
	err := table.EachHeld(v, w.id, func(k table.RunKey, run *table.Run) bool {
		name := formatRunID(k, run.Shards > 0)
		token, known := unassigned[name]
		delete(unassigned, name)
		switch {
		case run.Cancelled > 0:
			if known || !w.complete {
				cancel = append(cancel, name)
			}
		case known && token != run.Token:
			cancel = append(cancel, name)
		case !known:
			start = append(start, table.OpenRun{Key: k, Run: *run})
		}
		return true
	})
	return start, slices.AppendSeq(cancel, maps.Keys(unassigned)), err
}

// reconcileWorker adds to resp the runs that a worker must start or cancel. isCurrent means that this node has caught
// up since the worker's request arrived.
//
// The worker may have talked to a node that is ahead of this one. This node would then cancel a run whose assignment
// it has not applied yet, or deliver a run again whose result it has not applied yet. So it confirms any difference
// with a linearizable read.
func (s *Service) reconcileWorker(ctx context.Context, worker workerRuns, isCurrent bool, resp *workerResponse) error {
	view, err := s.view(ctx, true /* stale */)
	if err != nil {
		return err
	}
	start, cancel, err := worker.compare(view)

	if err == nil && !isCurrent && len(start)+len(cancel) > 0 {
		view.Release()
		if view, err = s.view(ctx, false /* stale */); err != nil {
			return err
		}
		start, cancel, err = worker.compare(view)
	}
	defer view.Release()
	if err != nil {
		return err
	}

	resp.Cancel = append(resp.Cancel, cancel...)
	for i := range start {
		if err := s.addAssignment(view, start[i].Key, &start[i].Run, resp); err != nil {
			return err
		}
	}
	return nil
}

// catchUp waits until a replica has applied everything that was committed before the call.
func catchUp(ctx context.Context, r replica.Viewer) error {
	return replica.WithView(ctx, r, replica.Linearizable, func(*state.View) error { return nil })
}

// liveToken returns the token of the attempt of a run that a holder should be executing, or 0 if there is none.
func liveToken(v *state.View, holder uint64, k table.RunKey) uint64 {
	run, ok, _ := table.ReadRun(v, k)
	if !ok || run.Holder != holder || run.Cancelled > 0 {
		return 0
	}
	return run.Token
}

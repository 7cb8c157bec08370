package scheduling

import (
	"context"
	"maps"
	"slices"

	"nekoq/internal/clusterversion"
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

// workerChanges is what it takes for a worker and the state to agree.
type workerChanges struct {
	start  []table.OpenRun
	cancel []string
	// unusedSlots count as busy, but the worker no longer executes the attempts that were ended by force in them.
	unusedSlots uint64
}

// compare returns the differences between the worker and a view.
func (w workerRuns) compare(v *state.View) (changes workerChanges, _ error) {
	h := table.GetHolder(v, w.id)
	if h == nil || h.Gone {
		return changes, errUnknownWorker(w.workerID)
	}

	unassigned := maps.Clone(w.running)
	usedSlots := uint64(0)
	err := table.EachHeld(v, w.id, func(k table.RunKey, run *table.Run) bool {
		name := formatRunID(k, run.Shards > 0)
		token, known := unassigned[name]
		delete(unassigned, name)
		usedSlots++

		switch {
		case known && token != run.Token:
			changes.cancel = append(changes.cancel, name)
			usedSlots++ // by the earlier attempt
		case run.Cancelled > 0:
			if known || !w.complete {
				changes.cancel = append(changes.cancel, name)
			}
		case !known:
			changes.start = append(changes.start, table.OpenRun{Key: k, Run: *run})
		}
		return true
	})
	changes.cancel = slices.AppendSeq(changes.cancel, maps.Keys(unassigned))

	usedSlots += uint64(len(unassigned))
	if w.complete && h.Busy > usedSlots && v.ClusterVersion() >= clusterversion.ReclaimedSlots {
		changes.unusedSlots = h.Busy - usedSlots
	}
	return changes, err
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
	changes, err := worker.compare(view)

	if err == nil && !isCurrent && len(changes.start)+len(changes.cancel) > 0 {
		view.Release()
		if view, err = s.view(ctx, false /* stale */); err != nil {
			return err
		}
		changes, err = worker.compare(view)
	}
	defer view.Release()
	if err != nil {
		return err
	}

	resp.Cancel = append(resp.Cancel, changes.cancel...)
	resp.unusedSlots = changes.unusedSlots
	for i := range changes.start {
		if err := s.addAssignment(view, changes.start[i].Key, &changes.start[i].Run, resp); err != nil {
			return err
		}
	}
	return nil
}

// reclaimSlots lets a worker have runs again in slots that it no longer uses. A worker that was too slow to confirm a
// cancellation would otherwise lack that slot for as long as it is registered.
func (s *Service) reclaimSlots(ctx context.Context, worker, slots uint64) error {
	if slots == 0 {
		return nil
	}
	return submit(ctx, s.replica, table.KindReclaim, &table.Reclaim{Holder: worker, Slots: slots})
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

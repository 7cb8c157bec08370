package scheduling

import (
	"context"
	"math"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/replica"
)

// workerAccess decides who may act as a worker or report on its attempts, and which workers may get runs.
type workerAccess struct {
	replica replica.Viewer
	auth    auth.Authorizer
	owners  owner.Checker

	isUnreachable func(node string) bool // may be nil
}

// laneDemands returns the permissions for an action on the queues of workers' lanes.
func laneDemands(a auth.Action, lanes ...string) (needs []auth.Demand) {
	for _, lane := range lanes {
		area, queue, _ := parseWorkerLane(lane)
		needs = append(needs, auth.Demand{Action: a, Resource: api.WorkerResource(area, queue)})
	}
	return needs
}

// requireOwner admits the user who registered a holder, and the administrators of its queues.
func (w *workerAccess) requireOwner(ctx context.Context, h *table.Holder) error {
	if h.Owner.IsZero() || h.Owner.User == auth.FromContext(ctx).Name || auth.May(ctx, w.auth, laneDemands(auth.Admin, h.Lanes...)) {
		return nil
	}
	return errs.New(errs.Forbidden, "worker: it belongs to another user; acting for it needs admin on worker/%s", h.Area)
}

// mayWork reports whether a holder may be given runs. One that has lost its access would never receive them.
// Nor would a node that has died, and they would be stuck until its lease expires.
func (w *workerAccess) mayWork(h *table.Holder) bool {
	if h.Node != "" {
		return w.isUnreachable == nil || !w.isUnreachable(h.Node)
	}
	return h.Owner.IsZero() || w.owners.Check(h.Owner, laneDemands(auth.Write, h.Lanes...)...) == nil
}

// authorizeWorker checks that the caller may act as a holder.
func (w *workerAccess) authorizeWorker(ctx context.Context, h *table.Holder) error {
	if auth.AllowsAll(w.auth) {
		return nil
	}
	if h.Node != "" {
		return errs.New(errs.Forbidden, "run: a node executes it, so no worker can report on it")
	}
	if err := w.requireOwner(ctx, h); err != nil {
		return err
	}
	return auth.Ask(ctx, w.auth, laneDemands(auth.Write, h.Lanes...))
}

// authorizeReport rejects a report on the attempt of another user. held is false if the attempt is not running.
func (w *workerAccess) authorizeReport(ctx context.Context, r *table.AttemptResult) (held bool, err error) {
	if auth.AllowsAll(w.auth) {
		return true, nil
	}
	h, err := w.findHolder(ctx, r)
	if h == nil {
		return false, err
	}
	return true, w.authorizeWorker(ctx, h)
}

// findHolder returns the holder of the attempt that r reports on, or nil if the attempt is not running.
//
// An attempt never changes its holder, and an old token never becomes valid again, so the result stays true
// until r is applied. A token that has yet to be issued could become valid, so findHolder voids it.
func (w *workerAccess) findHolder(ctx context.Context, r *table.AttemptResult) (*table.Holder, error) {
	for _, consistency := range []replica.Consistency{replica.Stale, replica.Linearizable} {
		view, _, err := w.replica.View(ctx, consistency)
		if err != nil {
			return nil, err
		}
		run, _, err := table.ReadRun(view, r.Key)
		holder := table.GetHolder(view, run.Holder)
		issued := r.Token <= view.Revision()
		view.Release()

		if run.State == table.Running && (run.Token == r.Token || r.Token == 0) { // log text needs no token
			return holder, err
		}
		if issued || err != nil {
			return nil, err
		}
	}
	r.Token = math.MaxUint64
	return nil, nil
}

package replica

import (
	"context"

	"nekoq/services/command"
	"nekoq/services/state"
)

// CreateOnly returns the Proposer to pass to Submit for a request with the parameter new. If isNew is true,
// Submit fails with already_exists and changes nothing if one of the rows exists. It cannot be a step of Together.
func CreateOnly(r Replica, isNew bool, rows ...state.NamedRow) Proposer {
	if !isNew {
		return r
	}
	return &createOnly{Replica: r, absent: rows}
}

type createOnly struct {
	Replica
	absent state.Absent
}

func (c *createOnly) submit(ctx context.Context, kind command.Kind, payload []byte) (res Result, err error) {
	atomic, err := c.checkUnlessAtomic(ctx)
	if err != nil {
		return Result{}, err
	}
	if !atomic {
		return Submit(ctx, c.Replica, kind, payload)
	}

	err = Atomically(ctx, c.Replica, Step(c.Replica, state.KindAbsent, &c.absent), func(ctx context.Context) (err error) {
		res, err = Submit(ctx, c.Replica, kind, payload)
		return err
	})
	return res, err
}

// checkUnlessAtomic reports whether all nodes can apply the condition with the command. During an upgrade they
// cannot, so it checks the condition itself, which misses only a concurrent creation.
func (c *createOnly) checkUnlessAtomic(ctx context.Context) (atomic bool, err error) {
	view, _, err := c.View(ctx, Linearizable)
	if err != nil {
		return false, err
	}
	defer view.Release()

	if view.ClusterVersion() >= state.AbsentSince {
		return true, nil
	}
	return false, c.absent.Check(view)
}

package mq

import (
	"context"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/errs"
)

func checkTakeID(req *api.TakeRequest) error {
	if req.TakeID != 0 && req.ConsumerID == "" {
		return errs.Invalid("take_id", req.TakeID, "no take_id, or a consumer_id with it")
	}
	if req.LostTakes != 0 && req.LostTakes >= req.TakeID {
		return errs.Invalid("lost_takes", req.LostTakes, "less than take_id")
	}
	return nil
}

// returnLostTakes requeues the messages of the takes whose responses the consumer has not received. A node that
// dies cannot do that itself, and the messages would block their ordering keys and max_unacked until they time out.
func (ps *poolSet) returnLostTakes(ctx context.Context, req *api.TakeRequest) error {
	if req.LostTakes == 0 {
		return nil
	}

	receipts, err := ps.findLostTakes(ctx, req)
	if err != nil {
		return err
	}
	ps.returnReceipts(req.Queue, receipts)
	return nil
}

// beginReturn runs returnLostTakes in the background. The channel gets its result.
func (ps *poolSet) beginReturn(ctx context.Context, req *api.TakeRequest) <-chan error {
	result := make(chan error, 1)
	request := *req // the caller may return first
	go func() { result <- ps.returnLostTakes(ctx, &request) }()
	return result
}

func (ps *poolSet) findLostTakes(ctx context.Context, req *api.TakeRequest) ([]queuetable.Receipt, error) {
	// A stale view may lack the take, which is among the last things that the other node did.
	view, err := ps.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	group, err := findGroup(view, req.Queue, req.Group)
	if err != nil {
		return nil, err
	}
	return queuetable.ReceiptsOfTakes(view, group.Number, queuetable.HolderOf(req.ConsumerID), req.TakeID-req.LostTakes, req.TakeID-1)
}

package mq

import (
	"context"
	"slices"
	"time"

	"nekoq/internal/sleep"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Redrive delivers dead letters again, each of them once.
func (s *Service) Redrive(ctx context.Context, req *api.RedriveRequest) (*api.Moved, error) {
	ids, err := parseSelection(req.IDs, req.All || req.IDs == nil /* a request without the field */)
	if err != nil {
		return nil, err
	}

	redrive := queuetable.Redrive{Queue: req.Queue, Group: req.Group, Limit: queuetable.MaxPublish}
	if req.Message != nil {
		if len(req.IDs) != 1 {
			return nil, errs.New(errs.InvalidArgument, "message: a replacement applies to a single dead letter; specify exactly one ID").
				With(errs.Detail{Field: "message"})
		}
		message, err := encodeReplacement(ctx, s, req)
		if err != nil {
			return nil, err
		}
		if maxBytes := s.cfg.Load().MaxMessageBytes; int64(len(message)) > maxBytes {
			return nil, errs.New(errs.TooLarge, "message: the replacement has %d bytes including its key and headers, but mq.max_message_bytes is %d", len(message), maxBytes).
				With(errs.Detail{Field: "message"})
		}
		redrive.Message = message
	}
	if req.Rate < 0 {
		return nil, errs.Invalid("rate", req.Rate, "0 or more messages per second")
	}

	if req.Rate > 0 { // ten batches per second, or single messages at lower rates
		redrive.Limit = uint64(min(max(req.Rate/10, 1), queuetable.MaxPublish))
	}
	return s.moveDead(ctx, &redrive, ids, req.Rate)
}

// DropDead deletes dead letters.
func (s *Service) DropDead(ctx context.Context, req *api.DropDeadRequest) (*api.Moved, error) {
	ids, err := parseSelection(req.IDs, req.All)
	if err != nil {
		return nil, err
	}
	return s.moveDead(ctx, &queuetable.Redrive{Queue: req.Queue, Group: req.Group, Limit: queuetable.MaxPublish, Drop: true}, ids, 0)
}

// parseSelection returns the IDs that a request names, or none if it selects all dead letters.
func parseSelection(rawIDs []string, all bool) ([]stored.ID, error) {
	if err := api.CheckSelection(rawIDs, all); err != nil {
		return nil, err
	}
	ids, err := parseIDs(rawIDs, queuetable.MaxPublish)
	return withoutRepeats(ids), err
}

// moveDead redrives or deletes the dead letters with the given IDs, or all without IDs, in batches of redrive.Limit.
// rate is in messages per second, and 0 for no limit.
func (s *Service) moveDead(ctx context.Context, redrive *queuetable.Redrive, ids []stored.ID, rate float64) (*api.Moved, error) {
	selection, err := s.selectDead(ctx, redrive.Queue, redrive.Group, ids)
	if err != nil {
		return nil, err
	}

	moved := &api.Moved{}
	for {
		count, more, err := s.moveDeadBatch(ctx, redrive, selection)
		moved.Messages += count
		if err == nil && !more {
			return moved, nil
		}

		if err == nil && rate > 0 && !sleep.For(ctx, time.Duration(float64(count)/rate*float64(time.Second))) {
			err = ctx.Err()
		}
		if err != nil {
			return nil, withProgress(err, moved.Messages, verbOf(redrive), "repeat the request for the rest")
		}
		ctx = replica.Continued(ctx)
	}
}

func verbOf(redrive *queuetable.Redrive) string {
	if redrive.Drop {
		return "deleted"
	}
	return "requeued"
}

// moveDeadBatch submits one command for the next dead letters of a selection, and reports whether more are left.
func (s *Service) moveDeadBatch(ctx context.Context, redrive *queuetable.Redrive, selection *deadSelection) (count uint64, more bool, _ error) {
	view, err := s.view(ctx, true /* stale */)
	if err != nil {
		return 0, false, err
	}
	ids, err := selection.next(view, int(redrive.Limit)+1)
	view.Release()
	if err != nil || len(ids) == 0 {
		return 0, false, err
	}

	redrive.IDs = ids[:min(len(ids), int(redrive.Limit))]
	part, _, err := replica.SubmitFor[queuetable.BatchResult](ctx, s.replica, queuetable.KindRedrive, redrive)
	if err != nil {
		return 0, false, err
	}

	handled := len(redrive.IDs)
	if part.More { // the command has stopped at its budget, or at a full queue
		handled = int(part.Count)
	}
	if handled == len(ids) {
		return part.Count, false, nil
	}
	selection.continueAt(ids[handled])
	return part.Count, true, nil
}

// deadSelection walks once through the dead letters that a group had when a request began. A redriven message that
// fails again is a dead letter with the same ID, so a loop over the first ones would pick it again and again.
// And a deletion must spare the dead letters that arrive while it runs, which nobody has seen.
type deadSelection struct {
	group    uint64
	revision uint64 // the store revision at the start

	ids  []stored.ID // the remaining ones of those that the request names; empty if it selects all
	from stored.ID   // where a selection of all continues
}

func (s *Service) selectDead(ctx context.Context, queue, group string, ids []stored.ID) (*deadSelection, error) {
	view, err := s.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	g, err := findGroup(view, queue, group)
	if err != nil {
		return nil, err
	}
	return &deadSelection{group: g.Number, revision: view.Revision(), ids: ids}, nil
}

// next returns up to limit IDs of selected dead letters that are still there. It does not advance.
func (d *deadSelection) next(view *state.View, limit int) (ids []stored.ID, _ error) {
	if len(d.ids) == 0 {
		err := queuetable.ScanDeadIDs(view, d.group, d.revision, d.from, func(id stored.ID) bool {
			ids = append(ids, id)
			return len(ids) < limit
		})
		return ids, err
	}

	for _, id := range d.ids {
		isDead, err := queuetable.IsDeadSince(view, d.group, d.revision, id)
		if err != nil {
			return nil, err
		}
		if isDead {
			ids = append(ids, id)
		}
		if len(ids) == limit {
			break
		}
	}
	return ids, nil
}

// continueAt advances to an ID that next has returned.
func (d *deadSelection) continueAt(id stored.ID) {
	if len(d.ids) == 0 {
		d.from = id
	} else {
		d.ids = d.ids[slices.Index(d.ids, id):]
	}
}

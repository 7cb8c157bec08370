package mq

import (
	"context"
	"slices"
	"time"

	"nekoq/internal/sleep"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// submitInBatches submits commands until one reports that no work remains, or payload returns nil.
// payload gets the number of messages handled so far. Each command handles one batch, so that other
// writes can run in between. verb describes the action in errors, and pause is the delay between batches.
func (s *Service) submitInBatches(
	ctx context.Context, kind command.Kind, verb string, payload func(done uint64) record.Fields, pause time.Duration,
) (*api.Moved, error) {
	moved := &api.Moved{}
	for {
		next := payload(moved.Messages)
		if next == nil {
			return moved, nil
		}

		part, _, err := replica.SubmitFor[queuetable.BatchResult](ctx, s.replica, kind, next)
		if err != nil {
			return nil, withProgress(err, moved.Messages, verb, "repeat the request for the rest")
		}
		moved.Messages += part.Count
		if !part.More {
			return moved, nil
		}
		ctx = replica.Continued(ctx)

		if pause > 0 && !sleep.For(ctx, pause) {
			return nil, withProgress(ctx.Err(), moved.Messages, verb, "repeat the request for the rest")
		}
	}
}

// withProgress adds to err how many messages the request has already handled, and how to continue.
func withProgress(err error, done uint64, verb, remedy string) error {
	if done == 0 {
		return err
	}
	return replica.Partial(err, "%d messages were %s (%s)", done, verb, remedy)
}

// Purge deletes the ready, retrying and blocked messages of a group.
func (s *Service) Purge(ctx context.Context, req *api.PurgeRequest) (*api.Moved, error) {
	return s.submitInBatches(ctx, queuetable.KindPurge, "deleted", func(uint64) record.Fields {
		return &queuetable.Purge{Queue: req.Queue, Group: req.Group}
	}, 0)
}

// Seek replays a topic's retained messages into a group, from an ID or a time. With req.Skip, it first deletes the
// group's earlier messages of that topic, except those queued behind a message of another topic.
func (s *Service) Seek(ctx context.Context, req *api.SeekRequest) (*api.Moved, error) {
	if req.ID != "" && !req.Time.IsZero() {
		return nil, errs.New(errs.InvalidArgument, "id, time: specify only one of them").With(errs.Detail{Field: "id"})
	}
	if req.Skip && req.ID == "" && req.Time.IsZero() {
		return nil, errs.New(errs.InvalidArgument, "skip: specify the id or the time before which messages are deleted").With(errs.Detail{Field: "skip"})
	}

	seek := queuetable.Seek{Queue: req.Queue, Group: req.Group, Topic: req.Topic}
	if req.ID != "" {
		ids, err := parseIDs([]string{req.ID}, 1)
		if err != nil {
			return nil, err
		}
		seek.From = ids[0]
	}
	if !req.Time.IsZero() {
		seek.Time = uint64(max(req.Time.UnixMilli(), 0))
	}

	var skipped uint64
	if req.Skip {
		var err error
		if skipped, err = s.skipTo(ctx, &seek); err != nil {
			return nil, err
		}
	}

	moved := &api.Moved{}
	for {
		part, _, err := replica.SubmitFor[queuetable.SeekResult](ctx, s.replica, queuetable.KindSeek, &seek)
		if err != nil && moved.Messages == 0 {
			return nil, withProgress(err, skipped, "skipped", "repeat the request for the replay")
		}
		if err != nil {
			return nil, withProgress(err, moved.Messages, "requeued", "for the rest, consume them and seek to ID "+formatID(seek.From))
		}
		moved.Messages += part.Count
		if !part.More {
			return &api.Moved{Messages: skipped + moved.Messages}, nil
		}
		ctx, seek.From, seek.Until = replica.Continued(ctx), part.From, part.Until
	}
}

// skipTo deletes the messages before the position of a seek, and returns their number. It first checks
// that the topic can be replayed, because they could not be restored otherwise.
func (s *Service) skipTo(ctx context.Context, seek *queuetable.Seek) (uint64, error) {
	if seek.From == (stored.ID{}) && seek.Time == 0 { // nothing is earlier, and a purge without a position would delete all
		return 0, nil
	}
	topology, err := s.linearizableTopology(ctx)
	if err != nil {
		return 0, err
	}
	if _, err := topology.Replayable(seek.Topic); err != nil {
		return 0, err
	}

	purge := &queuetable.Purge{Queue: seek.Queue, Group: seek.Group, Topic: seek.Topic, Before: seek.From, Time: seek.Time}
	purged, err := s.submitInBatches(replica.Continued(ctx), queuetable.KindPurge, "skipped", func(uint64) record.Fields { return purge }, 0)
	if err != nil {
		return 0, err
	}
	return purged.Messages, nil
}

// Redrive delivers dead letters again.
func (s *Service) Redrive(ctx context.Context, req *api.RedriveRequest) (*api.Moved, error) {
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

	var pause time.Duration
	if req.Rate > 0 { // ten batches per second, or single messages at lower rates
		redrive.Limit = uint64(max(req.Rate/10, 1))
		pause = time.Duration(float64(redrive.Limit) / req.Rate * float64(time.Second))
	}
	return s.moveDead(ctx, &redrive, req.IDs, pause)
}

// DropDead deletes dead letters.
func (s *Service) DropDead(ctx context.Context, req *api.DropDeadRequest) (*api.Moved, error) {
	return s.moveDead(ctx, &queuetable.Redrive{Queue: req.Queue, Group: req.Group, Limit: queuetable.MaxPublish, Drop: true}, req.IDs, 0)
}

// moveDead redrives or deletes the dead letters with the given IDs. Without IDs it handles all current
// dead letters.
func (s *Service) moveDead(ctx context.Context, redrive *queuetable.Redrive, rawIDs []string, pause time.Duration) (*api.Moved, error) {
	ids, err := parseIDs(rawIDs, queuetable.MaxPublish)
	if err != nil {
		return nil, err
	}
	verb := "requeued"
	if redrive.Drop {
		verb = "deleted"
	}

	if len(ids) > 0 {
		return s.moveDeadByID(ctx, redrive, ids, verb, pause)
	}

	queue, err := s.GetQueue(ctx, &api.GetQueueRequest{Queue: redrive.Queue})
	if err != nil {
		return nil, err
	}
	// The total is fixed now, so that new dead letters cannot prolong the loop. For a missing group, the first command fails.
	total := uint64(1)
	for _, g := range queue.Groups {
		if g.Name == redrive.Group {
			total = g.Dead
		}
	}
	batchSize := redrive.Limit
	return s.submitInBatches(ctx, queuetable.KindRedrive, verb, func(done uint64) record.Fields {
		if done >= total {
			return nil
		}
		redrive.Limit = min(batchSize, total-done)
		return redrive
	}, pause)
}

// moveDeadByID handles the given dead letters, redrive.Limit at a time.
func (s *Service) moveDeadByID(ctx context.Context, redrive *queuetable.Redrive, ids []stored.ID, verb string, pause time.Duration) (*api.Moved, error) {
	moved := &api.Moved{}
	for batch := range slices.Chunk(ids, int(min(redrive.Limit, queuetable.MaxPublish))) {
		if redrive.IDs != nil && !sleep.For(ctx, pause) {
			return nil, withProgress(ctx.Err(), moved.Messages, verb, "repeat the request for the rest")
		}

		// Each command skips the IDs that are no longer dead letters. The count ends the loop even if
		// redriven messages are dead-lettered again.
		redrive.IDs = batch
		part, err := s.submitInBatches(ctx, queuetable.KindRedrive, verb, func(done uint64) record.Fields {
			if done >= uint64(len(batch)) {
				return nil
			}
			return redrive
		}, 0)
		if err != nil {
			return nil, withProgress(err, moved.Messages, verb, "repeat the request for the rest")
		}
		moved.Messages += part.Messages
		ctx = replica.Continued(ctx)
	}
	return moved, nil
}

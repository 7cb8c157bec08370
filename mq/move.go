package mq

import (
	"context"
	"time"

	"nekoq/internal/sleep"
	"nekoq/mq/api"
	"nekoq/mq/internal/table"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// repeat proposes a command until it has done all, or payload gives none for what is done already. Each does a part, so that keys and other
// messages pass between them. verb says what happens to the messages.
func (s *Service) repeat(ctx context.Context, kind command.Kind, verb string, payload func(done uint64) record.Fields, pause time.Duration) (*api.Moved, error) {
	moved := &api.Moved{}
	for {
		next := payload(moved.Messages)
		if next == nil {
			return moved, nil
		}

		part, _, err := replica.SubmitFor[table.Moved](ctx, s.replica, kind, next)
		if err != nil {
			return nil, afterProgress(err, moved.Messages, verb, "repeat the request for the rest")
		}
		moved.Messages += part.Count
		if !part.More {
			return moved, nil
		}
		ctx = replica.Continued(ctx)

		if pause > 0 && !sleep.For(ctx, pause) {
			return nil, afterProgress(ctx.Err(), moved.Messages, verb, "repeat the request for the rest")
		}
	}
}

// afterProgress adds to an error what the request has done before, and how to go on.
func afterProgress(err error, done uint64, verb, remedy string) error {
	if done == 0 {
		return err
	}
	return replica.Partial(err, "%d messages were %s (%s)", done, verb, remedy)
}

// Purge deletes the messages of a group that nobody holds.
func (s *Service) Purge(ctx context.Context, r *api.PurgeRequest) (*api.Moved, error) {
	return s.repeat(ctx, table.KindPurge, "deleted", func(uint64) record.Fields { return &table.Purge{Queue: r.Queue, Group: r.Group} }, 0)
}

// Seek has a group read a topic from another place on.
func (s *Service) Seek(ctx context.Context, r *api.SeekRequest) (*api.Moved, error) {
	if r.ID != "" && !r.Time.IsZero() {
		return nil, errs.New(errs.InvalidArgument, "id, time: specify only one of them").With(errs.Detail{Field: "id"})
	}
	seek := table.Seek{Queue: r.Queue, Group: r.Group, Topic: r.Topic}
	if r.ID != "" {
		ids, err := parseIDs([]string{r.ID}, 1)
		if err != nil {
			return nil, err
		}
		seek.From = ids[0]
	}
	if !r.Time.IsZero() {
		seek.Time = uint64(max(r.Time.UnixMilli(), 0))
	}

	skipped, err := s.skipTo(ctx, &seek)
	if err != nil {
		return nil, err
	}
	moved := &api.Moved{}
	for {
		part, _, err := replica.SubmitFor[table.Sought](ctx, s.replica, table.KindSeek, &seek)
		if err != nil && moved.Messages == 0 {
			return nil, afterProgress(err, skipped, "skipped", "repeat the request for the replay")
		}
		if err != nil {
			return nil, afterProgress(err, moved.Messages, "requeued", "for the rest, consume them and seek to ID "+formatID(seek.From))
		}
		moved.Messages += part.Count
		if !part.More {
			return moved, nil
		}
		ctx, seek.From, seek.Until = replica.Continued(ctx), part.From, part.Until
	}
}

// skipTo deletes the messages before the position of a seek, and counts them. It first checks that
// the topic can be replayed, because nothing brings them back otherwise.
func (s *Service) skipTo(ctx context.Context, seek *table.Seek) (uint64, error) {
	if seek.From == (table.ID{}) && seek.Time == 0 {
		return 0, nil
	}
	topology, err := s.newestTopology(ctx)
	if err != nil {
		return 0, err
	}
	if _, err := topology.Replayable(seek.Topic); err != nil {
		return 0, err
	}

	purge := &table.Purge{Queue: seek.Queue, Group: seek.Group, Topic: seek.Topic, Before: seek.From, Time: seek.Time}
	purged, err := s.repeat(replica.Continued(ctx), table.KindPurge, "skipped", func(uint64) record.Fields { return purge }, 0)
	if err != nil {
		return 0, err
	}
	return purged.Messages, nil
}

// Redrive delivers dead letters again.
func (s *Service) Redrive(ctx context.Context, r *api.RedriveRequest) (*api.Moved, error) {
	redrive := table.Redrive{Queue: r.Queue, Group: r.Group, Most: table.MaxPublish}
	if r.Message != nil {
		if len(r.IDs) != 1 {
			return nil, errs.New(errs.InvalidArgument, "message: a replacement applies to a single dead letter; specify exactly one ID").With(errs.Detail{Field: "message"})
		}
		message, err := encodeMessage(r.Message)
		if err != nil {
			return nil, err
		}
		redrive.Message = message
	}
	if r.Rate < 0 {
		return nil, errs.Invalid("rate", r.Rate, "0 or more messages per second")
	}

	var pause time.Duration
	if r.Rate > 0 { // ten steps a second, or one message at a time
		redrive.Most = uint64(max(r.Rate/10, 1))
		pause = time.Duration(float64(redrive.Most) / r.Rate * float64(time.Second))
	}
	return s.moveDead(ctx, &redrive, r.IDs, pause)
}

// DropDead deletes dead letters.
func (s *Service) DropDead(ctx context.Context, r *api.DropDeadRequest) (*api.Moved, error) {
	return s.moveDead(ctx, &table.Redrive{Queue: r.Queue, Group: r.Group, Most: table.MaxPublish, Drop: true}, r.IDs, 0)
}

// moveDead moves those that are named, or all that there are now.
func (s *Service) moveDead(ctx context.Context, redrive *table.Redrive, names []string, pause time.Duration) (*api.Moved, error) {
	ids, err := parseIDs(names, table.MaxPublish)
	if err != nil {
		return nil, err
	}
	verb := "requeued"
	if redrive.Drop {
		verb = "deleted"
	}

	if redrive.IDs = ids; len(ids) > 0 {
		// Each command skips those that are gone. The count ends it if they become dead letters again.
		return s.repeat(ctx, table.KindRedrive, verb, func(done uint64) record.Fields {
			if done >= uint64(len(ids)) {
				return nil
			}
			return redrive
		}, 0)
	}

	queue, err := s.GetQueue(ctx, &api.GetQueueRequest{Queue: redrive.Queue})
	if err != nil {
		return nil, err
	}
	all := uint64(0) // those that die meanwhile stay
	for _, g := range queue.Groups {
		if g.Name == redrive.Group {
			all = g.Dead
		}
	}
	most := redrive.Most
	return s.repeat(ctx, table.KindRedrive, verb, func(done uint64) record.Fields {
		if done >= all {
			return nil
		}
		redrive.Most = min(most, all-done)
		return redrive
	}, pause)
}

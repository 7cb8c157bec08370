package mq

import (
	"context"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// submitInBatches repeats a command until it reports that no work remains. Each command handles one batch, so that
// other writes can run in between. verb describes the action in errors.
func (s *Service) submitInBatches(ctx context.Context, kind command.Kind, verb string, payload record.Fields) (*api.Moved, error) {
	moved := &api.Moved{}
	for {
		part, _, err := replica.SubmitFor[queuetable.BatchResult](ctx, s.replica, kind, payload)
		if err != nil {
			return nil, withProgress(err, moved.Messages, verb, "repeat the request for the rest")
		}
		moved.Messages += part.Count
		if !part.More {
			return moved, nil
		}
		ctx = replica.Continued(ctx)
	}
}

// withProgress adds to err how many messages the request has already handled, and how to continue.
func withProgress(err error, done uint64, verb, remedy string) error {
	if done == 0 {
		return err
	}
	return replica.Partial(err, "%d messages were %s (%s)", done, verb, remedy)
}

// Purge deletes the ready, retrying and blocked messages of a group. It spares those that are published meanwhile.
func (s *Service) Purge(ctx context.Context, req *api.PurgeRequest) (*api.Moved, error) {
	revision, err := replica.Read(ctx, s.replica, replica.Linearizable, (*state.View).Revision)
	if err != nil {
		return nil, err
	}

	purge := &queuetable.Purge{Queue: req.Queue, Group: req.Group, Before: stored.ID{Revision: revision + 1}}
	return s.submitInBatches(ctx, queuetable.KindPurge, "deleted", purge)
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
	purged, err := s.submitInBatches(replica.Continued(ctx), queuetable.KindPurge, "skipped", purge)
	if err != nil {
		return 0, err
	}
	return purged.Messages, nil
}

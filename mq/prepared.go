package mq

import (
	"cmp"
	"context"
	"slices"

	"nekoq/internal/longpoll"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// ListPrepared lists the prepared messages of a topic.
func (s *Service) ListPrepared(ctx context.Context, req *api.PreparedRequest) (*api.MessageList, error) {
	view, err := s.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	view.Until(ctx)
	return listPrepared(view, req)
}

func listPrepared(view *state.View, req *api.PreparedRequest) (list *api.MessageList, err error) {
	scope := operation.Scope("mq.prepared", req.Topic, req.Producer)
	var from stored.ID
	if req.PageToken != "" {
		cursor, err := operation.OpenToken(req.PageToken, scope)
		if err != nil {
			return nil, err
		}
		if from, err = cursorID(cursor); err != nil {
			return nil, err
		}
	}

	list = &api.MessageList{Messages: []api.Message{}}
	page := operation.Page{Limit: queuetable.MaxPublish}
	scanErr := queuetable.ScanPrepared(view, from, func(id stored.ID, p queuetable.PreparedMessage) bool {
		if !selectsPrepared(req, &p) {
			return true
		}
		if operation.IsPageFull(&page, list.Messages) {
			list.NextPageToken = operation.SealToken([]byte(formatID(id)), scope)
			return false
		}
		var message *api.Message
		if message, err = toAPIMessage(id, &queuetable.Entry{Topic: p.Topic, Time: p.Time}, p.Message); err != nil {
			return false
		}
		message.Asked = p.CheckBacks
		message.Producer = p.Producer
		list.Messages = append(list.Messages, *message)
		return true
	})
	if err := cmp.Or(scanErr, err); err != nil {
		return list, err
	}
	return list, view.Cut()
}

// selectsPrepared reports whether a message passes the filters of req.
func selectsPrepared(req *api.PreparedRequest, p *queuetable.PreparedMessage) bool {
	if p.Topic != req.Topic {
		return false
	}
	if req.Producer != "" && p.Producer != req.Producer {
		return false
	}
	return !req.Asked || p.CheckBacks > 0
}

// WatchPrepared streams check-backs to a producer: the prepared messages that it is asked to commit or roll back.
func (s *Service) WatchPrepared(_ context.Context, req *api.PreparedRequest) (operation.Source[api.MessageList], error) {
	filter := *req
	filter.Asked = true
	return &preparedWatch{s: s, req: filter, events: watch.Follow(s.events, watch.Filter{Topic: queuetable.TopicAsked}, 16)}, nil
}

type preparedWatch struct {
	s        *Service
	req      api.PreparedRequest
	events   *watch.Follower
	upToDate bool // no event has been received since the last read
}

// Next implements operation.Source. It returns the messages with an open check-back, at the start and
// again after each check-back event. It blocks while there are none.
func (w *preparedWatch) Next(ctx context.Context) (*api.MessageList, error) {
	return longpoll.Until(ctx, func(ctx context.Context) (*api.MessageList, longpoll.Wait, error) {
		if w.upToDate {
			return nil, w.awaitEvent, nil
		}
		view, err := w.s.view(ctx, true /* stale */)
		if err != nil {
			return nil, nil, err
		}
		defer view.Release()

		w.upToDate = true
		list, err := listPrepared(view, &w.req)
		if err == nil && len(list.Messages) == 0 {
			return nil, w.awaitEvent, nil
		}
		return list, nil, err
	})
}

func (w *preparedWatch) awaitEvent(ctx context.Context) error {
	_, _, err := w.events.Next(ctx)
	w.upToDate = err != nil
	return err
}

// Close implements operation.Source.
func (w *preparedWatch) Close() { w.events.Close() }

// Finish commits or rolls back prepared messages. A commit above queuetable.MaxCommitBytes is split into
// several commands, in the order of the request's IDs.
func (s *Service) Finish(ctx context.Context, req *api.FinishRequest) (*api.Published, error) {
	if req.Outcome != "commit" && req.Outcome != "rollback" {
		return nil, errs.Invalid("outcome", req.Outcome, "commit or rollback")
	}
	ids, err := parseIDs(req.IDs, queuetable.MaxPublish)
	if err != nil {
		return nil, err
	}
	if len(ids) == 0 {
		return nil, errs.Invalid("ids", 0, "1 to "+itoa(queuetable.MaxPublish)+" ids")
	}
	if err := expectIDs(ctx, len(ids)); err != nil {
		return nil, err
	}

	distinct, index := queuetable.Distinct(ids)
	finish := queuetable.Finish{Topic: req.Topic, Commit: req.Outcome == "commit", IDs: distinct}
	if !finish.Commit {
		return s.finish(ctx, &finish)
	}

	committed, err := s.commit(ctx, &finish)
	if err != nil || len(distinct) == len(ids) {
		return committed, err
	}
	return expandDuplicates(committed, index), nil
}

// expandDuplicates converts the result for the distinct IDs into the response for a request that repeats
// some IDs. Each repetition is reported as a duplicate. index is the mapping from queuetable.Distinct.
func expandDuplicates(distinct *api.Published, index []int) *api.Published {
	resp, next := &api.Published{Revision: distinct.Revision, Unrouted: distinct.Unrouted}, 0
	for i, at := range index {
		resp.IDs = append(resp.IDs, distinct.IDs[at])
		first := at == next
		if first {
			next++
		}

		if !first || slices.Contains(distinct.DuplicatesAt, at) {
			resp.DuplicatesAt = append(resp.DuplicatesAt, i)
		} else if slices.Contains(distinct.UnroutedAt, at) {
			resp.UnroutedAt = append(resp.UnroutedAt, i)
		}
	}
	resp.Duplicates = len(resp.DuplicatesAt)
	return resp
}

// commit submits a commit, in parts if it is too large. A step of a transaction is never split.
func (s *Service) commit(ctx context.Context, f *queuetable.Finish) (*api.Published, error) {
	if len(f.IDs) == 1 || replica.IsStep(ctx) {
		return s.finish(ctx, f)
	}

	parts, err := replica.Read(ctx, s.replica, replica.Linearizable, func(v *state.View) [][]stored.ID { return queuetable.SplitCommit(v, f) })
	if err != nil {
		return nil, err
	}
	if len(parts) == 1 {
		return s.finish(ctx, f)
	}
	return s.commitParts(ctx, f.Topic, parts)
}

func (s *Service) finish(ctx context.Context, f *queuetable.Finish) (*api.Published, error) {
	res, err := replica.Submit(ctx, s.replica, queuetable.KindFinish, record.Encode(f))
	if err != nil {
		return nil, err
	}

	messages := 0
	if f.Commit {
		messages = len(f.IDs)
	}
	return decodePublishResult(res.Data, messages)
}

// commitParts commits the parts in order. No command carries the request ID, because none has the
// complete result. A retry therefore gets an error that names a message that is no longer prepared.
func (s *Service) commitParts(ctx context.Context, topic string, parts [][]stored.ID) (*api.Published, error) {
	ctx = replica.Continued(ctx)
	resp := &api.Published{}
	for _, ids := range parts {
		done := len(resp.IDs)
		part, err := s.finish(ctx, &queuetable.Finish{Topic: topic, Commit: true, IDs: ids})
		if err != nil {
			return nil, withProgress(err, uint64(done), "committed", "the first ones of the request")
		}

		resp.IDs, resp.Revision = append(resp.IDs, part.IDs...), part.Revision
		resp.Unrouted += part.Unrouted
		resp.Duplicates += part.Duplicates
		for _, at := range part.UnroutedAt {
			resp.UnroutedAt = append(resp.UnroutedAt, done+at)
		}
		for _, at := range part.DuplicatesAt {
			resp.DuplicatesAt = append(resp.DuplicatesAt, done+at)
		}
	}
	return resp, nil
}

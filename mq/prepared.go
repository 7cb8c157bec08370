package mq

import (
	"cmp"
	"context"

	"nekoq/internal/longpoll"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/operation"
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
		if p.Topic != req.Topic || req.Producer != "" && p.Producer != req.Producer || req.Asked && p.CheckBacks == 0 {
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
		message.Asked, message.Producer = p.CheckBacks, p.Producer
		list.Messages = append(list.Messages, *message)
		return true
	})
	return list, cmp.Or(scanErr, err, view.Cut())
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

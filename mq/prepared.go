package mq

import (
	"cmp"
	"context"

	"nekoq/internal/longpoll"
	"nekoq/mq/api"
	"nekoq/mq/internal/table"
	"nekoq/services/operation"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// ListPrepared shows the prepared messages of a topic.
func (s *Service) ListPrepared(ctx context.Context, r *api.PreparedRequest) (*api.MessageList, error) {
	view, err := s.view(ctx, false)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	view.Until(ctx)
	return listPrepared(view, r)
}

func listPrepared(view *state.View, r *api.PreparedRequest) (list *api.MessageList, err error) {
	scope := operation.Scope("mq.prepared", r.Topic, r.Producer)
	var from table.ID
	if r.PageToken != "" {
		cursor, err := operation.OpenToken(r.PageToken, scope)
		if err != nil {
			return nil, err
		}
		if from, err = cursorID(cursor); err != nil {
			return nil, err
		}
	}

	list = &api.MessageList{Messages: []api.Message{}}
	page := operation.Page{Limit: table.MaxPublish}
	failure := table.ScanPrepared(view, from, func(id table.ID, p table.Preparation) bool {
		if p.Topic != r.Topic || r.Producer != "" && p.Producer != r.Producer || r.Asked && p.Asked == 0 {
			return true
		}
		if operation.IsPageFull(&page, list.Messages) {
			list.NextPageToken = operation.SealToken([]byte(formatID(id)), scope)
			return false
		}
		var message *api.Message
		if message, err = toAPIMessage(id, &table.Entry{Topic: p.Topic, Time: p.Time}, p.Message); err != nil {
			return false
		}
		message.Asked, message.Producer = p.Asked, p.Producer
		list.Messages = append(list.Messages, *message)
		return true
	})
	return list, cmp.Or(failure, err, view.Cut())
}

// WatchPrepared asks producers what became of their prepared messages.
func (s *Service) WatchPrepared(_ context.Context, r *api.PreparedRequest) (operation.Source[api.MessageList], error) {
	asked := *r
	asked.Asked = true
	return &preparedWatch{s: s, r: asked, events: watch.Follow(s.events, watch.Filter{Topic: table.TopicAsked}, 16)}, nil
}

type preparedWatch struct {
	s       *Service
	r       api.PreparedRequest
	events  *watch.Follower
	current bool // no event has been received since the last read
}

// Next implements operation.Source: those that wait to be asked about come first, then each
// time somebody is asked.
func (w *preparedWatch) Next(ctx context.Context) (*api.MessageList, error) {
	return longpoll.Until(ctx, func(ctx context.Context) (*api.MessageList, longpoll.Wait, error) {
		if w.current {
			return nil, w.awaitEvent, nil
		}
		view, err := w.s.view(ctx, true)
		if err != nil {
			return nil, nil, err
		}
		defer view.Release()

		w.current = true
		list, err := listPrepared(view, &w.r)
		if err == nil && len(list.Messages) == 0 {
			return nil, w.awaitEvent, nil
		}
		return list, nil, err
	})
}

func (w *preparedWatch) awaitEvent(ctx context.Context) error {
	_, _, err := w.events.Next(ctx)
	w.current = err != nil
	return err
}

// Close implements operation.Source.
func (w *preparedWatch) Close() { w.events.Close() }

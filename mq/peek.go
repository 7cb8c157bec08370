package mq

import (
	"bytes"
	"cmp"
	"context"
	"strings"

	"nekoq/mq/api"
	"nekoq/mq/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/state"
)

// shownMessage is how a caller sees a stored message.
func shownMessage(id table.ID, entry *table.Entry, stored []byte) (*api.Message, error) {
	m, err := table.DecodeMessage(stored)
	if err != nil {
		return nil, err
	}
	shown := &api.Message{
		ID: formatID(id), Topic: entry.Topic, Key: m.Key, UniqueID: m.UniqueID, Priority: int(m.Priority), ReplyTo: m.Reply,
		Published: moment(entry.Time), Content: api.ContentOf(m.Data), Headers: make(api.Headers, len(m.Headers)),
	}
	shown.Data = bytes.Clone(shown.Data) // text is a copy already
	for i, h := range m.Headers {
		shown.Headers[i] = api.Header(h)
	}
	if entry.Expires > 0 {
		expires := moment(entry.Expires)
		shown.Expires = &expires
	}
	return shown, nil
}

// groupIn finds a group in a view.
func groupIn(view *state.View, queue, group string) (table.Group, error) {
	topology := table.ReadTopology(view)
	if _, ok := topology.GetQueue(queue); !ok {
		return table.Group{}, notFound("queue", queue)
	}
	g, ok := topology.GetGroup(queue, group)
	if !ok && group == table.DefaultGroup {
		return g, errs.New(errs.InvalidArgument, "group: queue %q has named consumer groups; specify one of them", queue).With(errs.Detail{Field: "group"})
	}
	if !ok {
		return g, notFound("group", queue+"/"+group)
	}
	return g, nil
}

// CountWaiting gives how many messages of a group wait for a worker, as this node knows it; 0 for a
// group that is not there.
func (s *Service) CountWaiting(queue, group string) uint64 {
	view, err := s.view(s.ended, true)
	if err != nil {
		return 0
	}
	defer view.Release()
	g, err := groupIn(view, queue, group)
	if err != nil {
		return 0
	}
	count := table.ReadCount(view, g.Number)
	return count.Messages - min(count.Held, count.Messages)
}

// mostSearched bounds the messages that one page of a search looks at.
const mostSearched = 20_000

// Peek shows the messages of a group in their order and takes none.
func (s *Service) Peek(ctx context.Context, r *api.PeekRequest) (*api.MessageList, error) {
	view, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	view.Until(ctx)
	group, err := groupIn(view, r.Queue, r.Group)
	if err != nil {
		return nil, err
	}

	list, looked := &api.MessageList{Messages: []api.Message{}}, 0
	err = table.ScanMessages(view, group.Number, r.Cursor(), func(key []byte, w table.Waiter) bool {
		if operation.IsPageFull(&r.Page, list.Messages) || looked == mostSearched {
			list.GoOnAt(bytes.Clone(key))
			return false
		}
		looked++
		if r.Held != nil && *r.Held != w.Held {
			return true
		}
		var message *api.Message
		if message, err = shownWaiter(&w); err != nil {
			return false
		}
		if matchesQuery(r.Query, message) {
			list.Messages = append(list.Messages, *message)
		}
		return true
	})
	if err == nil {
		err = view.Cut()
	}
	return list, err
}

func shownWaiter(w *table.Waiter) (*api.Message, error) {
	message, err := shownMessage(w.ID, &w.Entry, w.Message)
	if err != nil || w.Hold == nil {
		return message, err
	}
	message.Attempt, message.Past = w.Hold.Attempts, shownPast(w.Hold.Past)
	if !w.Held {
		return message, nil
	}
	message.Holder = &api.Holder{Member: w.Hold.Member, Since: moment(w.Hold.Since), Left: operation.Duration(duration(w.Left)), Resting: w.Hold.Resting}
	return message, nil
}

func shownPast(past []table.Attempt) []api.Attempt {
	shown := make([]api.Attempt, len(past))
	for i, a := range past {
		shown[i] = api.Attempt{Time: moment(a.Time), Member: a.Member, Reason: displayReason(a.Reason)}
	}
	return shown
}

// matchesQuery tells whether all words of a query stand somewhere in a message.
func matchesQuery(query string, m *api.Message) bool {
	if query == "" {
		return true
	}

	var all strings.Builder
	all.WriteString(m.ID + "\n" + m.Key + "\n" + m.UniqueID + "\n")
	for _, h := range m.Headers {
		all.WriteString(h.Name + ": " + h.Value + "\n")
	}
	if m.Death != nil {
		all.WriteString(m.Death.Reason + "\n")
	}
	all.Write(m.Bytes())

	in := strings.ToLower(all.String())
	for word := range strings.FieldsSeq(strings.ToLower(query)) {
		if !strings.Contains(in, word) {
			return false
		}
	}
	return true
}

// ListDead shows dead letters, the oldest first.
func (s *Service) ListDead(ctx context.Context, r *api.DeadRequest) (*api.MessageList, error) {
	view, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	view.Until(ctx)
	group, err := groupIn(view, r.Queue, r.Group)
	if err != nil {
		return nil, err
	}
	from, err := cursorID(r.Cursor())
	if err != nil {
		return nil, err
	}

	list, looked := &api.MessageList{Messages: []api.Message{}}, 0
	failure := table.ScanDead(view, group.Number, from, func(id table.ID, d table.DeadLetter) bool {
		if operation.IsPageFull(&r.Page, list.Messages) || looked == mostSearched {
			list.GoOnAt([]byte(formatID(id)))
			return false
		}
		looked++
		var message *api.Message
		if message, err = shownMessage(id, &table.Entry{Topic: d.Topic, Time: d.Sent}, d.Message); err != nil {
			return false
		}
		message.Attempt, message.Past, message.Death = d.Attempts, shownPast(d.Past), &api.Death{Reason: displayReason(d.Reason), Time: moment(d.Time)}
		if matchesQuery(r.Query, message) {
			list.Messages = append(list.Messages, *message)
		}
		return true
	})
	return list, cmp.Or(failure, err, view.Cut())
}

func cursorID(cursor []byte) (table.ID, error) {
	if cursor == nil {
		return table.ID{}, nil
	}
	ids, err := parseIDs([]string{string(cursor)}, 1)
	if err != nil {
		return table.ID{}, err
	}
	return ids[0], nil
}

// ListDelayed shows the messages that are not due yet.
func (s *Service) ListDelayed(ctx context.Context, r *api.DelayedRequest) (*api.MessageList, error) {
	view, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	view.Until(ctx)
	from, err := cursorID(r.Cursor())
	if err != nil {
		return nil, err
	}

	list, sight := &api.MessageList{Messages: []api.Message{}}, auth.SightOf(ctx, "mq", "topic")
	failure := table.ScanDelayed(view, from, func(id table.ID, d table.Delay) bool {
		if operation.IsPageFull(&r.Page, list.Messages) {
			list.GoOnAt([]byte(formatID(id)))
			return false
		}
		if r.Topic != "" && d.Topic != r.Topic || !sight.Shows(d.Topic) {
			return true
		}
		var message *api.Message
		if message, err = shownMessage(id, &table.Entry{Topic: d.Topic, Time: d.Time}, d.Message); err != nil {
			return false
		}
		due := moment(d.At)
		message.Due = &due
		list.Messages = append(list.Messages, *message)
		return true
	})
	return list, cmp.Or(failure, err, view.Cut())
}

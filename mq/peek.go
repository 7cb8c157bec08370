package mq

import (
	"bytes"
	"cmp"
	"context"
	"strings"

	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/record"
	"nekoq/services/state"
)

// toAPIMessage decodes a stored message. The result does not alias encoded.
func toAPIMessage(id stored.ID, entry *queuetable.Entry, encoded []byte) (*api.Message, error) {
	m, err := stored.DecodeMessage(encoded)
	if err != nil {
		return nil, err
	}
	msg := &api.Message{
		ID: formatID(id), Topic: entry.Topic, Key: m.Key, UniqueID: m.UniqueID, Priority: int(m.Priority), ReplyTo: m.Reply,
		Published: fromUnixMillis(entry.Time), Content: api.ContentOf(m.Data), Headers: streams.Headers(m.TextHeaders()),
	}
	msg.Data = bytes.Clone(msg.Data) // Text is already a copy
	if m.AMQP != nil {
		msg.AMQPProperties = bytes.Clone(m.AMQP.Properties)
	}
	if entry.Expires > 0 {
		msg.Expires = new(fromUnixMillis(entry.Expires))
	}
	return msg, nil
}

// findGroup returns a consumer group, or the error to send to the client.
func findGroup(view *state.View, queue, group string) (topology.Group, error) {
	topo := topology.Read(view)
	if _, ok := topo.GetQueue(queue); !ok {
		return topology.Group{}, topology.NotFound("queue", queue)
	}
	g, ok := topo.GetGroup(queue, group)
	if !ok && group == topology.DefaultGroup {
		return g, errs.New(errs.InvalidArgument, "group: queue %q has named consumer groups; specify one of them", queue).
			With(errs.Detail{Field: "group"})
	}
	if !ok {
		return g, topology.NotFound("group", groupLabel(queue, group))
	}
	return g, nil
}

// Peek lists the messages of a group without receiving them: the queued ones in delivery order, and then the
// delayed ones and the dead letters in publish order.
func (s *Service) Peek(ctx context.Context, req *api.PeekRequest) (*api.MessageList, error) {
	view, err := s.view(ctx, req.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	view.Until(ctx)
	group, err := findGroup(view, req.Queue, req.Group)
	if err != nil {
		return nil, err
	}

	page := messagePage{req: req, view: view, group: group.Number, list: &api.MessageList{Messages: []api.Message{}}}
	if err := page.fill(); err != nil {
		return nil, err
	}
	return page.list, view.Cut()
}

var stateNames = []string{
	queuetable.Ready:    api.StateReady,
	queuetable.Running:  api.StateRunning,
	queuetable.Retrying: api.StateRetrying,
	queuetable.Blocked:  api.StateBlocked,
}

// toAPIQueuedMessage is toAPIMessage plus the status, the delivery history and the current hold.
func toAPIQueuedMessage(w *queuetable.QueuedMessage, status queuetable.MessageStatus) (*api.Message, error) {
	message, err := toAPIMessage(w.ID, &w.Entry, w.Message)
	if err != nil {
		return nil, err
	}

	message.State = stateNames[status.State]
	message.Since = fromUnixMillis(status.Since)
	message.LastError = displayReason(status.LastError)
	if status.State == queuetable.Blocked {
		message.BlockedBy = formatID(status.BlockedBy)
	}

	if w.Hold != nil {
		message.Attempt, message.Past = w.Hold.Attempts, toAPIAttempts(w.Hold.History)
		message.Stack = w.Hold.Stack
	}
	if w.Held {
		message.Holder = &api.Holder{
			Member:  w.Hold.Member,
			Since:   fromUnixMillis(w.Hold.Since),
			Left:    operation.Duration(record.Duration(w.Left)),
			Resting: w.Hold.Requeued,
		}
	}
	return message, nil
}

func toAPIDelayedMessage(view *state.View, id stored.ID, d *queuetable.DelayedMessage) (*api.Message, error) {
	message, err := toAPIMessage(id, &queuetable.Entry{Topic: d.Topic, Time: d.Time}, d.Message)
	if err != nil {
		return nil, err
	}

	message.State = api.StateDelayed
	message.Since = message.Published
	message.Due = new(fromUnixMillis(d.DueAt(view)))
	return message, nil
}

func toAPIDeadLetter(id stored.ID, d *queuetable.DeadLetter) (*api.Message, error) {
	message, err := toAPIMessage(id, &queuetable.Entry{Topic: d.Topic, Time: d.Sent}, d.Message)
	if err != nil {
		return nil, err
	}

	message.State = api.StateDead
	message.Since = fromUnixMillis(d.Time)
	message.Attempt = d.Attempts
	message.Past = toAPIAttempts(d.History)
	message.Stack = d.Stack
	message.Death = &api.Death{Reason: displayReason(d.Reason), Time: message.Since}

	message.LastError = message.Death.Reason
	if len(message.Past) > 0 {
		message.LastError = message.Past[len(message.Past)-1].Reason
	}
	return message, nil
}

func toAPIAttempts(past []queuetable.Attempt) []api.Attempt {
	attempts := make([]api.Attempt, len(past))
	for i, a := range past {
		attempts[i] = api.Attempt{Time: fromUnixMillis(a.Time), Member: a.Member, Reason: displayReason(a.Reason)}
	}
	return attempts
}

// matchesQuery reports whether every word of query occurs in the message, ignoring case.
func matchesQuery(query string, m *api.Message) bool {
	if query == "" {
		return true
	}

	var buf strings.Builder
	buf.WriteString(m.ID + "\n" + m.Key + "\n" + m.UniqueID + "\n" + m.LastError + "\n")
	for _, h := range m.Headers {
		buf.WriteString(h.Name + ": " + h.Value + "\n") // as it is shown
		buf.WriteString(h.Name + "=" + h.Value + "\n")  // as the CLI publishes it
	}
	if m.Death != nil {
		buf.WriteString(m.Death.Reason + "\n")
	}
	buf.Write(m.Bytes())

	haystack := strings.ToLower(buf.String())
	for word := range strings.FieldsSeq(strings.ToLower(query)) {
		if !strings.Contains(haystack, word) {
			return false
		}
	}
	return true
}

// ListDead lists the dead letters of a group in publish order.
func (s *Service) ListDead(ctx context.Context, req *api.DeadRequest) (*api.MessageList, error) {
	return s.Peek(ctx, &api.PeekRequest{
		Page: req.Page, Queue: req.Queue, Group: req.Group, Query: req.Query, Stale: req.Stale, State: api.StateDead,
	})
}

func cursorID(cursor []byte) (stored.ID, error) {
	if cursor == nil {
		return stored.ID{}, nil
	}
	ids, err := parseIDs([]string{string(cursor)}, 1)
	if err != nil {
		return stored.ID{}, err
	}
	return ids[0], nil
}

// ListDelayed lists the messages that are not due yet.
func (s *Service) ListDelayed(ctx context.Context, req *api.DelayedRequest) (*api.MessageList, error) {
	view, err := s.viewOfHost(ctx, req.VirtualHost, req.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	view.Until(ctx)
	from, err := cursorID(req.Cursor())
	if err != nil {
		return nil, err
	}

	selected, err := s.delayedFilter(ctx, view, req)
	if err != nil {
		return nil, err
	}

	list := &api.MessageList{Messages: []api.Message{}}
	scanErr := queuetable.ScanDelayed(view, from, func(id stored.ID, d queuetable.DelayedMessage) bool {
		if operation.IsPageFull(&req.Page, list.Messages) {
			list.GoOnAt([]byte(formatID(id)))
			return false
		}
		if !selected(&d) {
			return true
		}
		var message *api.Message
		if message, err = toAPIDelayedMessage(view, id, &d); err != nil {
			return false
		}
		list.Messages = append(list.Messages, *message)
		return true
	})
	if err := cmp.Or(scanErr, err); err != nil {
		return list, err
	}
	return list, view.Cut()
}

// displayedReasons maps stored reasons to the text that users see. Appliers write the reasons into rows,
// so they cannot be reworded: all nodes must write the same bytes during a rolling upgrade.
var displayedReasons = map[string]string{
	"delivered too often": "maximum deliveries reached",
	"given back":          "retry requested",
}

// displayReason returns the text that users see for the stored reason of a failed delivery or a
// dead letter. It hides the secrets of a webhook's URL, which older releases stored in reasons.
func displayReason(stored string) string {
	if displayed, ok := displayedReasons[stored]; ok {
		return displayed
	}
	if strings.HasPrefix(stored, "webhook: ") {
		return outgoing.RedactText(stored)
	}
	return stored
}

package jsapi

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table"
	"nekoq/services/auth"
	"nekoq/services/replica"
)

// idOf returns the ID for a sequence in a request. Sequences have gaps, so a small number is not the
// message that a client has counted to. Only 1 keeps its meaning, the start.
func idOf(field string, sequence uint64) (table.ID, error) {
	id := streams.ID(sequence)
	if id.Revision == 0 && sequence > 1 {
		return id, unsupported(field, "sequences have gaps, so use one from a publish, a message or the stream's info")
	}
	return id, nil
}

// find returns the oldest or the newest kept message from an ID on for which match is true, or nil.
// Without match it is any message.
func (s *stream) find(from table.ID, newest bool, match func(*table.KeptMessage) bool) (found *table.KeptMessage, err error) {
	err = table.ScanKept(s.view, s.Number, from, newest, func(m *table.KeptMessage) bool {
		if match == nil || match(m) {
			found = m
		}
		return found == nil
	})
	return found, err
}

// matching selects the messages whose subject matches one of the filters.
func (s *stream) matching(filters ...string) func(*table.KeptMessage) bool {
	return func(m *table.KeptMessage) bool {
		subject := m.Subject(s.name)
		return slices.ContainsFunc(filters, func(filter string) bool { return table.Overlap(filter, subject) })
	}
}

// StoredMessage is a message that was read by its sequence or subject.
type StoredMessage struct {
	api.Message
	Sequence uint64
}

// GetMessage serves a request for one message of a stream.
func (a *API) GetMessage(ctx context.Context, name string, body []byte) (out *StoredMessage, err error) {
	var asked server.JSApiMsgGetRequest
	if err := decode(body, &asked, "seq", "last_by_subj", "next_by_subj"); err != nil {
		return nil, err
	}
	if (asked.LastFor != "") == (asked.Seq > 0 || asked.NextFor != "") {
		return nil, numbered(server.JSBadRequestErr, "seq, last_by_subj, next_by_subj: specify either last_by_subj, or one or both of the others")
	}
	from, err := idOf("seq", asked.Seq)
	if asked.Seq == 1 && asked.NextFor == "" {
		_, err = idOf("seq", 2)
	}
	if err != nil {
		return nil, err
	}

	err = a.read(ctx, name, on("topic", name, auth.Read), func(s *stream) error {
		if !s.Keeps() {
			return s.notAStream("STREAM.MSG.GET")
		}
		filter := cmp.Or(asked.LastFor, asked.NextFor)
		m, err := s.find(from, asked.LastFor != "", s.matching(cmp.Or(filter, ">")))
		if err != nil {
			return err
		}
		if m == nil || filter == "" && m.ID != from {
			return server.NewJSNoMessageFoundError()
		}

		out = &StoredMessage{Sequence: streams.Sequence(m.ID), Message: api.Message{
			Topic: name, Key: m.Key, UniqueID: m.UniqueID, Published: moment(m.Time), Content: api.Content{Data: slices.Clone(m.Data)},
		}}
		for _, h := range m.Headers {
			out.Headers = append(out.Headers, api.Header(h))
		}
		return nil
	})
	return out, err
}

func (a *API) getMessage(ctx context.Context, r *request) (any, error) {
	m, err := a.GetMessage(ctx, r.stream, r.body)
	if err != nil {
		return nil, err
	}
	return map[string]server.StoredMsg{"message": {
		Subject: streams.Subject(&m.Message), Sequence: m.Sequence, Header: a.EncodeHeaders(&m.Message), Data: m.Data, Time: m.Published,
	}}, nil
}

// DirectGet serves a direct get, whose response is the bare message with headers that describe it, or
// a status. call is the stream's name, and may go on with the subject whose last message is wanted.
func (a *API) DirectGet(ctx context.Context, call string, body []byte) (api.Headers, []byte) {
	name, subject, _ := strings.Cut(call, ".")
	if subject != "" {
		body = []byte(encode(server.JSApiMsgGetRequest{LastFor: subject}))
	}

	m, err := a.GetMessage(ctx, name, body)
	if err != nil {
		e := ErrorOf(err)
		return api.Headers{{Name: "Status", Value: strconv.Itoa(e.Code)}, {Name: "Description", Value: e.Description}}, nil
	}
	described := api.Headers{
		{Name: server.JSStream, Value: name},
		{Name: server.JSSubject, Value: streams.Subject(&m.Message)},
		{Name: server.JSSequence, Value: strconv.FormatUint(m.Sequence, 10)},
		{Name: server.JSTimeStamp, Value: m.Published.Format(time.RFC3339Nano)},
	}
	return append(described, slices.DeleteFunc(m.Headers, func(h api.Header) bool { return h.Name == table.SubjectHeader })...), m.Data
}

func (a *API) purgeStream(ctx context.Context, r *request) (any, error) {
	var asked server.JSApiStreamPurgeRequest
	if err := decode(r.body, &asked, "seq", "filter", "keep"); err != nil {
		return nil, err
	}
	if asked.Sequence > 0 && asked.Keep > 0 {
		return nil, numbered(server.JSBadRequestErr, "seq, keep: specify only one of them")
	}
	purge := table.PurgeStream{Name: r.stream, Filter: cmp.Or(asked.Subject, ">")}
	before, err := idOf("seq", asked.Sequence)
	if err := cmp.Or(err, checkSubjectList("filter", []string{purge.Filter})); err != nil {
		return nil, err
	}

	purged, err := a.remove(ctx, &purge, func(s *stream) error {
		if s.config().DenyPurge {
			return numbered(server.JSStreamPurgeFailedF, "deny_purge: stream purge not permitted")
		}
		if err := s.checkOlderMessages(); err != nil {
			return err
		}
		if purge.Before = before; asked.Sequence == 0 {
			purge.Before = table.ID{Revision: s.view.Revision() + 1}
		}
		if asked.Keep == 0 {
			return nil
		}

		left, matches := asked.Keep, s.matching(purge.Filter)
		return table.ScanKept(s.view, s.Number, table.ID{}, true, func(m *table.KeptMessage) bool {
			if matches(m) {
				purge.Before, left = m.ID, left-1
			}
			return left > 0
		})
	})
	return struct {
		success
		Purged uint64 `json:"purged"`
	}{success{true}, purged}, err
}

// checkOlderMessages rejects a purge that would leave messages with the consumers: those that their queues
// got before the topic became a stream, and that the topic did not keep.
func (s *stream) checkOlderMessages() error {
	queued, _, err := table.ReadQueued(s.view, s.name)
	if err != nil || queued.Messages == 0 || queued.First.Revision >= s.Stream.Since {
		return err
	}
	if kept, err := s.find(queued.First, false, nil); err != nil || kept != nil && kept.ID == queued.First {
		return err
	}
	return numbered(server.JSStreamPurgeFailedF, "STREAM.PURGE: consumers have messages from before the topic %s became a stream; consume them, or purge their queues over REST", s.name)
}

func (a *API) deleteMessage(ctx context.Context, r *request) (any, error) {
	var asked server.JSApiMsgDeleteRequest
	if err := decode(r.body, &asked, "seq", "no_erase"); err != nil {
		return nil, err
	}
	if !asked.NoErase {
		return nil, unsupported("no_erase", "a deleted message is not overwritten on disk, so set it to true")
	}

	id := streams.ID(asked.Seq)
	removed, err := a.remove(ctx, &table.PurgeStream{Name: r.stream, Filter: ">", From: id, Before: id.Next()}, func(s *stream) error {
		if s.config().DenyDelete {
			return numbered(server.JSStreamMsgDeleteFailedF, "deny_delete: message delete not permitted")
		}
		return nil
	})
	if err == nil && removed == 0 {
		err = numbered(server.JSStreamMsgDeleteFailedF, "no message found")
	}
	return success{true}, err
}

// remove takes messages out of a stream and its consumers, and counts them. prepare may reject the
// purge or complete it.
func (a *API) remove(ctx context.Context, purge *table.PurgeStream, prepare func(*stream) error) (removed uint64, err error) {
	needs := on("topic", purge.Name, auth.Admin, auth.Delete)
	err = a.read(ctx, purge.Name, needs, func(s *stream) error {
		if s.Stream == nil {
			return s.notAStream("STREAM.PURGE, STREAM.MSG.DELETE")
		}
		for _, g := range s.all.GroupsBoundTo(s.name) {
			needs = append(needs, on("queue", g.Queue, auth.Delete)...)
		}
		return prepare(s)
	})
	if err != nil {
		return 0, err
	}

	// A long purge outlasts the call, so that it does not stop halfway.
	err = a.write(context.WithoutCancel(ctx), &change{needs, func(ctx context.Context) error {
		for {
			part, _, err := replica.SubmitFor[table.Sought](ctx, a.store, table.KindPurgeStream, purge)
			if removed += part.Count; err != nil || !part.More {
				return err
			}
			ctx, purge.From = replica.Continued(ctx), part.From
		}
	}})
	if removed > 0 {
		err = replica.Partial(err, "%d messages were removed", removed)
	}
	return removed, err
}

package jsapi

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/streamtable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/replica"
)

// idOf converts a stream sequence in a request into a message ID. Sequences have gaps, so it rejects a
// small number, with which a client presumably means the nth message. Only 1 keeps its meaning, the start
// of the stream.
func idOf(field string, sequence uint64) (stored.ID, error) {
	id := streams.ID(sequence)
	if id.Revision == 0 && sequence > 1 {
		return id, unsupported(field, "sequences have gaps, so use one from a publish, a message or the stream's info")
	}
	return id, nil
}

// find returns the oldest or newest retained message at or after from for which match is true, or nil. A
// nil match accepts any message.
func (s *stream) find(from stored.ID, newest bool, match func(*streamtable.KeptMessage) bool) (found *streamtable.KeptMessage, err error) {
	err = streamtable.ScanKept(s.view, s.Number, from, newest, func(m *streamtable.KeptMessage) bool {
		if match == nil || match(m) {
			found = m
		}
		return found == nil
	})
	return found, err
}

// matching returns a predicate for the messages whose subject matches one of the filters.
func (s *stream) matching(filters ...string) func(*streamtable.KeptMessage) bool {
	return func(m *streamtable.KeptMessage) bool {
		subject := m.Subject(s.name)
		return slices.ContainsFunc(filters, func(filter string) bool { return topology.Overlap(filter, subject) })
	}
}

// readMessage serves a request for one message of a stream, and returns it with its sequence.
func (a *API) readMessage(ctx context.Context, name string, body []byte) (out *api.Message, sequence uint64, err error) {
	var params server.JSApiMsgGetRequest
	if err := decode(body, &params, "seq", "last_by_subj", "next_by_subj"); err != nil {
		return nil, 0, err
	}
	if (params.LastFor != "") == (params.Seq > 0 || params.NextFor != "") {
		return nil, 0, apiError(server.JSBadRequestErr, "seq, last_by_subj, next_by_subj: specify either last_by_subj, or one or both of the others")
	}
	from, err := idOf("seq", params.Seq)
	if params.Seq == 1 && params.NextFor == "" {
		_, err = idOf("seq", 2)
	}
	if err != nil {
		return nil, 0, err
	}

	err = a.readStream(ctx, name, demandsOn("topic", name, auth.Read), func(s *stream) error {
		if !s.Keeps() {
			return s.notAStream("STREAM.MSG.GET")
		}
		filter := cmp.Or(params.LastFor, params.NextFor)
		m, err := s.find(from, params.LastFor != "", s.matching(cmp.Or(filter, ">")))
		if err != nil {
			return err
		}
		if m == nil || (filter == "" && m.ID != from) {
			return server.NewJSNoMessageFoundError()
		}

		sequence = streams.Sequence(m.ID)
		out = &api.Message{Topic: name, Key: m.Key, UniqueID: m.UniqueID, Published: timeFromMillis(m.Time), Content: api.Content{Data: slices.Clone(m.Data)}}
		out.Headers = streams.Headers(m.TextHeaders())
		return nil
	})
	return out, sequence, err
}

func (a *API) getMessage(ctx context.Context, r *request) (any, error) {
	m, sequence, err := a.readMessage(ctx, r.stream, r.body)
	if err != nil {
		return nil, err
	}
	return map[string]server.StoredMsg{"message": {
		Subject: streams.Subject(m), Sequence: sequence, Header: a.EncodeHeaders(m), Data: m.Data, Time: m.Published,
	}}, nil
}

const directGetPrefix = "DIRECT.GET."

// directGet responds with the bare message and metadata headers. names is the stream's name, optionally
// followed by a subject whose last message is requested.
func (a *API) directGet(ctx context.Context, names string, body []byte) natsserver.Delivery {
	name, subject, _ := strings.Cut(names, ".")
	if subject != "" {
		body = []byte(encode(server.JSApiMsgGetRequest{LastFor: subject}))
	}

	m, sequence, err := a.readMessage(ctx, name, body)
	if err != nil {
		return Failure(directGetPrefix, err)
	}
	m.Headers = append(api.Headers{
		{Name: server.JSStream, Value: name},
		{Name: server.JSSubject, Value: streams.Subject(m)},
		{Name: server.JSSequence, Value: strconv.FormatUint(sequence, 10)},
		{Name: server.JSTimeStamp, Value: m.Published.Format(time.RFC3339Nano)},
	}, m.Headers...)
	return natsserver.Delivery{Headers: a.EncodeHeaders(m), Data: m.Data}
}

func (a *API) purgeStream(ctx context.Context, r *request) (any, error) {
	var params server.JSApiStreamPurgeRequest
	if err := decode(r.body, &params, "seq", "filter", "keep"); err != nil {
		return nil, err
	}
	if params.Sequence > 0 && params.Keep > 0 {
		return nil, apiError(server.JSBadRequestErr, "seq, keep: specify only one of them")
	}
	purge := streamtable.PurgeStream{Name: r.stream, Filter: cmp.Or(params.Subject, ">")}
	before, err := idOf("seq", params.Sequence)
	if err != nil {
		return nil, err
	}
	if err := checkSubjectList("filter", []string{purge.Filter}); err != nil {
		return nil, err
	}

	purged, err := a.remove(ctx, &purge, func(s *stream) error {
		if s.config().DenyPurge {
			return apiError(server.JSStreamPurgeFailedF, "deny_purge: stream purge not permitted")
		}
		if err := s.checkOlderMessages(); err != nil {
			return err
		}
		purge.Before = before
		if params.Sequence == 0 {
			purge.Before = stored.ID{Revision: s.view.Revision() + 1}
		}
		if params.Keep == 0 {
			return nil
		}

		remaining, matches := params.Keep, s.matching(purge.Filter)
		return streamtable.ScanKept(s.view, s.Number, stored.ID{}, true /* newestFirst */, func(m *streamtable.KeptMessage) bool {
			if matches(m) {
				purge.Before, remaining = m.ID, remaining-1
			}
			return remaining > 0
		})
	})
	return struct {
		success
		Purged uint64 `json:"purged"`
	}{success{true}, purged}, err
}

// checkOlderMessages rejects a purge that would miss messages: those that were queued for consumers
// before the topic became a stream, and that the topic did not retain.
func (s *stream) checkOlderMessages() error {
	queued, _, err := streamtable.ReadQueued(s.view, s.name)
	if err != nil || queued.Messages == 0 || queued.First.Revision >= s.Stream.Since {
		return err
	}
	if kept, err := s.find(queued.First, false /* newest */, nil); err != nil || (kept != nil && kept.ID == queued.First) {
		return err
	}
	return apiError(server.JSStreamPurgeFailedF,
		"STREAM.PURGE: consumers have messages from before the topic %s became a stream; consume them, or purge their queues over REST", s.name)
}

func (a *API) deleteMessage(ctx context.Context, r *request) (any, error) {
	var params server.JSApiMsgDeleteRequest
	if err := decode(r.body, &params, "seq", "no_erase"); err != nil {
		return nil, err
	}
	if !params.NoErase {
		return nil, unsupported("no_erase", "a deleted message is not overwritten on disk, so set it to true")
	}

	id := streams.ID(params.Seq)
	removed, err := a.remove(ctx, &streamtable.PurgeStream{Name: r.stream, Filter: ">", From: id, Before: id.Next()}, func(s *stream) error {
		if s.config().DenyDelete {
			return apiError(server.JSStreamMsgDeleteFailedF, "deny_delete: message delete not permitted")
		}
		return nil
	})
	if err == nil && removed == 0 {
		err = apiError(server.JSStreamMsgDeleteFailedF, "no message found")
	}
	return success{true}, err
}

// remove deletes messages from a stream and its consumers, and returns their number. prepare may reject
// the purge or fill in its fields.
func (a *API) remove(ctx context.Context, purge *streamtable.PurgeStream, prepare func(*stream) error) (removed uint64, err error) {
	needs := demandsOn("topic", purge.Name, auth.Admin, auth.Delete)
	err = a.readStream(ctx, purge.Name, needs, func(s *stream) error {
		if s.Stream == nil {
			return s.notAStream("STREAM.PURGE, STREAM.MSG.DELETE")
		}
		for _, g := range s.topology.GroupsBoundTo(s.name) {
			needs = append(needs, demandsOn("queue", g.Queue, auth.Delete)...)
		}
		return prepare(s)
	})
	if err != nil {
		return 0, err
	}

	// Ignore the call's cancellation, so that a long purge does not stop halfway.
	err = a.write(context.WithoutCancel(ctx), &change{needs, func(ctx context.Context) error {
		for {
			part, _, err := replica.SubmitFor[queuetable.SeekResult](ctx, a.store, streamtable.KindPurgeStream, purge)
			removed += part.Count
			if err != nil || !part.More {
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

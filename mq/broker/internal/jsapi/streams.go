package jsapi

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/streamtable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/memory"
	"nekoq/services/record"
	"nekoq/services/replica"
)

func (a *API) createStream(ctx context.Context, r *request) (any, error) {
	return a.setStream(ctx, r, false /* update */)
}

func (a *API) updateStream(ctx context.Context, r *request) (any, error) {
	return a.setStream(ctx, r, true /* update */)
}

func (a *API) setStream(ctx context.Context, r *request, update bool) (info any, err error) {
	if err := auth.Ask(ctx, a.Auth, demandsOn("topic", r.stream, auth.Admin)); err != nil {
		return nil, err
	}
	c, err := a.planStream(ctx, r, update)
	if err == nil && c != nil {
		err = a.write(ctx, c)
	}
	if err != nil {
		return nil, err
	}

	a.Changed(ctx, r.stream)
	err = a.visitStream(context.Background(), replica.Stale, r.stream, func(s *stream) (err error) {
		info, err = s.info()
		return err
	})
	return info, err
}

// planStream validates a request and returns the change to apply, or nil if there is nothing to do.
func (a *API) planStream(ctx context.Context, r *request, update bool) (*change, error) {
	requested, c, err := a.parseStreamConfig(r)
	if err != nil {
		return nil, err
	}
	view, _, err := a.store.View(ctx, replica.Linearizable)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	s, exists := streamIn(view, r.stream)
	old := s.config()
	switch {
	case !exists && update:
		return nil, server.NewJSStreamNotFoundError()
	case !exists:
	case s.Log || s.Level == topology.AtMostOnce:
		return nil, unsupported("name", "the topic "+s.name+" is an event log or at_most_once, so change it over REST")
	case s.Stream != nil && (encode(&c) == encode(&old) || (!update && encode(&c) == s.Stream.Config)):
		return nil, nil
	case !update && (s.Stream != nil || !s.agreesWith(&requested)):
		return nil, server.NewJSStreamNameExistError()
	case s.Stream != nil:
		err = checkStreamUpdate(&old, &c)
	}
	if err != nil {
		return nil, err
	}

	cmd, err := a.streamCommand(s, &c)
	if err != nil {
		return nil, err
	}
	if exists && !update && s.adopt(&cmd.Spec, &requested) {
		return nil, nil
	}
	return &change{s.demandsFor(cmd), func(ctx context.Context) error {
		if err := memory.CheckHeap(); err != nil {
			return err
		}
		_, err := replica.Submit(ctx, a.store, streamtable.KindSetStream, record.Encode(cmd))
		return err
	}}, nil
}

// adopt handles a create request for an existing topic: it copies into spec the topic's values that the
// request omits. It returns true if the topic must stay unchanged, because it has replay limits that the
// request does not set, and that must not apply to its queues.
func (s *stream) adopt(spec *topology.TopicSpec, requested *server.StreamConfig) (skip bool) {
	spec.Description = s.Description
	if requested.Duplicates == 0 && requested.MaxAge == 0 {
		spec.DedupeWindow = s.DedupeWindow
	}
	return spec.KeepAge != s.KeepAge || spec.KeepBytes != s.KeepBytes || spec.KeepMessages != s.KeepMessages
}

// isForeign reports whether a subject starts with a token other than the stream's name.
func (s *stream) isForeign(subject string) bool { return topology.FirstToken(subject) != s.name }

// demandsFor returns the permissions that cmd requires.
func (s *stream) demandsFor(cmd *streamtable.SetStream) []auth.Demand {
	needs := demandsOn("topic", s.name, auth.Admin)

	// A foreign subject becomes accessible to the stream's readers and writers, so adding one requires
	// full access to the topic named by its first token.
	for _, subject := range cmd.Stream.Subjects {
		if s.isForeign(subject) && !slices.Contains(s.Subjects(s.name), subject) {
			needs = append(needs, demandsOn("topic", topology.FirstToken(subject), auth.Admin, auth.Read, auth.Write)...)
		}
	}

	tightens := func(old, limit uint64) bool { return limit > 0 && (s.Stream == nil || old == 0 || limit < old) }
	if s.Number != 0 && (tightens(s.KeepAge, cmd.Spec.KeepAge) ||
		tightens(s.KeepBytes, cmd.Spec.KeepBytes) || tightens(s.KeepMessages, cmd.Spec.KeepMessages)) {
		needs = append(needs, demandsOn("topic", s.name, auth.Delete)...)
	}
	return needs
}

// deleteStream deletes a topic, and the queues that were created for its consumers.
func (a *API) deleteStream(ctx context.Context, r *request) (any, error) {
	needs := demandsOn("topic", r.stream, auth.Admin, auth.Delete)
	topic := api.DeleteTopicRequest{Topic: r.stream}
	var queues []string
	err := a.readStream(ctx, r.stream, needs, func(s *stream) error {
		topic.IfRevision = &s.Revision
		for _, g := range s.topology.GroupsBoundTo(s.name) {
			if g.Consumer != nil && g.Consumer.OwnsQueue && !slices.Contains(queues, g.Queue) && !s.topology.IsBoundElsewhere(g.Queue, s.name) {
				queues, needs = append(queues, g.Queue), append(needs, demandsOn("queue", g.Queue, auth.Admin, auth.Delete)...)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	steps := []func(context.Context) error{func(ctx context.Context) error {
		_, err := a.Service.DeleteTopic(ctx, &topic)
		return err
	}}
	for _, queue := range queues {
		steps = append(steps, replica.Step(a.store, topology.KindDeleteQueue, &topology.Named{Name: queue}))
	}

	defer a.Changed(ctx, r.stream)
	return success{true}, a.write(ctx, &change{needs, a.deleteAll(steps)})
}

// maxDeletions keeps the results of one command, which are the deleted rows, below state.MaxStepAnswer.
const maxDeletions = 200

// deleteAll returns a function that runs deletions as one command, or as several if they are too many.
func (a *API) deleteAll(steps []func(context.Context) error) func(context.Context) error {
	done := 0 // the function is called again if the permissions have changed
	return func(ctx context.Context) error {
		for chunk := range slices.Chunk(steps[done:], maxDeletions) {
			if err := replica.Atomically(replica.Continued(ctx), a.store, chunk...); err != nil && done > 0 {
				return replica.Partial(err, "%d of %d topics, queues and bindings were deleted", done, len(steps))
			} else if err != nil {
				return err
			}
			done += len(chunk)
		}
		return nil
	}
}

func (a *API) streamInfo(ctx context.Context, r *request) (any, error) {
	var params server.JSApiStreamInfoRequest
	if err := decode(r.body, &params, "offset", "subjects_filter"); err != nil {
		return nil, err
	}

	var response struct {
		server.ApiPaged
		*server.StreamInfo
	}
	err := a.readStream(ctx, r.stream, demandsOn("topic", r.stream, auth.Read), func(s *stream) (err error) {
		if response.StreamInfo, err = s.info(); err == nil && params.SubjectsFilter != "" {
			response.State.Subjects, response.ApiPaged, err = s.subjects(params.SubjectsFilter, params.Offset)
		}
		return err
	})
	return &response, err
}

// subjectsPerPage keeps a response below the maximum size of a message.
const subjectsPerPage = 500

// subjects returns a page of the subjects that match a filter, each with the number of its messages.
func (s *stream) subjects(filter string, offset int) (map[string]uint64, server.ApiPaged, error) {
	counts, page := map[string]uint64{}, server.ApiPaged{Offset: max(offset, 0), Limit: subjectsPerPage}
	if s.Stream == nil {
		return nil, page, s.notAStream("subjects_filter")
	}

	err := streamtable.ScanSubjects(s.view, s.Number, func(subject string, messages uint64) {
		if !topology.Overlap(filter, subject) {
			return
		}
		if page.Total++; page.Total > page.Offset && len(counts) < page.Limit {
			counts[subject] = messages
		}
	})
	return counts, page, err
}

func (s *stream) notAStream(field string) error {
	return unsupported(field, "the topic "+s.name+" was not defined by a JetStream client, so update the stream first")
}

func (s *stream) info() (*server.StreamInfo, error) {
	info := &server.StreamInfo{Config: s.config(), Created: s.Updated, Domain: Domain, TimeStamp: time.Now().UTC()}
	st := &info.State
	st.Consumers = len(s.topology.ConsumersOf(s.name))

	if !s.Keeps() {
		queued, last, err := streamtable.ReadQueued(s.view, s.name)
		st.Msgs, st.Bytes, st.FirstSeq, st.LastSeq = queued.Messages, queued.Bytes, streams.Sequence(queued.First), streams.Sequence(last)
		return info, err
	}

	kept, err := queuetable.ReadLog(s.view, s.Number)
	if err != nil {
		return nil, err
	}
	st.Msgs, st.Bytes = kept.Messages, kept.Bytes
	if first, err := s.find(kept.First, false /* newest */, nil); err != nil {
		return nil, err
	} else if first != nil {
		st.FirstSeq, st.FirstTime = streams.Sequence(first.ID), timeFromMillis(first.Time)
		st.LastSeq = streams.Sequence(queuetable.NewestKept(s.view, s.Number))
	}
	if s.Stream == nil {
		return info, nil
	}

	state, err := streamtable.ReadStreamState(s.view, s.Number)
	info.Created, st.NumSubjects = s.Stream.Created, int(state.Subjects)
	if state.LastTime != 0 {
		st.LastSeq, st.LastTime = streams.Sequence(state.Last), timeFromMillis(state.LastTime)
	}
	if st.Msgs == 0 && st.LastSeq != 0 {
		st.FirstSeq = st.LastSeq + 1
	}
	return info, err
}

func (a *API) streamNames(ctx context.Context, r *request) (any, error) {
	return listStreams(ctx, a, r, server.JSApiNamesLimit, func(s *stream) (string, error) { return s.name, nil })
}

func (a *API) streamList(ctx context.Context, r *request) (any, error) {
	return listStreams(ctx, a, r, server.JSApiListLimit, (*stream).info)
}

type streamPage[T any] struct {
	server.ApiPaged
	Streams []T `json:"streams"`
}

// listStreams describes the streams on the requested page. It omits those that the caller may not read.
func listStreams[T any](ctx context.Context, a *API, r *request, limit int, describe func(*stream) (T, error)) (page streamPage[T], err error) {
	var params server.JSApiStreamNamesRequest
	if err := decode(r.body, &params, "offset", "subject"); err != nil {
		return page, err
	}
	view, _, err := a.store.View(ctx, replica.Linearizable)
	if err != nil {
		return page, err
	}
	defer view.Release()

	var names []string
	matches := func(subject string) bool { return params.Subject == "" || topology.Overlap(subject, params.Subject) }
	for name, topic := range topology.Read(view).Topics() {
		if topology.IsPlainName(name) && slices.ContainsFunc(topic.Subjects(name), matches) && a.mayRead(ctx, "topic", name) {
			names = append(names, name)
		}
	}

	page.Streams, page.ApiPaged, err = pageOf(names, params.Offset, limit, func(name string) (T, error) {
		s, _ := streamIn(view, name)
		return describe(s)
	})
	return page, err
}

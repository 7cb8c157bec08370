package rest

import (
	"cmp"
	"context"

	"github.com/gin-gonic/gin"

	"nekoq/services/errs"
	"nekoq/services/httpapi"
	"nekoq/services/operation"
	"nekoq/warehouse"
	"nekoq/warehouse/api"
)

// watch serves a watch on a key or range, as server-sent events or as a long poll.
func watch(c *gin.Context, open func(context.Context, *api.WatchRequest) (operation.Source[api.WatchBatch], error)) error {
	q := query{c: c}
	req := api.WatchRequest{Prev: q.bool("prev"), KeysOnly: q.keysOnly()}
	if key, ok := q.get("key"); ok {
		req.Exact, req.Start = true, q.text("key", key)
		for _, other := range []string{"prefix", "start", "end"} {
			if v, present := q.get(other); present {
				q.fail(other, v, "only one of key, prefix, or start and end")
			}
		}
	} else {
		req.Start, req.End = q.span().Bounds()
	}
	after, resumes, wait, err := parseWatchParams(c)
	req.After, req.Now = after, !resumes
	q.err = cmp.Or(q.err, err)
	if q.err != nil {
		return q.err
	}
	src, err := open(c.Request.Context(), &req)
	if err != nil {
		return err
	}
	defer src.Close()
	if httpapi.WantsStream(c) {
		s := &eventStream{next: src.Next, withValues: !req.KeysOnly}
		httpapi.Stream(c, s.nextEvents)
		return nil
	}

	// A long poll returns the pending changes, or waits for the first.
	owned := operation.Own[*warehouse.WatchSource](c.Request.Context(), src)
	defer owned.Release()
	w := owned.Source
	var batch api.WatchBatch
	if wait.For == 0 {
		batch, err = w.Past(owned.Context)
	} else {
		_, err = httpapi.LongPoll(owned.Context, wait.For, func(ctx context.Context) (err error) {
			batch, err = w.NextEvents(ctx)
			return err
		})
	}
	if err == nil {
		err = owned.Check()
	}
	if err != nil {
		return err
	}
	b := newObjectBuffer()
	b.uint("revision", w.From())
	b.array("events", len(batch.Events), func(i int) { b.event(&batch.Events[i], !req.KeysOnly) })
	b.send(c)
	return nil
}

// parseWatchParams returns the revision, if any, after which a stream or long poll resumes, and the poll's wait.
func parseWatchParams(c *gin.Context) (after uint64, resumes bool, wait httpapi.Wait, err error) {
	if !httpapi.WantsStream(c) {
		wait, err = httpapi.WaitOf(c)
		return wait.Revision, wait.HasRevision, wait, err
	}
	if v, ok := c.GetQuery("wait"); ok {
		return 0, false, wait, errs.Invalid("wait", v, "either wait or Accept: text/event-stream, not both")
	}
	after, resumes, err = httpapi.ResumeFrom(c)
	return after, resumes, wait, err
}

// eventStream converts watch batches to server-sent events. Only the last event of a revision has an ID,
// so a client that disconnects within a revision receives all of it again.
type eventStream struct {
	next       func(ctx context.Context) (*api.WatchBatch, error)
	withValues bool
	out        []httpapi.Event
}

func (s *eventStream) nextEvents(ctx context.Context) ([]httpapi.Event, error) {
	clear(s.out) // an idle stream must not keep the values of its last events
	s.out = s.out[:0]
	batch, err := s.next(ctx)
	if err != nil {
		return nil, err
	}
	if len(batch.Events) == 0 {
		return []httpapi.Event{progressEvent(batch.Revision)}, nil
	}

	for i := range batch.Events {
		e := &batch.Events[i]
		out := httpapi.Event{Type: kindName(e.Kind), Data: eventData(func(b *buffer) { b.event(e, s.withValues) })}
		if i+1 == len(batch.Events) || batch.Events[i+1].KV.ModRevision != e.KV.ModRevision {
			out.ID = e.KV.ModRevision
		}
		s.out = append(s.out, out)
	}
	return s.out, nil
}

// progressEvent returns the event that reports the revision of an idle watch.
func progressEvent(revision uint64) httpapi.Event {
	return httpapi.Event{ID: revision, Type: "progress", Data: eventData(func(b *buffer) { b.uint("revision", revision) })}
}

func kindName(k api.EventKind) string {
	if k == api.EventDelete {
		return "delete"
	}
	return "put"
}

func (b *buffer) event(e *api.Event, withValues bool) {
	b.text("type", kindName(e.Kind))
	b.kv(&e.KV, withValues)
	if e.PrevRevision != 0 {
		b.uint("prev_revision", e.PrevRevision)
	}
	if e.Prev != nil {
		b.name("prev")
		b.b = append(b.b, '{')
		b.kv(e.Prev, withValues)
		b.b = append(b.b, '}')
	}
}

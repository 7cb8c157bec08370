package rest

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"

	"github.com/gin-gonic/gin"

	"nekoq/services/errs"
	"nekoq/services/httpapi"
	"nekoq/services/operation"
	"nekoq/warehouse"
	"nekoq/warehouse/api"
	"nekoq/warehouse/form"
)

func put(c *gin.Context, do func(context.Context, *api.PutOp) (*api.PutResult, error)) error {
	q := query{c: c}
	op := api.PutOp{Key: q.key(), TTL: uint64(q.ttl().Milliseconds()), If: q.condition()}
	if lease, ok := q.uint("lease"); ok {
		op.Lease = lease
		if lease == 0 {
			q.fail("lease", "0", "a lease ID")
		}
	}
	if op.Lease != 0 && op.TTL != 0 {
		q.fail("ttl", c.Query("ttl"), "either ttl or lease, not both")
	}
	op.Holding = q.holding()
	if q.err != nil {
		return q.err
	}

	value, err := readBody(c.Request)
	if err != nil {
		return err
	}
	defer value.free()
	op.Value = value.b
	res, err := do(c.Request.Context(), &op)
	if err != nil {
		return err
	}

	httpapi.SetETag(c.Request.Context(), strconv.FormatUint(res.Revision, 10))
	b := newObjectBuffer()
	b.text("key", string(op.Key))
	b.uint("revision", res.Revision)
	b.uint("create_revision", res.CreateRevision)
	b.uint("mod_revision", res.Revision)
	b.uint("version", res.Version)
	b.uint("prev_revision", res.PrevRevision)
	b.lease(res.Lease)
	b.uint("store_revision", res.StoreRevision)
	b.send(c)
	return nil
}

// invoke calls do with the request that was parsed from q, unless parsing failed.
func invoke[Q, A any](q *query, do func(context.Context, *Q) (*A, error), req *Q) (*A, error) {
	if q.err != nil {
		return nil, q.err
	}
	return do(q.c.Request.Context(), req)
}

// holding parses the fencing parameters if_lock, if_election and token.
func (q *query) holding() []api.Token {
	lock, _ := q.get("if_lock")
	election, _ := q.get("if_election")
	token, has := q.uint("token")
	switch {
	case q.err != nil || (lock == "" && election == "" && !has):
		return nil
	case lock == "" && election == "":
		q.fail("token", strconv.FormatUint(token, 10), "a token together with the if_lock or if_election that issued it")
		return nil
	case lock != "" && election != "":
		q.fail("if_election", election, "either if_lock or if_election, not both")
		return nil
	}

	h := form.Held{Lock: lock, Election: election, Number: token}
	t, err := h.Token("if_lock")
	q.err = err
	return []api.Token{t}
}

// initialReadBytes is the minimum growth of readBody's buffer, unless the rest of the body is shorter.
const initialReadBytes = 32 << 10

// readBody reads the request body into a pooled buffer. The caller may free it once the put returns,
// because the put copies the value.
func readBody(req *http.Request) (*buffer, error) {
	v := bufferPool.Get().(*buffer)
	v.b = v.b[:0]
	if req.Body == nil || req.ContentLength == 0 {
		return v, nil
	}

	// Grow the buffer only as data arrives, because a client can declare any Content-Length at no cost.
	for {
		if len(v.b) == cap(v.b) {
			more := max(3*len(v.b), initialReadBytes)
			if req.ContentLength > 0 {
				more = min(more, int(req.ContentLength)+1-len(v.b)) // one extra byte to read the EOF
			}
			v.b = slices.Grow(v.b, more)
		}
		n, err := req.Body.Read(v.b[len(v.b):cap(v.b)])
		v.b = v.b[:len(v.b)+n]
		switch {
		case err == nil:
		case errors.Is(err, io.EOF):
			return v, nil
		case errs.From(err).Code != errs.Internal:
			return nil, errs.From(err)
		default:
			return nil, errs.New(errs.InvalidArgument, "body: shorter than its declared length").Wrap(err)
		}
	}
}

func deleteKey(c *gin.Context, do func(context.Context, *api.DeleteOp) (*api.DeleteResult, error)) error {
	q := query{c: c}
	op := api.DeleteOp{Span: api.One(q.key()), If: q.condition(), Holding: q.holding()}
	res, err := invoke(&q, do, &op)
	if err != nil {
		return err
	}

	b := newObjectBuffer()
	b.text("key", string(op.Key))
	b.bool("deleted", res.Deleted > 0)
	b.uint("revision", res.Revision)
	b.uint("prev_revision", res.PrevRevision)
	b.uint("store_revision", res.StoreRevision)
	b.send(c)
	return nil
}

// deleteRange deletes the keys of a prefix or range. It rejects an empty prefix or start, which a script
// might send by mistake and which would select all keys. That needs the parameter all.
func deleteRange(c *gin.Context, do func(context.Context, *api.DeleteOp) (*api.DeleteResult, error)) error {
	q := query{c: c}
	span := q.span()
	_, hasEnd := q.get("end")
	switch all := q.bool("all"); {
	case all && (len(span.Key) > 0 || hasEnd):
		q.fail("all", "true", "either all, or a prefix or range")
	case !all && len(span.Key) == 0:
		q.fail("prefix", "", "a non-empty prefix or start, or all=true to delete all keys")
	}
	for _, name := range []string{"If-Match", "If-None-Match"} { // these apply only to a single key
		if v := c.GetHeader(name); v != "" {
			q.fail(name, v, "no such parameter in a range delete")
		}
	}
	op := api.DeleteOp{Span: span, Holding: q.holding(), DryRun: q.bool("dry_run")}
	res, err := invoke(&q, do, &op)
	if err != nil {
		return err
	}

	b := newObjectBuffer()
	b.uint("deleted", res.Deleted)
	if op.DryRun {
		b.kvs("keys", res.Prev, false /* withValue */)
	}
	b.uint("revision", res.Revision)
	b.uint("store_revision", res.StoreRevision)
	b.send(c)
	return nil
}

func get(c *gin.Context, do func(context.Context, *api.GetRequest) (*api.GetResult, error)) error {
	q := query{c: c}
	req := api.GetRequest{Key: q.key(), Stale: q.stale()}
	raw := q.bool("raw")
	rev, has := q.uint("revision")
	_, isPoll := q.get("wait") // with a zero wait, revision is the last one that the caller saw
	if !isPoll {
		req.Revision = rev
	}
	if has && rev == 0 && !isPoll {
		q.fail("revision", "0", "1 or more")
	}
	res, err := invoke(&q, do, &req)
	if err != nil {
		return err
	}

	var changed *bool
	if isPoll {
		changed = new(has && res.KV.ModRevision > rev)
	}
	return sendKey(c, req.Key, res, raw, changed)
}

// sendKey responds with a key as JSON or as its raw value. changed is nil unless the request is a poll.
func sendKey(c *gin.Context, key []byte, res *api.GetResult, raw bool, changed *bool) error {
	h := c.Writer.Header()
	setRevisionHeaders(h, &res.Header)
	if changed != nil {
		h["Nekoq-Changed"] = []string{strconv.FormatBool(*changed)}
	}
	if !res.Found {
		return errs.New(errs.NotFound, "key %q not found at revision %d", key, res.Revision).
			With(errs.Detail{Field: "key", Value: string(key)})
	}

	notModified, err := httpapi.NotModified(c.Request.Context(), strconv.FormatUint(res.KV.ModRevision, 10))
	switch {
	case err != nil:
		return err
	case notModified:
		c.Status(http.StatusNotModified)
		c.Writer.WriteHeaderNow()
		return nil
	case raw:
		setKVHeaders(h, &res.KV)
		sendRaw(c, res.KV.Value)
		return nil
	}

	b := newObjectBuffer()
	b.kv(&res.KV, true /* withValue */)
	b.uint("revision", res.KV.ModRevision) // the same revision that a put returns and that if_revision and polls expect
	if changed != nil {
		b.bool("changed", *changed)
	}
	b.lag(&res.Header)
	b.send(c)
	return nil
}

// watchKey serves a long poll for the next change of a key, or streams its changes as server-sent events.
func watchKey(c *gin.Context, open func(context.Context, *api.WatchKeyRequest) (operation.Source[api.GetResult], error)) error {
	q := query{c: c}
	req := api.WatchKeyRequest{Key: q.key()}
	raw := q.bool("raw")
	if q.err != nil {
		return q.err
	}
	w, err := httpapi.WaitOf(c)
	if err != nil {
		return err
	}
	after, resumes, err := httpapi.ResumeFrom(c)
	if err != nil {
		return err
	}
	if resumes {
		req.Revision = &after
	}
	src, err := open(c.Request.Context(), &req)
	if err != nil {
		return err
	}
	defer src.Close()

	if httpapi.WantsStream(c) {
		httpapi.Stream(c, func(ctx context.Context) ([]httpapi.Event, error) {
			res, err := src.Next(ctx)
			if err != nil {
				return nil, err
			}
			if !res.Found {
				return []httpapi.Event{{ID: res.Revision, Type: "delete", Data: eventData(func(b *buffer) { b.key(req.Key) })}}, nil
			}
			return []httpapi.Event{
				{ID: res.KV.ModRevision, Type: "put", Data: eventData(func(b *buffer) { b.kv(&res.KV, true /* withValue */) })},
			}, nil
		})
		return nil
	}

	// The key is read after the wait, under the request's own deadline.
	owned := operation.Own[*warehouse.KeyWait](c.Request.Context(), src)
	defer owned.Release()
	key := owned.Source
	changed := key.Changed
	if !changed && w.For > 0 {
		timedOut, err := httpapi.LongPoll(owned.Context, w.For, key.Wait)
		if err != nil {
			return err
		}
		changed = !timedOut
	}
	res, err := key.Get(owned.Context)
	if err == nil {
		err = owned.Check()
	}
	if err != nil {
		return err
	}
	return sendKey(c, req.Key, res, raw, &changed)
}

func list(limits func() warehouse.Config) func(*gin.Context, func(context.Context, *api.RangeRequest) (*api.RangeResult, error)) error {
	return func(c *gin.Context, do func(context.Context, *api.RangeRequest) (*api.RangeResult, error)) error {
		q, cfg := query{c: c}, limits()
		wantCount, isBrief := q.bool("count"), q.bool("brief")
		req := api.RangeRequest{
			Span: q.span(), Stale: q.stale(), KeysOnly: q.bool("keys_only"),
			Limit: int64(q.limit(&cfg)), MaxBytes: cfg.MaxPageBytes, SkipCount: !wantCount,
		}
		rev, has := q.uint("revision")
		req.Revision = rev
		if has && rev == 0 {
			q.fail("revision", "0", "1 or more")
		}
		page := q.page(&req)
		res, err := invoke(&q, do, &req)
		if err != nil {
			return err
		}

		res.Revision = cmp.Or(req.Revision, res.Revision)
		setRevisionHeaders(c.Writer.Header(), &res.Header)
		b := newObjectBuffer()
		if isBrief {
			b.kvs("items", nil, false /* withValue */)
			b.briefKVs("brief_items", res.Items, !req.KeysOnly)
		} else {
			b.kvs("items", res.Items, !req.KeysOnly)
		}
		b.uint("revision", res.Revision)
		if wantCount {
			b.uint("count", page.offset+res.Count)
		}
		b.text("next_page_token", page.nextToken(res))
		if res.Filtered {
			b.bool("filtered", true)
		}
		b.lag(&res.Header)
		b.send(c)
		return nil
	}
}

func history(limits func() warehouse.Config) func(*gin.Context, func(context.Context, *api.HistoryRequest) (*api.HistoryResult, error)) error {
	return func(c *gin.Context, do func(context.Context, *api.HistoryRequest) (*api.HistoryResult, error)) error {
		q, cfg := query{c: c}, limits()
		req := api.HistoryRequest{Key: q.key(), Stale: q.stale(), KeysOnly: q.keysOnly(), Limit: q.limit(&cfg)}
		req.Before, _ = q.uint("before")
		res, err := invoke(&q, do, &req)
		if err != nil {
			return err
		}

		setRevisionHeaders(c.Writer.Header(), &res.Header)
		b := newObjectBuffer()
		b.kvs("versions", res.Items, !req.KeysOnly)
		b.bool("more", res.More)
		b.uint("revision", res.Revision)
		b.uint("compact_revision", res.CompactRevision)
		b.lag(&res.Header)
		b.send(c)
		return nil
	}
}

// setRevisionHeaders sets the response headers for the revision and, after a stale read, the replication lag.
func setRevisionHeaders(h http.Header, header *api.Header) {
	h["Nekoq-Revision"] = []string{strconv.FormatUint(header.Revision, 10)}
	if header.Stale != nil {
		h["Nekoq-Lag-Entries"] = []string{strconv.FormatUint(header.Stale.Entries, 10)}
		h["Nekoq-Lag-Age"] = []string{header.Stale.Age.String()}
		h["Nekoq-Leader-Known"] = []string{strconv.FormatBool(header.Stale.LeaderKnown)}
	}
}

func setKVHeaders(h http.Header, kv *api.KV) {
	h["Nekoq-Mod-Revision"] = []string{strconv.FormatUint(kv.ModRevision, 10)}
	h["Nekoq-Create-Revision"] = []string{strconv.FormatUint(kv.CreateRevision, 10)}
	h["Nekoq-Version"] = []string{strconv.FormatUint(kv.Version, 10)}
	if kv.Lease != 0 {
		h["Nekoq-Lease"] = []string{strconv.FormatUint(kv.Lease, 10)}
	}
}

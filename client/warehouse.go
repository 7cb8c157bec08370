package client

import (
	"context"
	"iter"
	"time"

	"nekoq/services/errs"
	"nekoq/warehouse/api"
)

// What warehouse gives. Keys are any bytes; the SDK takes them as strings.
type (
	// KeyValue is a key at one revision.
	KeyValue = api.KV
	// KeyRead is the answer to a read: KV is set when Found.
	KeyRead = api.GetResult
	// KeyWrite is the answer to a put, KeyDelete to a delete.
	KeyWrite  = api.PutResult
	KeyDelete = api.DeleteResult
	// KeyHistory is the versions of a key, newest first.
	KeyHistory = api.HistoryResult
	// KeyEvent is one change of a watch.
	KeyEvent = api.Event
)

// Kinds of KeyEvent.
const (
	KeyPut     = api.EventPut
	KeyDeleted = api.EventDelete
)

// KV is warehouse: small, consistent data with revisions, history and watches.
func (c *Client) KV() *KV { return (*KV)(c) }

// KV is safe for concurrent use.
type KV Client

func (k *KV) client() *Client { return (*Client)(k) }

// Put writes a key. Options: IfRevision, IfAbsent, WithTTL, WithLease, WhileHeld.
func (k *KV) Put(ctx context.Context, key string, value []byte, opts ...KVOption) (res KeyWrite, err error) {
	r := api.PutOp{Key: []byte(key), Value: value}
	for _, o := range opts {
		switch o.kind {
		case optIf:
			r.If = api.If(o.number)
		case optTTL:
			if r.TTL = uint64(o.duration.Milliseconds()); o.duration < time.Second {
				return res, errs.Invalid("ttl", o.duration, "1s to 9000000000s")
			}
		case optLease:
			r.Lease = o.number
		case optHeld:
			r.Holding = append(r.Holding, o.token)
		default:
			return res, o.misplaced("Put")
		}
	}

	b, err := k.client().write(ctx, api.Put.Method, r.Append(nil))
	if err == nil {
		err = res.Decode(b)
	}
	return res, err
}

// CompareAndSet writes a key that is at mod revision rev; 0 means that it must not
// exist. Otherwise the error has the code revision_mismatch.
func (k *KV) CompareAndSet(ctx context.Context, key string, rev uint64, value []byte, opts ...KVOption) (KeyWrite, error) {
	return k.Put(ctx, key, value, append(opts[:len(opts):len(opts)], IfRevision(rev))...)
}

// Delete deletes a key; PrevRevision of the answer is 0 when there was none.
// Options: IfRevision, WhileHeld.
func (k *KV) Delete(ctx context.Context, key string, opts ...KVOption) (KeyDelete, error) {
	r := api.DeleteOp{Span: SpanOf(key)}
	for _, o := range opts {
		switch o.kind {
		case optIf:
			r.If = api.If(o.number)
		case optHeld:
			r.Holding = append(r.Holding, o.token)
		default:
			return KeyDelete{}, o.misplaced("Delete")
		}
	}
	return value(Call(ctx, k.client(), &api.Delete, &r))
}

// Get reads a key; a missing one is an error of the code not_found. Options: Stale,
// AtRevision.
func (k *KV) Get(ctx context.Context, key string, opts ...KVOption) (KeyValue, error) {
	r, err := k.Read(ctx, key, opts...)
	if err != nil {
		return KeyValue{}, err
	}
	if !r.Found {
		return KeyValue{}, errs.New(errs.NotFound, "key: %q does not exist at revision %d", key, r.Revision).
			With(errs.Detail{Field: "key", Value: key})
	}
	return r.KV, nil
}

// Read is Get with all that the answer says: the store's revision, of a stale read
// the lag, and whether the key was found.
func (k *KV) Read(ctx context.Context, key string, opts ...KVOption) (res KeyRead, err error) {
	r := api.GetRequest{Key: []byte(key)}
	for _, o := range opts {
		switch o.kind {
		case optStale:
			r.Stale = true
		case optAt:
			r.Revision = o.number
		default:
			return res, o.misplaced("Get")
		}
	}
	b, err := k.client().read(ctx, api.Get.Method, r.Append(nil))
	if err == nil {
		err = res.Decode(b)
	}
	return res, err
}

// pageKeys and pageBytes bound a page where the caller names no limit, and each page of All.
const (
	pageKeys  = 1000
	pageBytes = 4 << 20
)

// List gives a page of the keys with a prefix, in byte order. More says that others follow.
// Options: Stale, AtRevision, WithLimit, KeysOnly, WithCount.
func (k *KV) List(ctx context.Context, prefix string, opts ...KVOption) (RangeResult, error) {
	r, err := rangeOf(SpanPrefix(prefix), opts)
	if err != nil {
		return RangeResult{}, err
	}
	return k.Range(ctx, r)
}

func rangeOf(span KeySpan, opts []KVOption) (RangeRequest, error) {
	r := RangeRequest{Span: span, Limit: pageKeys, MaxBytes: pageBytes, SkipCount: true}
	for _, o := range opts {
		switch o.kind {
		case optStale:
			r.Stale = true
		case optAt:
			r.Revision = o.number
		case optLimit:
			if r.Limit = int64(o.number); r.Limit < 1 {
				return r, errs.Invalid("limit", r.Limit, "1 or more")
			}
		case optKeysOnly:
			r.KeysOnly = true
		case optCount:
			r.SkipCount = false
		default:
			return r, o.misplaced("List")
		}
	}
	return r, nil
}

// All goes through all keys with a prefix, as of one revision. It ends after the first
// error. Options: those of List; WithLimit is that of a page.
func (k *KV) All(ctx context.Context, prefix string, opts ...KVOption) iter.Seq2[KeyValue, error] {
	return func(yield func(KeyValue, error) bool) {
		for page, err := range k.Pages(ctx, SpanPrefix(prefix), opts...) {
			if err != nil {
				yield(KeyValue{}, err)
				return
			}
			for i := range page.Items {
				if !yield(page.Items[i], nil) {
					return
				}
			}
		}
	}
}

// Pages goes through the keys of a span page by page, as of one revision. It ends after the
// first error. Options: those of List.
func (k *KV) Pages(ctx context.Context, span KeySpan, opts ...KVOption) iter.Seq2[RangeResult, error] {
	return func(yield func(RangeResult, error) bool) {
		r, err := rangeOf(span, opts)
		for err == nil {
			var page RangeResult
			if page, err = k.Range(ctx, r); err != nil {
				break
			}
			if r.Revision != 0 {
				page.Revision = r.Revision
			}
			if !yield(page, nil) || !page.More {
				return
			}
			r = r.After(&page)
		}
		yield(RangeResult{}, err)
	}
}

// History gives the versions of a key, newest first, deletions included. Options:
// Stale, WithLimit, BeforeRevision, KeysOnly.
func (k *KV) History(ctx context.Context, key string, opts ...KVOption) (res KeyHistory, err error) {
	r := api.HistoryRequest{Key: []byte(key)}
	for _, o := range opts {
		switch o.kind {
		case optStale:
			r.Stale = true
		case optLimit:
			r.Limit = int(o.number)
		case optBefore:
			r.Before = o.number
		case optKeysOnly:
			r.KeysOnly = true
		default:
			return res, o.misplaced("History")
		}
	}
	return value(Call(ctx, k.client(), &api.GetHistory, &r))
}

// Watch begins to watch the keys with a prefix: the changes from now on, or after
// the revision of AfterRevision. It goes on over the loss of a connection or
// server, in order, without gaps or repeats. ctx bounds the watch's life. Options:
// AfterRevision, WithPrev, KeysOnly.
func (k *KV) Watch(ctx context.Context, prefix string, opts ...KVOption) (*KeyWatch, error) {
	return k.watch(ctx, api.WatchRequest{Start: []byte(prefix), End: api.PrefixEnd([]byte(prefix))}, opts)
}

// WatchKey is Watch of one key.
func (k *KV) WatchKey(ctx context.Context, key string, opts ...KVOption) (*KeyWatch, error) {
	return k.watch(ctx, api.WatchRequest{Start: []byte(key), Exact: true}, opts)
}

func (k *KV) watch(ctx context.Context, req api.WatchRequest, opts []KVOption) (*KeyWatch, error) {
	req.Now = true
	for _, o := range opts {
		switch o.kind {
		case optAfter:
			req.Now, req.After = false, o.number
		case optPrev:
			req.Prev = true
		case optKeysOnly:
			req.KeysOnly = true
		default:
			return nil, o.misplaced("Watch")
		}
	}

	w := &KeyWatch{req: req}
	m, err := Watch(ctx, k.client(), &api.Watch, func() *api.WatchRequest { return &w.req })
	if err != nil {
		return nil, err
	}
	w.Messages = m

	// The first answer tells where the watch stands: whoever has a watch misses
	// nothing that happens after.
	if err := w.begin(ctx, k.client().cfg.Timeout); err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

// begin waits for the first answer, for no longer than limit.
func (w *KeyWatch) begin(ctx context.Context, limit time.Duration) error {
	first, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, err := w.step(first)
	if err != nil && first.Err() != nil && ctx.Err() == nil {
		return w.s.startTimeoutError(limit)
	}
	return err
}

// KeyWatch is read by one goroutine.
type KeyWatch struct {
	*Messages[api.WatchBatch]
	req api.WatchRequest // After is kept at the last revision that was seen whole
}

// Next waits for the next changes: whole revisions, in order. When its context ends
// it may be called again. An error of the code compacted means that the history up
// to where the watch stands is gone: read the keys anew.
func (w *KeyWatch) Next(ctx context.Context) ([]KeyEvent, error) {
	for {
		evs, err := w.step(ctx)
		if err != nil || len(evs) > 0 {
			return evs, err
		}
	}
}

// step takes one message, which may be a mere report of progress.
func (w *KeyWatch) step(ctx context.Context) ([]KeyEvent, error) {
	b, err := w.Messages.Next(ctx)
	if err != nil {
		return nil, err
	}
	if !w.req.Now && b.Revision <= w.req.After {
		return nil, nil // where a stream that was opened anew begins
	}
	w.req.Now, w.req.After = false, b.Revision
	return b.Events, nil
}

// Revision is the key revision up to which the watch has told everything: another
// watch after it goes on where this one stands.
func (w *KeyWatch) Revision() uint64 { return w.req.After }

// KVOption changes one request. An option that does not fit the request is refused.
type KVOption struct {
	kind     optKind
	number   uint64
	duration time.Duration
	token    Token
}

type optKind uint8

const (
	optIf optKind = iota + 1
	optTTL
	optLease
	optStale
	optAt
	optLimit
	optKeysOnly
	optCount
	optBefore
	optAfter
	optPrev
	optHeld
	optDryRun
)

var optNames = [...]string{"", "IfRevision", "WithTTL", "WithLease", "Stale", "AtRevision", "WithLimit", "KeysOnly", "WithCount", "BeforeRevision", "AfterRevision", "WithPrev", "WhileHeld", "DryRun"}

func (o KVOption) misplaced(op string) error {
	return errs.New(errs.InvalidArgument, "option %s cannot be used with %s", optNames[o.kind], op).
		With(errs.Detail{Field: optNames[o.kind]})
}

// IfRevision demands that the key is at this mod revision; 0: that it does not exist.
func IfRevision(rev uint64) KVOption { return KVOption{kind: optIf, number: rev} }

// IfAbsent demands that the key does not exist.
func IfAbsent() KVOption { return IfRevision(0) }

// WithTTL deletes the key after d, at least 1 s, unless it is put again.
func WithTTL(d time.Duration) KVOption { return KVOption{kind: optTTL, duration: d} }

// WithLease hangs the key on a lease.
func WithLease(id uint64) KVOption { return KVOption{kind: optLease, number: id} }

// Stale reads from the server at hand without asking the leader.
func Stale() KVOption { return KVOption{kind: optStale} }

// AtRevision reads as of a key revision.
func AtRevision(rev uint64) KVOption { return KVOption{kind: optAt, number: rev} }

// WithLimit bounds a page.
func WithLimit(n int) KVOption { return KVOption{kind: optLimit, number: uint64(n)} }

// KeysOnly leaves the values out.
func KeysOnly() KVOption { return KVOption{kind: optKeysOnly} }

// WithCount also counts all that there is.
func WithCount() KVOption { return KVOption{kind: optCount} }

// BeforeRevision gives only versions older than rev.
func BeforeRevision(rev uint64) KVOption { return KVOption{kind: optBefore, number: rev} }

// AfterRevision begins a watch with the changes after rev.
func AfterRevision(rev uint64) KVOption { return KVOption{kind: optAfter, number: rev} }

// WithPrev adds to each change the version before it.
func WithPrev() KVOption { return KVOption{kind: optPrev} }

// WhileHeld demands that a lock or election is still held under its token, such as
// lock.Proof(); when it is not, nothing is done and the error has the code stale_token.
func WhileHeld(t Token) KVOption { return KVOption{kind: optHeld, token: t} }

// DryRun changes nothing: the answer tells how many keys would change, and the first of them.
func DryRun() KVOption { return KVOption{kind: optDryRun} }

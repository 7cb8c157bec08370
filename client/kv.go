package client

import (
	"cmp"
	"context"
	"iter"
	"time"

	"nekoq/services/errs"
	"nekoq/warehouse/api"
)

// KeyValue is a key at one revision. The fields that matter:
//
//	Key         []byte // arbitrary bytes, which the methods of KV accept as a string
//	Value       []byte // arbitrary bytes
//	ModRevision uint64 // the revision of the last write, for CompareAndSet
//	Version     uint64 // the number of puts since the key was created
type KeyValue = api.KV

// KeyEvent is one change reported by a watch. The fields that matter:
//
//	Kind api.EventKind // KeyPut or KeyDeleted
//	KV   api.KV        // the KeyValue after the change; a deletion has no value
type KeyEvent = api.Event

// Further types used by [KV].
type (
	// KeyRead is the result of a read. Its field KV is set if Found is true.
	KeyRead = api.GetResult
	// KeyWrite is the result of a put, and KeyDelete the result of a delete.
	KeyWrite  = api.PutResult
	KeyDelete = api.DeleteResult
	// KeyHistory lists the versions of a key, newest first.
	KeyHistory = api.HistoryResult
)

// Kinds of KeyEvent.
const (
	KeyPut     = api.EventPut
	KeyDeleted = api.EventDelete
)

// KV returns the API of the key-value store.
func (c *Client) KV() *KV { return (*KV)(c) }

// KV accesses the key-value store, which holds small, strongly consistent data with revisions, history and watches.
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
			r.TTL = uint64(o.duration.Milliseconds())
			if o.duration < time.Second {
				return res, errs.Invalid("ttl", o.duration, "1s to 9000000000s")
			}
		case optLease:
			r.Lease = o.number
		case optHeld:
			r.Holding = append(r.Holding, o.token)
		default:
			return res, o.unsupportedError("Put")
		}
	}

	b, err := k.client().write(ctx, api.Put.Method, r.Append(nil))
	if err == nil {
		err = res.Decode(b)
	}
	return res, err
}

// CompareAndSet writes a key only if its mod revision is rev, where 0 means that it must not exist.
// Otherwise it fails with the code revision_mismatch.
func (k *KV) CompareAndSet(ctx context.Context, key string, rev uint64, value []byte, opts ...KVOption) (KeyWrite, error) {
	return k.Put(ctx, key, value, append(opts[:len(opts):len(opts)], IfRevision(rev))...)
}

// Delete deletes a key. The result's PrevRevision is 0 if the key did not exist. Options: IfRevision, WhileHeld.
func (k *KV) Delete(ctx context.Context, key string, opts ...KVOption) (KeyDelete, error) {
	r := api.DeleteOp{Span: SpanOf(key)}
	for _, o := range opts {
		switch o.kind {
		case optIf:
			r.If = api.If(o.number)
		case optHeld:
			r.Holding = append(r.Holding, o.token)
		default:
			return KeyDelete{}, o.unsupportedError("Delete")
		}
	}
	return value(Call(ctx, k.client(), &api.Delete, &r))
}

// Get reads a key. It fails with the code not_found if the key does not exist. Options: Stale, AtRevision.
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

// Read is like Get, but returns the full response: whether the key was found, the store's revision, and
// the lag of a stale read. A missing key is not an error.
func (k *KV) Read(ctx context.Context, key string, opts ...KVOption) (res KeyRead, err error) {
	r := api.GetRequest{Key: []byte(key)}
	for _, o := range opts {
		switch o.kind {
		case optStale:
			r.Stale = true
		case optAt:
			r.Revision = o.number
		default:
			return res, o.unsupportedError("Get")
		}
	}
	b, err := k.client().read(ctx, api.Get.Method, r.Append(nil))
	if err == nil {
		err = res.Decode(b)
	}
	return res, err
}

// The limits of one page of keys. WithLimit overrides defaultPageKeys.
const (
	defaultPageKeys = 1000
	maxPageBytes    = 4 << 20
)

// List returns the first page of the keys with a prefix, in byte order. The result's More is true if
// further keys exist; All iterates over all of them. Options: Stale, AtRevision, WithLimit, KeysOnly,
// WithCount.
func (k *KV) List(ctx context.Context, prefix string, opts ...KVOption) (RangeResult, error) {
	r, err := newRangeRequest(SpanPrefix(prefix), opts)
	if err != nil {
		return RangeResult{}, err
	}
	return k.Range(ctx, r)
}

func newRangeRequest(span KeySpan, opts []KVOption) (RangeRequest, error) {
	r := RangeRequest{Span: span, Limit: defaultPageKeys, MaxBytes: maxPageBytes, SkipCount: true}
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
			return r, o.unsupportedError("List")
		}
	}
	return r, nil
}

// All iterates over all keys with a prefix, as of one revision. It ends after the first error. It accepts
// the options of List, and WithLimit sets the page size.
func (k *KV) All(ctx context.Context, prefix string, opts ...KVOption) iter.Seq2[KeyValue, error] {
	return itemsOf(k.Pages(ctx, SpanPrefix(prefix), opts...), func(page RangeResult) []KeyValue { return page.Items })
}

// Pages iterates over the keys of a span page by page, as of one revision. It ends after the first error.
// It accepts the options of List.
func (k *KV) Pages(ctx context.Context, span KeySpan, opts ...KVOption) iter.Seq2[RangeResult, error] {
	return func(yield func(RangeResult, error) bool) {
		r, err := newRangeRequest(span, opts)
		for err == nil {
			var page RangeResult
			if page, err = k.Range(ctx, r); err != nil {
				break
			}
			page.Revision = cmp.Or(r.Revision, page.Revision)
			if !yield(page, nil) || !page.More {
				return
			}
			r = r.After(&page)
		}
		yield(RangeResult{}, err)
	}
}

// History returns the versions of a key, including deletions, newest first. Options: Stale, WithLimit,
// BeforeRevision, KeysOnly.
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
			return res, o.unsupportedError("History")
		}
	}
	return value(Call(ctx, k.client(), &api.GetHistory, &r))
}

// Watch watches the keys with a prefix until ctx ends. It starts now, or after the revision given by
// AfterRevision. Changes arrive in order, without gaps or duplicates, even across the loss of a
// connection or server. Options: AfterRevision, WithPrev, KeysOnly.
func (k *KV) Watch(ctx context.Context, prefix string, opts ...KVOption) (*KeyWatch, error) {
	return k.watch(ctx, api.WatchRequest{Start: []byte(prefix), End: api.PrefixEnd([]byte(prefix))}, opts)
}

// WatchKey is like Watch, for a single key.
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
			return nil, o.unsupportedError("Watch")
		}
	}

	w := &KeyWatch{req: req}
	m, err := Watch(ctx, k.client(), &api.Watch, func() *api.WatchRequest { return &w.req })
	if err != nil {
		return nil, err
	}
	w.Messages = m

	// The first message carries the start revision. Waiting for it ensures that the caller misses no
	// change made after Watch returns.
	if err := w.awaitStart(ctx, k.client().cfg.Timeout); err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

// awaitStart waits up to timeout for the first message.
func (w *KeyWatch) awaitStart(ctx context.Context, timeout time.Duration) error {
	startCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := w.nextBatch(startCtx)
	if err != nil && startCtx.Err() != nil && ctx.Err() == nil {
		return w.s.startTimeoutError(timeout)
	}
	return err
}

// KeyWatch is a watch of keys. Only one goroutine may read it.
type KeyWatch struct {
	*Messages[api.WatchBatch]
	req api.WatchRequest // After tracks the last revision received in full
}

// Next waits for the next changes, and returns complete revisions in order. After a context error it may
// be called again. The code compacted means that changes the watch has not seen were discarded; read the
// keys again.
func (w *KeyWatch) Next(ctx context.Context) ([]KeyEvent, error) {
	for {
		evs, err := w.nextBatch(ctx)
		if err != nil || len(evs) > 0 {
			return evs, err
		}
	}
}

// nextBatch receives one message. A progress notification has no events.
func (w *KeyWatch) nextBatch(ctx context.Context) ([]KeyEvent, error) {
	b, err := w.Messages.Next(ctx)
	if err != nil {
		return nil, err
	}
	if !w.req.Now && b.Revision <= w.req.After {
		return nil, nil // the start message of a reopened stream
	}
	w.req.Now, w.req.After = false, b.Revision
	return b.Events, nil
}

// Revision returns the key revision up to which all changes were delivered. Pass it to AfterRevision to
// resume in a new watch.
func (w *KeyWatch) Revision() uint64 { return w.req.After }

// KVOption modifies a key-value request. Each method lists the options that it accepts, and rejects the others.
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

var optNames = [...]string{
	"", "IfRevision", "WithTTL", "WithLease", "Stale", "AtRevision", "WithLimit", "KeysOnly",
	"WithCount", "BeforeRevision", "AfterRevision", "WithPrev", "WhileHeld", "DryRun",
}

func (o KVOption) unsupportedError(op string) error {
	return errs.New(errs.InvalidArgument, "option %s cannot be used with %s", optNames[o.kind], op).
		With(errs.Detail{Field: optNames[o.kind]})
}

// IfRevision requires the key to have this mod revision. With 0, the key must not exist.
func IfRevision(rev uint64) KVOption { return KVOption{kind: optIf, number: rev} }

// IfAbsent requires that the key does not exist.
func IfAbsent() KVOption { return IfRevision(0) }

// WithTTL deletes the key after d unless it is written again. d must be at least 1 s.
func WithTTL(d time.Duration) KVOption { return KVOption{kind: optTTL, duration: d} }

// WithLease attaches the key to a lease.
func WithLease(id uint64) KVOption { return KVOption{kind: optLease, number: id} }

// Stale reads from the current server without consulting the leader, so the result may be out of date.
func Stale() KVOption { return KVOption{kind: optStale} }

// AtRevision reads as of a key revision.
func AtRevision(rev uint64) KVOption { return KVOption{kind: optAt, number: rev} }

// WithLimit sets the maximum number of items in a page.
func WithLimit(n int) KVOption { return KVOption{kind: optLimit, number: uint64(n)} }

// KeysOnly omits the values.
func KeysOnly() KVOption { return KVOption{kind: optKeysOnly} }

// WithCount also returns the total number of matching keys.
func WithCount() KVOption { return KVOption{kind: optCount} }

// BeforeRevision selects only versions older than rev.
func BeforeRevision(rev uint64) KVOption { return KVOption{kind: optBefore, number: rev} }

// AfterRevision begins a watch with the changes after rev.
func AfterRevision(rev uint64) KVOption { return KVOption{kind: optAfter, number: rev} }

// WithPrev adds the key's previous version to each event.
func WithPrev() KVOption { return KVOption{kind: optPrev} }

// WhileHeld fences a write with the token of a lock or election, from [Lock.FencingToken]. If the token is no
// longer current, the write has no effect and fails with the code stale_token.
func WhileHeld(t Token) KVOption { return KVOption{kind: optHeld, token: t} }

// DryRun changes nothing. The result reports how many keys would change, and lists the first of them.
func DryRun() KVOption { return KVOption{kind: optDryRun} }

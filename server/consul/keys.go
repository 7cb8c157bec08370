package consul

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"strings"

	"nekoq/internal/longpoll"
	"nekoq/services/errs"
	keys "nekoq/warehouse/api"
)

// followKeys answers with what read finds. If the request says so, it waits until one of the ranges
// has changed after the revision that the caller knows. write answers under an index.
func (s *Door) followKeys(r *request, of []keys.Span, read func(ctx context.Context) (revision uint64, write func(index uint64) error, err error)) error {
	index, limit := s.blockingParams(r)
	changed := true
	if index > 0 {
		ctx, cancel := s.waitContext(r, limit)
		defer cancel()
		var err error
		if changed, err = s.awaitKeys(ctx, of, index); err != nil {
			return err
		}
	}

	revision, write, err := read(r.Context())
	if err != nil {
		return err
	}
	if !changed {
		revision = index // clients take the same number for no news
	}
	return write(revision)
}

// awaitKeys waits for the first change of ranges after a revision, false when none came in time.
func (s *Door) awaitKeys(ctx context.Context, of []keys.Span, after uint64) (bool, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type news struct {
		changed bool
		err     error
	}
	all := make(chan news, len(of))
	for _, sp := range of {
		go func() {
			changed, err := s.awaitSpan(ctx, sp, after)
			all <- news{changed, err}
		}()
	}

	var first *news
	for range of {
		n := <-all
		if first == nil {
			first = &n
			cancel() // the others end too
		}
		first.changed = first.changed || n.changed // a read can outlast the wait
	}
	if first.err != nil {
		return false, first.err
	}
	return first.changed, nil
}

func (s *Door) awaitSpan(ctx context.Context, sp keys.Span, after uint64) (bool, error) {
	start, end := sp.Bounds()
	src, err := s.calls.watchKeys(longpoll.ReadContext(ctx), &keys.WatchRequest{Start: start, End: end, Exact: sp.Single(), From: after + 1, KeysOnly: true})
	switch {
	case errs.Has(err, errs.Compacted):
		return true, nil
	case err != nil && ctx.Err() != nil:
		return false, nil
	case err != nil:
		return false, err
	}
	defer src.Close()

	for {
		batch, err := src.Next(ctx)
		switch {
		case errs.Has(err, errs.Compacted) || errs.Has(err, errs.WatchReset) || errs.Has(err, errs.WatcherTooSlow):
			return true, nil // whoever looks again sees all
		case err != nil && ctx.Err() != nil:
			return false, nil
		case err != nil:
			return false, err
		case len(batch.Events) > 0:
			return true, nil
		}
	}
}

// getKey gives a key, or with recurse or keys those that begin so.
func (s *Door) getKey(r *request) error {
	if err := checkName(r.pathArg); err != nil {
		return err
	}
	if r.has("keys") {
		return s.listNames(r)
	}
	if r.separator() != "" {
		return errs.New(errs.InvalidArgument, "separator applies only to key listings; add the parameter keys")
	}

	tree := r.has("recurse")
	if r.pathArg == "" && !tree {
		return errs.New(errs.InvalidArgument, "Missing key name")
	}
	key := r.keyPrefix() + r.pathArg
	of := []keys.Span{keys.One([]byte(key)), keys.One([]byte(lockKeys + key))}
	if tree {
		of = append(spans("", key), spans(lockKeys, key)...)
	}
	return s.followKeys(r, of, func(ctx context.Context) (uint64, func(uint64) error, error) {
		read := s.readTree
		if !tree {
			read = func(ctx context.Context, key string, stale bool) ([]*held, uint64, error) {
				return s.readKeys(ctx, []string{key}, stale)
			}
		}
		list, revision, err := read(ctx, key, r.allowsStale())
		return revision, func(index uint64) error { return r.answerPairs(index, list) }, err
	})
}

// separator also accepts the misspelling that Consul keeps.
func (r *request) separator() string { return cmp.Or(r.get("separator"), r.get("seperator")) }

// allowsStale is false with max_stale, because a linearizable read keeps every bound.
func (r *request) allowsStale() bool { return r.has("stale") && r.duration("max_stale") == 0 }

func (r *request) answerPairs(index uint64, list []*held) error {
	pairs := []*pair{}
	for _, h := range list {
		if p := h.pair(); p != nil {
			p.Key = strings.TrimPrefix(p.Key, r.keyPrefix())
			pairs = append(pairs, p)
		}
	}

	if len(pairs) == 0 {
		r.setQueryHeaders(index)
		r.w.WriteHeader(http.StatusNotFound) // without a body, as clients expect it
		return nil
	}

	if r.has("raw") && !r.has("recurse") {
		r.setQueryHeaders(index)
		r.w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		r.w.Header().Set("X-Content-Type-Options", "nosniff")
		r.w.Header().Set("Content-Security-Policy", "sandbox")
		_, _ = r.w.Write(pairs[0].Value)
		return nil
	}

	return r.respond(index, pairs)
}

// listNames gives the names of keys, with separator only up to the next one.
func (s *Door) listNames(r *request) error {
	of := spans("", r.keyPrefix()+r.pathArg)
	return s.followKeys(r, of, func(ctx context.Context) (uint64, func(uint64) error, error) {
		t := &keys.Txn{}
		for _, sp := range of {
			t.Then = append(t.Then, keys.Op{Range: &keys.RangeRequest{Span: sp, Stale: r.allowsStale(), KeysOnly: true, SkipCount: true}})
		}
		res, err := s.calls.txn(ctx, t)
		if isDenied(err) {
			res, err = s.readVisible(ctx, t.Then, err)
		}
		if err != nil {
			return 0, nil, err
		}

		names, separator := []string{}, r.separator()
		for i := range res.Ops {
			for _, kv := range res.Ops[i].Range.Items {
				name := strings.TrimPrefix(string(kv.Key), r.keyPrefix())
				if at := strings.Index(name[len(r.pathArg):], separator); separator != "" && at >= 0 {
					name = name[:len(r.pathArg)+at+len(separator)]
				}
				if n := len(names); n == 0 || names[n-1] != name {
					names = append(names, name)
				}
			}
		}
		return res.Revision, func(index uint64) error {
			if len(names) == 0 && r.pathArg != "" {
				r.setQueryHeaders(index)
				r.w.WriteHeader(http.StatusNotFound)
				return nil
			}
			return r.respond(index, names)
		}, nil
	})
}

// putKey sets a key; with cas only at an index, with acquire and release under a lock.
func (s *Door) putKey(r *request) error {
	value, err := r.readAll(io.Discard)
	if err != nil {
		return err
	}
	if r.pathArg == "" {
		return errs.New(errs.InvalidArgument, "Missing key name")
	}

	op := keyOp{Verb: "set", Key: r.pathArg, Value: value, Flags: r.number("flags")}
	given := 0
	if r.has("cas") {
		given++
		op.Verb, op.Index = "cas", r.number("cas")
	}
	for name, verb := range map[string]string{"acquire": "lock", "release": "unlock"} {
		if r.has(name) {
			given++
			op.Verb, op.Session = verb, r.get(name)
		}
	}
	if given > 1 {
		return errs.New(errs.InvalidArgument, "Conflicting flags: want at most one of cas, acquire and release")
	}
	return s.answerChange(r, op)
}

// changeKeysOf is changeKeys in the request's data centre.
func (s *Door) changeKeysOf(r *request, ops []keyOp) (results []*pair, refused []opError, revision uint64, err error) {
	for i := range ops {
		op := &ops[i]
		if err := cmp.Or(checkName(op.Key), op.validate()); err != nil {
			return nil, nil, 0, err
		}
		if op.Key == "" && !strings.HasSuffix(op.Verb, "-tree") {
			refused = append(refused, opError{OpIndex: i, What: "Must provide key"})
		}
		op.Key = r.keyPrefix() + op.Key
	}
	if len(refused) > 0 {
		return nil, refused, 0, nil
	}

	results, refused, revision, err = s.changeKeys(r.Context(), r.area, ops)
	for _, p := range results {
		p.Key = strings.TrimPrefix(p.Key, r.keyPrefix())
	}
	return results, refused, revision, err
}

func (s *Door) answerChange(r *request, op keyOp) error {
	_, refused, revision, err := s.changeKeysOf(r, []keyOp{op})
	if err != nil {
		return err
	}
	if len(refused) > 0 && refused[0].alone != nil {
		return refused[0].alone
	}
	return r.respond(revision, len(refused) == 0)
}

func (s *Door) deleteKey(r *request) error {
	op := keyOp{Verb: "delete", Key: r.pathArg}
	if r.has("recurse") {
		op.Verb = "delete-tree"
	} else if r.pathArg == "" {
		return errs.New(errs.InvalidArgument, "Missing key name")
	}
	if r.has("cas") {
		if op.Verb != "delete" {
			return errs.New(errs.InvalidArgument, "Conflicting flags: cas and recurse")
		}
		op.Verb, op.Index = "delete-cas", r.number("cas")
	}
	return s.answerChange(r, op)
}

// mostOps is how many operations Consul takes in a transaction.
const mostOps = 128

// runTxn carries out operations on keys, all or none.
func (s *Door) runTxn(r *request) error {
	var body []struct {
		KV                            *keyOp
		Node, Service, Check, Session any
	}
	if err := r.readBody(&body); err != nil {
		return err
	}
	if len(body) > mostOps {
		return errs.New(errs.TooLarge, "Transaction contains too many operations (%d > %d)", len(body), mostOps)
	}
	ops := make([]keyOp, len(body))
	for i, one := range body {
		if one.KV == nil || one.Node != nil || one.Service != nil || one.Check != nil || one.Session != nil {
			return unsupportedError("operation " + itoa(i) + ": transactions support only KV, not Node, Service, Check or Session")
		}
		ops[i] = *one.KV
	}

	results, refused, revision, err := s.changeKeysOf(r, ops)
	if err != nil {
		return err
	}
	type result struct{ KV *pair }
	out := struct {
		Results []result
		Errors  []opError
	}{[]result{}, append([]opError{}, refused...)}
	for _, p := range results {
		out.Results = append(out.Results, result{p})
	}
	if len(refused) == 0 {
		return r.respond(revision, out)
	}
	r.setQueryHeaders(revision)
	r.w.Header().Set("Content-Type", "application/json")
	r.w.WriteHeader(http.StatusConflict)
	b, err := encode(out, r.has("pretty"))
	_, _ = r.w.Write(b)
	return err
}

// readVisible reads what the caller may see of ranges that were refused as a whole. The refusal stands
// when that is nothing. The revision is that of the first read, so no later change is missed.
func (s *Door) readVisible(ctx context.Context, ranges []keys.Op, refusal error) (*keys.TxnResult, error) {
	out := &keys.TxnResult{}
	for _, op := range ranges {
		part, err := s.calls.readRange(ctx, op.Range)
		if isDenied(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		out.Ops = append(out.Ops, keys.OpResult{Range: part})
	}

	if len(out.Ops) == 0 {
		return nil, refusal
	}
	out.Header = out.Ops[0].Range.Header
	return out, nil
}

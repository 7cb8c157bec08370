package consul

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"nekoq/services/errs"
	"nekoq/services/memory"
	keys "nekoq/warehouse/api"
)

// getKey responds with one key or, with the parameter recurse or keys, with all keys under a prefix.
func (s *Door) getKey(r *request) error {
	if err := checkNotReserved(r.pathArg); err != nil {
		return err
	}
	if r.has("keys") {
		return s.listNames(r)
	}
	if r.separator() != "" {
		return errs.New(errs.InvalidArgument, "separator applies only to key listings; add the parameter keys")
	}

	if r.has("recurse") {
		return s.listPairs(r)
	}
	if r.pathArg == "" {
		return errs.New(errs.InvalidArgument, "Missing key name")
	}

	key := r.keyPrefix() + r.pathArg
	spans := withLocks([]keys.Span{keys.One([]byte(key))})
	return s.blockingRead(r, func(ctx context.Context, stale bool) (keyResult, error) {
		list, revision, err := s.readKeys(ctx, []string{key}, stale)
		if err != nil {
			return keyResult{}, err
		}

		index := list[0].modifyIndex()
		if index == 0 {
			index, _, err = s.lastChange(ctx, spans, 0, revision)
		}
		return keyResult{index, revision, spans, func() error { return r.respondPairs(index, list) }}, err
	})
}

// listPairs responds with the keys under a prefix that the caller may read.
func (s *Door) listPairs(r *request) error {
	return s.blockingRead(r, func(ctx context.Context, stale bool) (keyResult, error) {
		ranges := s.visibleSpans(ctx, r.keyPrefix()+r.pathArg)
		list, revision, err := s.readTree(ctx, ranges, stale)
		if err != nil {
			return keyResult{}, err
		}

		spans, newest := withLocks(ranges), uint64(0)
		for _, ks := range list {
			newest = max(newest, ks.modifyIndex())
		}
		index, _, err := s.lastChange(ctx, spans, newest, revision)
		return keyResult{index, revision, spans, func() error { return r.respondPairs(index, list) }}, err
	})
}

// separator returns the parameter separator. Like Consul, it also accepts the misspelled name.
func (r *request) separator() string { return cmp.Or(r.get("separator"), r.get("seperator")) }

func (r *request) respondPairs(index uint64, list []*keyState) error {
	list = slices.DeleteFunc(list, func(ks *keyState) bool { return ks.value == nil })
	if len(list) == 0 {
		r.setQueryHeaders(index)
		r.w.WriteHeader(http.StatusNotFound) // clients expect no body
		return nil
	}

	if r.has("raw") && !r.has("recurse") {
		r.setQueryHeaders(index)
		r.w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		r.w.Header().Set("X-Content-Type-Options", "nosniff")
		r.w.Header().Set("Content-Security-Policy", "sandbox")
		_, _ = r.w.Write(list[0].value.Value)
		return nil
	}

	size := sizeOfPairs(list)
	if err := memory.FromContext(r.Context()).Cover(int64(size)); err != nil {
		return err
	}

	body := make([]byte, 0, base64.StdEncoding.EncodedLen(size))
	body = appendPairs(body, list, r.keyPrefix())
	if r.has("pretty") {
		return r.respondWithStatus(http.StatusOK, index, json.RawMessage(body))
	}
	r.writeJSON(http.StatusOK, index, append(body, '\n'))
	return nil
}

// listNames responds with the key names under a prefix. With a separator, each name is cut after the
// first separator that follows the prefix, and duplicates are dropped.
func (s *Door) listNames(r *request) error {
	separator := r.separator()
	return s.blockingRead(r, func(ctx context.Context, stale bool) (keyResult, error) {
		ranges := s.visibleSpans(ctx, r.keyPrefix()+r.pathArg)
		names, newest := []string{}, uint64(0)
		revision, err := s.scan(ctx, ranges, keys.RangeRequest{Stale: stale, KeysOnly: true}, func(kv *keys.KV) {
			newest = max(newest, kv.ModRevision)
			name := strings.TrimPrefix(string(kv.Key), r.keyPrefix())
			if at := strings.Index(name[len(r.pathArg):], separator); separator != "" && at >= 0 {
				name = name[:len(r.pathArg)+at+len(separator)]
			}
			if n := len(names); n == 0 || names[n-1] != name {
				names = append(names, name)
			}
		})
		if err != nil {
			return keyResult{}, err
		}

		spans := withLocks(ranges)
		index, _, err := s.lastChange(ctx, spans, newest, revision)
		return keyResult{index, revision, spans, func() error { return r.respondNames(index, names) }}, err
	})
}

func (r *request) respondNames(index uint64, names []string) error {
	if len(names) == 0 && r.pathArg != "" {
		r.setQueryHeaders(index)
		r.w.WriteHeader(http.StatusNotFound)
		return nil
	}
	return r.respond(index, names)
}

// putKey sets a key. The parameter cas makes the write conditional on the key's index, and acquire and
// release also lock or unlock the key.
func (s *Door) putKey(r *request) error {
	value, err := r.readAll(io.Discard)
	if err != nil {
		return err
	}
	if r.pathArg == "" {
		return errs.New(errs.InvalidArgument, "Missing key name")
	}

	op := keyOp{Verb: "set", Key: r.pathArg, Value: value, Flags: r.number("flags")}
	modes := 0
	if r.has("cas") {
		modes++
		op.Verb, op.Index = "cas", r.number("cas")
	}
	for name, verb := range map[string]string{"acquire": "lock", "release": "unlock"} {
		if r.has(name) {
			modes++
			op.Verb, op.Session = verb, r.get(name)
		}
	}
	if modes > 1 {
		return errs.New(errs.InvalidArgument, "Conflicting flags: want at most one of cas, acquire and release")
	}
	return s.respondKeyOp(r, op)
}

// runKeyOps validates ops and runs them with changeKeys. It adds the prefix of the request's datacenter
// to their keys, and removes it from the results.
func (s *Door) runKeyOps(r *request, ops []keyOp) (results []*pair, failed []opError, revision uint64, err error) {
	for i := range ops {
		op := &ops[i]
		if err := checkNotReserved(op.Key); err != nil {
			return nil, nil, 0, err
		}
		if err := op.validate(); err != nil {
			return nil, nil, 0, err
		}
		if op.Key == "" && !strings.HasSuffix(op.Verb, "-tree") {
			failed = append(failed, opError{OpIndex: i, What: "Must provide key"})
		}
		op.Key = r.keyPrefix() + op.Key
	}
	if len(failed) > 0 {
		return nil, failed, 0, nil
	}

	if slices.ContainsFunc(ops, isWrite) {
		if err := s.checkWritable(r.Context()); err != nil {
			return nil, nil, 0, err
		}
	}

	results, failed, revision, err = s.changeKeys(r.Context(), r.area, ops)
	for _, p := range results {
		p.Key = strings.TrimPrefix(p.Key, r.keyPrefix())
	}
	return results, failed, revision, err
}

func isWrite(op keyOp) bool {
	return !strings.HasPrefix(op.Verb, "get") && !strings.HasPrefix(op.Verb, "check-")
}

// respondKeyOp runs a single operation, and responds with whether its condition held.
func (s *Door) respondKeyOp(r *request, op keyOp) error {
	_, failed, revision, err := s.runKeyOps(r, []keyOp{op})
	if err != nil {
		return err
	}
	if len(failed) > 0 && failed[0].standaloneErr != nil {
		return failed[0].standaloneErr
	}
	return r.respond(revision, len(failed) == 0)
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
	return s.respondKeyOp(r, op)
}

// maxTxnOps is Consul's limit for the operations of a transaction.
const maxTxnOps = 128

// runTxn serves /v1/txn, which applies key operations atomically.
func (s *Door) runTxn(r *request) error {
	var body []struct {
		KV                            *keyOp
		Node, Service, Check, Session any
	}
	if err := r.readBody(&body); err != nil {
		return err
	}
	if len(body) > maxTxnOps {
		return errs.New(errs.TooLarge, "Transaction contains too many operations (%d > %d)", len(body), maxTxnOps)
	}
	ops := make([]keyOp, len(body))
	for i, item := range body {
		if item.KV == nil || item.Node != nil || item.Service != nil || item.Check != nil || item.Session != nil {
			return unsupportedError("operation " + strconv.Itoa(i) + ": transactions support only KV, not Node, Service, Check or Session")
		}
		ops[i] = *item.KV
	}

	results, failed, revision, err := s.runKeyOps(r, ops)
	if err != nil {
		return err
	}
	type result struct{ KV *pair }
	out := struct {
		Results []result
		Errors  []opError
	}{[]result{}, append([]opError{}, failed...)}
	for _, p := range results {
		out.Results = append(out.Results, result{p})
	}
	if len(failed) == 0 {
		return r.respond(revision, out)
	}
	return r.respondWithStatus(http.StatusConflict, revision, out)
}

package consul

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
	keys "nekoq/warehouse/api"
)

// keyOp is one operation on keys: what a request says, or one of many in a transaction.
type keyOp struct {
	tenancy
	Verb    string
	Key     string
	Value   []byte
	Flags   uint64
	Index   uint64
	Session string
}

// opError says which operation did not go, and why.
type opError struct {
	OpIndex int
	What    string
	alone   error // the response to this operation outside a transaction, if that is not false
}

// invalidOp is an error that a transaction reports for one of its operations.
type invalidOp struct{ error }

// mostTries is how often a change is made anew because somebody else was faster.
const mostTries = 20

// changeKeys carries operations out, all or none. It reads what they are about, works out what becomes
// of it, and writes that if nobody has changed it since. refused says which operations don't hold;
// then nothing is done.
func (s *Door) changeKeys(ctx context.Context, area string, ops []keyOp) (results []*pair, refused []opError, revision uint64, err error) {
	for try := range mostTries {
		w := work{s: s, area: area, now: map[string]*held{}, before: map[string]*held{}, sessions: map[string]*session{}}
		if err := w.readAll(ctx, ops); err != nil {
			return nil, nil, 0, err
		}
		for i := range ops {
			pairs, why, err := w.do(ctx, &ops[i])
			if invalid, ok := errors.AsType[invalidOp](err); ok {
				refused = append(refused, opError{i, errs.From(invalid.error).Message, invalid.error})
				continue
			}
			if err != nil {
				return nil, nil, 0, err
			}
			if why != "" {
				refused = append(refused, opError{OpIndex: i, What: why})
				continue
			}
			if err := w.reserve(ctx, pairs); err != nil {
				return nil, nil, 0, err
			}
			results = append(results, pairs...)
		}
		if len(refused) > 0 {
			return nil, refused, w.revision, nil
		}

		done, revision, err := w.commit(ctx)
		if err != nil {
			return nil, nil, 0, err
		}
		if done {
			for _, p := range results {
				if p.pending {
					p.ModifyIndex = revision
					if p.CreateIndex == 0 {
						p.CreateIndex = revision
					}
				}
			}
			return results, nil, revision, nil
		}
		results = nil
		if try > 2 {
			sleep.On(ctx, s.clock, time.Duration(try)*time.Millisecond)
		}
	}
	return nil, nil, 0, errs.New(errs.Unavailable, "the same keys were modified concurrently %d times in a row; try again", mostTries)
}

// work is one try.
type work struct {
	s           *Door
	area        string
	now, before map[string]*held // by key
	sessions    map[string]*session
	trees       []string // prefixes to delete
	revision    uint64
	response    int64 // bytes of the results so far
}

// maxTxnResponse bounds the results of a transaction, which may name the same keys many times.
const maxTxnResponse = 32 << 20

// reserve counts results before anything is written.
func (w *work) reserve(ctx context.Context, results []*pair) error {
	if w.response += memory.SizeOf(results); w.response > maxTxnResponse {
		return operation.ResponseTooLarge(maxTxnResponse, "read fewer keys in one transaction")
	}
	return memory.FromContext(ctx).Cover(w.response)
}

// readPart is how many keys are read at once: each takes three of the 128 operations that a
// transaction may have.
const readPart = 40

// readAll reads the keys that operations are about.
func (w *work) readAll(ctx context.Context, ops []keyOp) error {
	var names []string
	for i := range ops {
		if !strings.HasSuffix(ops[i].Verb, "-tree") && !slices.Contains(names, ops[i].Key) {
			names = append(names, ops[i].Key)
		}
	}

	for part := range slices.Chunk(names, readPart) {
		list, revision, err := w.s.readKeys(ctx, part, false)
		if err != nil {
			return err
		}
		w.revision = revision
		for _, h := range list {
			w.remember(h)
		}
	}
	return nil
}

func (w *work) remember(h *held) *held {
	if w.now[h.key] == nil {
		before := *h
		w.before[h.key], w.now[h.key] = &before, h
		if w.inDeletedTree(h.key) {
			h.value, h.lock, h.about = nil, nil, about{}
		}
	}
	return w.now[h.key]
}

func (w *work) inDeletedTree(key string) bool {
	return slices.ContainsFunc(w.trees, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

// do carries one operation out in memory. why says why it doesn't hold.
func (w *work) do(ctx context.Context, op *keyOp) (out []*pair, why string, err error) {
	switch op.Verb {
	case "get-tree", "delete-tree":
		return w.doTree(ctx, op)
	case "check-session", "lock", "unlock", "set", "cas", "get", "get-or-empty", "check-index", "check-not-exists", "delete", "delete-cas":
	default:
		return nil, "", invalidOp{errs.Invalid("Verb", op.Verb, "set, cas, lock, unlock, get, get-tree, get-or-empty, check-index, check-session, check-not-exists, delete, delete-cas or delete-tree")}
	}

	h := w.now[op.Key]
	have := h.modified()
	switch op.Verb {
	case "get":
		if h.value == nil {
			return nil, fmt.Sprintf("key %q doesn't exist", op.Key), nil
		}
		return []*pair{h.pair()}, "", nil
	case "get-or-empty":
		if h.value == nil {
			return []*pair{{Key: op.Key}}, "", nil
		}
		return []*pair{h.pair()}, "", nil
	case "check-index":
		if have != op.Index || have == 0 {
			return nil, fmt.Sprintf("current modify index %d does not match %d of key %q", have, op.Index, op.Key), nil
		}
		return h.withoutValue(), "", nil
	case "check-not-exists":
		if h.value != nil {
			why = fmt.Sprintf("key %q exists", op.Key)
		}
		return nil, why, nil
	case "check-session":
		h.lockMatters = true
		if h.session() != op.Session || h.value == nil {
			return nil, fmt.Sprintf("failed session check for key %q, current session %q", op.Key, h.session()), nil
		}
		return h.withoutValue(), "", nil
	case "delete", "delete-cas":
		if op.Verb == "delete-cas" && h.value != nil && (have != op.Index || have == 0) {
			return nil, fmt.Sprintf("failed to delete key %q, index is stale", op.Key), nil
		}
		h.value, h.lock, h.about = nil, nil, about{}
		return nil, "", nil
	case "cas":
		if have != op.Index || have == 0 && h.value != nil {
			return nil, fmt.Sprintf("failed to set key %q, index is stale", op.Key), nil
		}
	case "lock", "unlock":
		why, err := w.turnLock(ctx, h, op)
		if why != "" || err != nil {
			return nil, why, err
		}
	}

	h.set(op)
	return h.withoutValue(), "", nil
}

// withoutValue is the result of a write or a check.
func (h *held) withoutValue() []*pair {
	p := h.pair()
	p.Value = nil
	return []*pair{p}
}

// set gives a key its value. While a session holds it that takes its keys along, it hangs on the
// session's lease.
func (h *held) set(op *keyOp) {
	v := keys.KV{Value: op.Value}
	if h.value != nil {
		v.CreateRevision = h.value.CreateRevision
	}
	if h.lock != nil && h.about.Delay == keyGoes {
		v.Lease = h.lock.Lease
	}
	h.value, h.about.Flags = &v, op.Flags
}

// keyGoes marks a key that is deleted with its session.
const keyGoes = -1

// turnLock takes a key for a session, or gives it free.
func (w *work) turnLock(ctx context.Context, h *held, op *keyOp) (why string, err error) {
	if op.Session == "" {
		return "", invalidOp{errs.New(errs.InvalidArgument, "missing session for key %q", op.Key)}
	}
	h.lockMatters = true
	if op.Verb == "unlock" {
		if h.session() != op.Session {
			return fmt.Sprintf("failed to unlock key %q: lock isn't held, or held by another session", op.Key), nil
		}
		h.lock, h.about.Session, h.about.Delay = nil, "", 0
		return "", nil
	}

	by := w.sessions[op.Session]
	if by == nil {
		if by, err = w.s.findSession(ctx, w.area, op.Session); err != nil {
			return "", err
		}
		if by == nil {
			return "", invalidOp{errs.New(errs.Unavailable, "invalid session %q: it is unknown or has expired", op.Session)}
		}
		w.sessions[op.Session] = by
	}
	switch held := h.session(); {
	case held == op.Session:
		return "", nil
	case held != "":
		return fmt.Sprintf("failed to lock key %q: lock is already held", op.Key), nil
	}
	delayed, err := w.s.isDelayed(ctx, h)
	if err != nil || delayed {
		return fmt.Sprintf("failed to lock key %q due to lock delay", op.Key), err
	}

	h.lock = &keys.KV{Value: []byte(op.Session), Lease: by.lease()}
	h.about.Locks++
	h.about.Session, h.about.Delay = op.Session, min(by.LockDelay, longestDelay).Milliseconds()
	if by.Behavior == "delete" {
		h.about.Delay = keyGoes
	}
	return "", nil
}

// isDelayed tells whether a key stays locked for a while because its session ended without giving
// it free: the holder may not have noticed yet.
func (s *Door) isDelayed(ctx context.Context, h *held) (bool, error) {
	if h.about.Session == "" || h.about.Delay <= 0 || h.lock != nil {
		return false, nil
	}
	past, err := s.calls.history(ctx, &keys.HistoryRequest{Key: []byte(lockKeys + h.key), Limit: 1})
	if err != nil || len(past.Items) == 0 || !past.Items[0].Deleted {
		return false, err // it is long ago
	}
	ended := time.Unix(0, past.Items[0].Modified)
	return s.clock.Now().Before(ended.Add(time.Duration(h.about.Delay) * time.Millisecond)), nil
}

func (w *work) doTree(ctx context.Context, op *keyOp) (out []*pair, why string, err error) {
	if op.Verb == "delete-tree" {
		w.trees = append(w.trees, op.Key)
		for key, h := range w.now {
			if strings.HasPrefix(key, op.Key) {
				h.value, h.lock, h.about = nil, nil, about{}
			}
		}
		return nil, "", nil
	}

	list, revision, err := w.s.readTree(ctx, op.Key, false)
	if err != nil {
		return nil, "", err
	}
	w.revision = revision
	for _, h := range list {
		w.remember(h)
	}
	for _, key := range slices.Sorted(maps.Keys(w.now)) { // with the changes of earlier operations
		if p := w.now[key].pair(); p != nil && strings.HasPrefix(key, op.Key) {
			out = append(out, p)
		}
	}
	return out, "", nil
}

// commit writes what has changed, if all that was read still holds.
func (w *work) commit(ctx context.Context) (done bool, revision uint64, err error) {
	p := plan{}
	var deleted []keys.Span
	for _, prefix := range w.trees {
		deleted = append(deleted, treeSpans(prefix)...)
	}

	for key, h := range w.now {
		p.expects(w.before[key], h.lockMatters)
		if h.value == nil && w.inDeletedTree(key) {
			continue
		}
		p.write(w.before[key], h)
		for _, name := range []string{key, aboutKeys + key, lockKeys + key} { // it was set after its tree was deleted
			deleted = without(deleted, name)
		}
	}
	for id, by := range w.sessions {
		p.txn.If = append(p.txn.If, keys.Compare{Span: keys.One([]byte(sessionKeys + id)), Target: keys.CompareCreate, Number: int64(by.CreateIndex)})
	}
	for _, sp := range deleted {
		p.txn.Then = append(p.txn.Then, keys.Op{Delete: &keys.DeleteOp{Span: sp}})
	}

	if len(p.txn.Then) == 0 {
		if len(w.now) < 2 {
			return true, w.revision, nil
		}
		// All that was read must have been so at one moment.
		p.txn.Then = []keys.Op{{Range: &keys.RangeRequest{Span: p.txn.If[0].Span, KeysOnly: true}}}
	}

	res, err := w.s.calls.txn(ctx, &p.txn)
	if errs.Has(err, errs.LeaseNotFound) {
		return false, 0, nil // a session has just ended, and its locks with it
	}
	if err != nil {
		return false, 0, err
	}
	return res.Succeeded, res.Revision, nil
}

package table

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/warehouse/api"
)

// MaxTxnOps is the hard limit on the operations or conditions at one level of a transaction, regardless
// of the configuration.
const MaxTxnOps = 10_000

// MaxTxnResponseBytes limits the keys and values that a write transaction returns.
// maxSessionResponseBytes applies instead within a session, which stores the response for retries.
const (
	MaxTxnResponseBytes     = 32 << 20
	maxSessionResponseBytes = 1 << 20
)

// Counter counts the keys of a range at the latest revision. countIndex and Counts implement it.
type Counter interface {
	Count(r state.Reader, start, end []byte) uint64
}

// Branch holds the operations that a transaction's conditions selected: either Then or Else.
type Branch struct {
	succeeded bool
	ops       []api.Op
	nested    []*Branch // indexed like ops; set only for nested transactions
}

// Succeeded reports whether the conditions hold.
func (b *Branch) Succeeded() bool { return b.succeeded }

// ChooseBranch checks the fencing tokens and evaluates the conditions of t, including nested
// transactions, before anything is written.
func ChooseBranch(r state.Reader, t *api.Txn) (*Branch, error) {
	if err := checkTokens(r, t.Holding); err != nil {
		return nil, err
	}

	b := &Branch{succeeded: true, ops: t.Then}
	for i := range t.If {
		ok, err := evalCondition(r, &t.If[i])
		if err != nil {
			return nil, err
		}
		if !ok {
			b.succeeded = false
			b.ops = t.Else
			break
		}
	}

	for i := range b.ops {
		if b.ops[i].Txn == nil {
			continue
		}
		if b.nested == nil {
			b.nested = make([]*Branch, len(b.ops))
		}
		var err error
		if b.nested[i], err = ChooseBranch(r, b.ops[i].Txn); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// mayPut reports whether a branch of t that can run has a put. The release of a lock has none.
func mayPut(t *api.Txn) bool {
	puts := func(op api.Op) bool { return op.Put != nil || (op.Txn != nil && mayPut(op.Txn)) }
	return slices.ContainsFunc(t.Then, puts) || (len(t.If) > 0 && slices.ContainsFunc(t.Else, puts))
}

// evalCondition reports whether c holds for every key in its span. An empty span is treated as a missing
// key, whose numeric attributes are 0 and which fails every value comparison.
func evalCondition(r state.Reader, c *api.Compare) (bool, error) {
	if c.Single() {
		rec, ok, err := Latest(r, c.Key)
		if err != nil {
			return false, err
		}
		return compareRecord(c, &rec, ok), nil
	}

	start, end := c.Bounds()
	nonEmpty := false
	all := true
	err := VisibleRange(r, start, end, func(_ []byte, rec *Record) bool {
		nonEmpty = true
		all = compareRecord(c, rec, true /* exists */)
		return all
	})
	if err != nil || nonEmpty {
		return all, err
	}
	return compareRecord(c, &Record{}, false /* exists */), nil
}

func compareRecord(c *api.Compare, rec *Record, exists bool) bool {
	var order int
	switch c.Target {
	case api.CompareValue:
		if !exists {
			return false
		}
		order = bytes.Compare(rec.Value, c.Value)
	default:
		have := [...]uint64{
			api.CompareVersion: rec.Version, api.CompareCreate: rec.CreateRevision,
			api.CompareMod: rec.ModRevision, api.CompareLease: rec.Lease,
		}[c.Target]
		order = cmp.Compare(int64(have), c.Number)
	}

	switch c.Result {
	case api.Equal:
		return order == 0
	case api.Greater:
		return order > 0
	case api.Less:
		return order < 0
	}
	return order != 0
}

// TokenPrefix returns the prefix of the claims on a lock or election. Each holder or waiter has one
// claim, a key whose create revision is its fencing token.
func TokenPrefix(kind api.TokenKind, name string) []byte {
	return append(append(ClaimsPrefix(kind), name...), 0)
}

// ClaimsPrefix returns the key prefix of all locks or of all elections.
func ClaimsPrefix(kind api.TokenKind) []byte {
	if kind == api.TokenElection {
		return []byte(SystemPrefix + "elections/")
	}
	return []byte(SystemPrefix + "locks/")
}

// checkTokens returns an error if one of the fencing tokens is stale.
func checkTokens(r state.Reader, tokens []api.Token) error {
	for i := range tokens {
		t := &tokens[i]
		have, err := currentToken(r, t)
		if err != nil {
			return err
		}

		if have == t.Token && have != 0 {
			continue
		}

		e := errs.New(errs.StaleToken, "token: %q is not held with token %d; the current token is %d", t.Name, t.Token, have)
		if have == 0 {
			e = errs.New(errs.StaleToken, "token: %q is not held with token %d; it has no holder", t.Name, t.Token)
		}
		return e.With(errs.Detail{Field: "token", Value: strconv.FormatUint(t.Token, 10), Limit: strconv.FormatUint(have, 10)})
	}
	return nil
}

// currentToken returns the fencing token of a lock, election or key, or 0 if it is not held. The claim
// with the lowest create revision holds a lock or election.
func currentToken(r state.Reader, t *api.Token) (uint64, error) {
	if t.Kind == api.TokenKey {
		rec, _, err := Latest(r, []byte(t.Name))
		return rec.CreateRevision, err
	}
	prefix := TokenPrefix(t.Kind, t.Name)
	oldest := uint64(0)
	err := rangeLatest(r, prefix, api.PrefixEnd(prefix), func(_ []byte, rec *Record) bool {
		if oldest == 0 || rec.CreateRevision < oldest {
			oldest = rec.CreateRevision
		}
		return true
	})
	return oldest, err
}

// check validates the branch before anything is written. It adds the writes to g and the estimated size
// of the response to respBytes.
func (b *Branch) check(tx *state.Tx, m Meta, g *growth, respBytes *int) error {
	for i := range b.ops {
		var err error
		switch o := &b.ops[i]; {
		case o.Range != nil:
			if err = checkRange(tx, m, o.Range, respBytes); err == nil {
				*respBytes += g.extraResponseBytes(o.Range)
			}
		case o.Put != nil:
			err = checkPut(tx, o.Put, g, respBytes)
		case o.Delete != nil:
			start, end := o.Delete.Bounds()
			err = VisibleRange(tx, start, end, func(k []byte, rec *Record) bool {
				g.removeOnce(k, len(rec.Value))
				if o.Delete.Prev {
					*respBytes += len(k) + len(rec.Value)
				}
				return !g.tooLarge()
			})
		case o.Txn != nil:
			err = b.nested[i].check(tx, m, g, respBytes)
		}

		if err != nil {
			return err
		}
	}
	return nil
}

func checkRange(tx *state.Tx, m Meta, req *api.RangeRequest, respBytes *int) error {
	if err := m.CheckQuery(req); err != nil || req.CountOnly {
		return err
	}

	rev := cmp.Or(req.Revision, m.Revision)
	n := int64(0)

	if hasFilters(req) || (req.Limit > 0 && needsSort(req)) { // the result is not simply the first keys
		if *respBytes > MaxTxnResponseBytes {
			return nil
		}
		q := Query{R: tx, Meta: m, Counts: liveCounts(tx)}
		res, err := q.Range(req, func(b []byte) []byte { return b })
		for i := range res.Items {
			*respBytes += len(res.Items[i].Key) + len(res.Items[i].Value)
		}
		return err
	}

	start, end := req.Bounds()
	return VisibleRangeAt(tx, m, start, end, rev, func(k []byte, rec *Record) bool {
		n++
		*respBytes += len(k)
		if !req.KeysOnly {
			*respBytes += len(rec.Value)
		}
		return *respBytes <= MaxTxnResponseBytes && (req.Limit == 0 || n < req.Limit)
	})
}

func checkPut(tx *state.Tx, p *api.PutOp, g *growth, respBytes *int) error {
	if err := checkSize(p.Key, p.Value); err != nil {
		return err
	}

	rec, ok, err := Latest(tx, p.Key)
	if err != nil {
		return err
	}
	if (p.IgnoreValue || p.IgnoreLease) && !ok {
		return errs.New(errs.NotFound, "key: %q does not exist, so its value or lease cannot be kept", p.Key).
			With(errs.Detail{Field: "key", Value: string(p.Key)})
	}

	c := PutCommand{Key: p.Key, TTL: p.TTL, Lease: p.Lease}
	if err := checkLease(tx, &c); err != nil {
		return err
	}

	size := len(p.Value)
	if p.IgnoreValue {
		size = len(rec.Value)
	}
	if p.Prev && ok {
		*respBytes += len(p.Key) + len(rec.Value)
	}

	g.put(p.Key, size, ok, len(rec.Value))
	g.txnPuts = append(g.txnPuts, pendingPut{p.Key, size, len(rec.Value), ok})
	return nil
}

// pendingPut is a put that later operations of the same transaction will see.
type pendingPut struct {
	key           []byte
	size, oldSize int // value sizes in bytes
	existed       bool
}

// extraResponseBytes returns an upper bound on the bytes that the transaction's earlier puts add to the
// result of a range.
func (g *growth) extraResponseBytes(req *api.RangeRequest) int {
	if req.CountOnly || req.Revision != 0 {
		return 0
	}

	start, end := req.Bounds()
	partial := req.Limit > 0 || hasFilters(req) // the old version may not have been counted
	sum := 0
	largest := 0
	for i := range g.txnPuts {
		p := &g.txnPuts[i]
		n := 0
		if bytes.Compare(p.key, start) < 0 || (end != nil && bytes.Compare(p.key, end) >= 0) {
			continue
		}

		if !p.existed || partial {
			n = len(p.key)
		}
		switch {
		case req.KeysOnly:
		case partial:
			n += p.size
		default:
			n += max(p.size-p.oldSize, 0)
		}
		sum += n
		largest = max(largest, n)
	}

	if req.Limit > 0 && int64(len(g.txnPuts)) > req.Limit {
		sum = min(sum, int(req.Limit)*largest)
	}
	return sum
}

// requireSucceeded rejects a cross-service transaction if the conditions of its key-value step were false.
func requireSucceeded(_ *command.Command, result []byte) error {
	t, err := record.Decode[TxnResult](result)
	if err == nil && !t.Succeeded {
		err = errs.New(errs.FailedPrecond, "if: the conditions are not met").With(errs.Detail{Field: "if"})
	}
	return err
}

func applyTxn(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	stored, err := record.Decode[Txn](cmd.Payload)
	if err != nil {
		return nil, err
	}
	t := api.Txn(stored)
	if err := checkScans(tx, &t); err != nil {
		return nil, err
	}

	w, err := newWriter(tx, cmd.Time, cmd.Actor)
	if err != nil {
		return nil, err
	}
	b, err := ChooseBranch(tx, &t)
	if err != nil {
		return nil, err
	}

	// Check everything, including the size of the response, before writing.
	before := w.meta
	before.Revision--
	g := growth{w: &w}
	respBytes := 0
	if err := b.check(tx, before, &g, &respBytes); err != nil {
		return nil, err
	}

	maxBytes := MaxTxnResponseBytes
	if cmd.Session != 0 {
		maxBytes = maxSessionResponseBytes
	}
	if respBytes > maxBytes {
		return nil, TooLarge(errs.ResponseField, respBytes, int64(maxBytes))
	}
	if err := g.check(); err != nil {
		return nil, err
	}

	res, err := b.run(&w)
	if err != nil {
		return nil, err
	}
	if w.sub > 0 {
		w.finish()
	}
	return record.Encode((*TxnResult)(&res)), nil
}

// revision returns the key revision that the next operation sees. It advances with the transaction's first change.
func (w *writer) revision() uint64 {
	if w.sub > 0 {
		return w.meta.Revision
	}
	return w.meta.Revision - 1
}

func (b *Branch) run(w *writer) (api.TxnResult, error) {
	res := api.TxnResult{Succeeded: b.succeeded, Ops: make([]api.OpResult, len(b.ops))}
	for i := range b.ops {
		var err error
		out := &res.Ops[i]
		switch o := &b.ops[i]; {
		case o.Range != nil:
			m := w.meta
			m.Revision = w.revision()
			q := Query{R: w.tx, Meta: m, Counts: liveCounts(w.tx)}
			out.Range = new(api.RangeResult)
			*out.Range, err = q.Range(o.Range, bytes.Clone)
		case o.Put != nil:
			out.Put, err = w.putOp(o.Put)
		case o.Delete != nil:
			out.Delete, err = w.deleteOp(o.Delete)
		case o.Txn != nil:
			out.Txn = new(api.TxnResult)
			*out.Txn, err = b.nested[i].run(w)
		}
		if err != nil {
			return res, err
		}

		out.Revision = w.revision()
	}

	res.Revision = w.revision()
	return res, nil
}

func (w *writer) putOp(p *api.PutOp) (*api.PutResult, error) {
	old, prev, err := latestRow(w.tx, p.Key)
	if err != nil {
		return nil, err
	}

	value := p.Value
	if p.IgnoreValue {
		value = prev.Value
	}
	lease := prev.Lease
	if !p.IgnoreLease {
		lease = w.assignLease(&PutCommand{Key: p.Key, TTL: p.TTL, Lease: p.Lease}, prev.Lease)
	}

	out := &api.PutResult{}
	if old != nil && p.Prev {
		kv := NewKV(p.Key, &prev)
		kv.Value = bytes.Clone(kv.Value)
		out.Prev = &kv
	}

	r := w.put(p.Key, value, lease, old, &prev)
	out.CreateRevision = r.CreateRevision
	out.Version = r.Version
	out.Lease = lease
	return out, nil
}

// foundRow is a row to delete.
type foundRow struct {
	key, row []byte
	rec      Record
}

func (w *writer) deleteOp(d *api.DeleteOp) (*api.DeleteResult, error) {
	out := &api.DeleteResult{}
	start, end := d.Bounds()

	// Collect all rows before deleting any.
	var rows []foundRow
	var decodeErr error
	err := forEachVisible(start, end, func(start, end []byte) error {
		w.tx.Scan(TableKV, start, end, func(k, v []byte) bool {
			f := foundRow{key: bytes.Clone(k), row: v}
			if f.rec, decodeErr = DecodeRecord(v); decodeErr != nil {
				return false
			}
			rows = append(rows, f)
			return true
		})
		return decodeErr
	})
	if err != nil {
		return nil, err
	}

	for i := range rows {
		f := &rows[i]
		if d.Prev {
			kv := NewKV(f.key, &f.rec)
			kv.Value = bytes.Clone(kv.Value)
			out.Prev = append(out.Prev, kv)
		}
		w.remove(f.key, f.row, &f.rec)
	}

	out.Deleted = uint64(len(rows))
	return out, nil
}

// ReadOnly executes a branch that contains no writes. It uses clone to copy keys and values out of the state.
func (b *Branch) ReadOnly(q *Query, clone func([]byte) []byte) (api.TxnResult, error) {
	res := api.TxnResult{Succeeded: b.succeeded, Ops: make([]api.OpResult, len(b.ops))}
	res.Revision = q.Meta.Revision
	for i := range b.ops {
		out := &res.Ops[i]
		out.Revision = q.Meta.Revision

		if b.ops[i].Txn != nil {
			t, err := b.nested[i].ReadOnly(q, clone)
			if err != nil {
				return res, err
			}
			out.Txn = &t
			continue
		}

		if err := q.Meta.CheckQuery(b.ops[i].Range); err != nil {
			return res, err
		}
		r, err := q.Range(b.ops[i].Range, clone)
		if err != nil {
			return res, err
		}

		out.Range = &r
	}
	return res, nil
}

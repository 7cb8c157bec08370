package table

import (
	"bytes"
	"strconv"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/state"
	"nekoq/services/watch"
	"nekoq/warehouse/api"
)

// Change is the event of watch.TopicKV. Row is the encoded record, or nil if it is larger than
// MaxEventRow. Watchers read such records from the history, which keeps the event ring small.
type Change struct {
	Kind     ChangeKind
	Sub      uint32
	Revision uint64 // key revision
	Prev     uint64 // previous mod revision; 0 if none
	Key      []byte
	Row      []byte
}

// MaxEventRow is the largest record that an event carries, in bytes.
const MaxEventRow = 8 << 10

// Register declares the tables and appliers of the key-value store, and the hook that deletes keys when
// their lease ends.
func Register(reg *state.Registry, leases *leasetable.Owners) {
	reg.Table(TableKV, "warehouse_kv")
	reg.Table(TableHist, "warehouse_hist")
	reg.Table(TableLog, "warehouse_log")
	reg.Table(TableMeta, "warehouse_meta")
	reg.Table(TableQuota, "warehouse_quota")
	reg.Versioned(TableQuota, func(row []byte) (any, error) {
		q, err := decodeQuota(quotaKey(nil), row)
		return []uint64{q.MaxBytes, q.MaxKeys, q.MaxWatches, q.WriteRate}, err
	})
	reg.AddIndex(IndexCount, []state.TableID{TableKV}, newCountIndex)
	reg.Handle(KindPut, "warehouse_put", 1, applyPut)
	reg.Handle(KindDelete, "warehouse_delete", 1, applyDelete)
	reg.Handle(KindCompact, "warehouse_compact", 1, applyCompact)

	reg.Handle(KindSweep, "warehouse_sweep", 1, applySweep)
	reg.Handle(KindTxn, "warehouse_txn", 1, applyTxn)
	reg.JudgeStep(KindTxn, requireSucceeded)
	reg.Handle(KindQuota, "warehouse_quota", 1, applyQuota)
	reg.Handle(KindLimit, "warehouse_limit", 1, applyLimit)
	reg.Handle(KindRevert, "warehouse_revert", 1, statetable.WithCommand(applyRevert))
	state.Payload[RevertCommand](reg, KindRevert)
	reg.Handle(KindCopy, "warehouse_copy", 1, statetable.WithCommand(applyCopy))
	reg.Handle(KindImport, "warehouse_import", clusterversion.Migrations, statetable.WithCommand(applyImport))
	leases.OnRevoke(leasetable.OwnerWarehouse, deleteLeasedKeys)
	leases.Weigh(leasetable.OwnerWarehouse, weighKey)

	reg.Audited(KindPut, KindDelete, KindTxn, KindRevert, KindCopy, KindCompact, KindQuota, KindLimit, KindImport)
	reg.Unaudited("a sweep only carries out an earlier compaction", KindSweep)
	reg.OnRestored(skipRevisions)

	reg.Essential(KindDelete, KindCompact, KindSweep, KindQuota, KindLimit)
	state.EssentialIf(reg, KindTxn, func(_ *state.View, t *Txn) bool { return !mayPut((*api.Txn)(t)) })
}

// writer changes keys within one write transaction: all changes share one key
// revision.
type writer struct {
	tx         *state.Tx
	view       *state.View // replaces tx in a dry run, which only checks limits
	meta       Meta        // pending meta row; Revision is this transaction's
	time       int64
	actor      string
	sub        uint32
	quotas     []Quota  // pending state of the affected quotas
	idleLeases []uint64 // leases that lost a key and may need closing

	lastKey    []byte // the argument of the last loadQuotas
	lastQuotas []int  // its result

	changes []Change // backs many events with one allocation
}

// newWriter returns the writer for a client's command, or an error during a migration. Appliers call it
// before they read keys, so that a write without effect is rejected too.
func newWriter(tx *state.Tx, time int64, actor string) (writer, error) {
	if err := migrationtable.CheckKeysWritable(tx); err != nil {
		return writer{}, err
	}
	return newHookWriter(tx, time, actor)
}

// newHookWriter is newWriter for hooks, which cannot reject their command.
func newHookWriter(tx *state.Tx, time int64, actor string) (writer, error) {
	m, err := ReadMeta(tx)
	m.Revision++
	return writer{tx: tx, meta: m, time: time, actor: actor}, err
}

// updateUsage records a key's change in the count index and in its quotas. keys and size are deltas. It
// must be called before the row is written; see countIndex.resize.
func (w *writer) updateUsage(key []byte, keys, size int64) {
	w.tx.Index(IndexCount).(*countIndex).resize(key, size)
	w.updateQuotas(key, keys, size)
}

// finish writes the meta row and the quotas, and closes idle leases. It is called once, and only if something changed.
func (w *writer) finish() {
	w.tx.Put(TableMeta, metaKey, w.meta.encode())
	for i := range w.quotas {
		w.quotas[i].write(w.tx)
	}
	for _, id := range w.idleLeases {
		leasetable.CloseIdle(w.tx, id)
	}
}

// put writes a new version of key. old and prev are the current row and its decoded record, as latestRow
// returns them. If old is nil, the key is new and prev is ignored.
func (w *writer) put(key, value []byte, lease uint64, old []byte, prev *Record) Record {
	if old == nil {
		prev = nil
	}

	r := Record{
		CreateRevision: w.meta.Revision, ModRevision: w.meta.Revision, Version: 1, Lease: lease,
		StoreRevision: w.tx.Next(), Created: w.time, Modified: w.time,
		Actor: []byte(w.actor), Value: value,
	}
	l := LogRow{Kind: Put}
	if prev != nil {
		r.CreateRevision = prev.CreateRevision
		r.Version = prev.Version + 1
		r.Created = prev.Created
		l.Prev = prev.ModRevision
		l.old = old
	}

	size := len(key) + recordOverhead + len(w.actor) + len(value)
	if prev == nil {
		size += historySize(key, &l, nil) // small, so all rows share one allocation
	} else {
		size += 2 * (len(prev.links) + maxLinkBytes)
	}

	a := arena{b: make([]byte, 0, size)}
	l.Key = a.add(key)
	if prev != nil {
		r.links = a.build(func(b []byte) []byte {
			b = appendLink(b, r.ModRevision-prev.ModRevision, w.sub)
			if prev.Version%checkpointInterval == 0 {
				return b // prev gets a checkpoint, so the chain ends there
			}
			return append(b, prev.links...)
		})
	}

	row := a.build(func(b []byte) []byte { return appendRecord(b, &r) })

	// Update the counts before writing the row.
	if prev != nil {
		w.meta.Bytes -= uint64(len(key) + len(prev.Value))
		w.updateUsage(key, 0, int64(len(value)-len(prev.Value)))
	} else {
		w.meta.Keys++
		w.updateUsage(key, 1, int64(len(key)+len(value)))
	}
	w.meta.Bytes += uint64(len(key) + len(value))

	w.tx.Put(TableKV, l.Key, row)
	w.audit(state.SetAction(prev != nil), l.Key, prev, value)
	w.writeHistory(a, &l, prev)
	w.emit(&l, row)
	return r
}

// remove deletes an existing key and detaches it from its lease. Its record moves to the log, along with a
// tombstone that records who deleted it and when.
func (w *writer) remove(key, old []byte, prev *Record) {
	l := w.buildDeletion(&arena{}, key, old, prev)
	w.deleteLatest(&l, prev)
	w.writeHistory(arena{}, &l, prev)
	w.emit(&l, l.tombstone)
	w.detachLease(key, prev.Lease)
}

// buildDeletion audits a key's deletion and returns its log row. The key and the tombstone, which the
// event retains, are allocated from a.
func (w *writer) buildDeletion(a *arena, key, old []byte, prev *Record) LogRow {
	t := Record{
		CreateRevision: w.meta.Revision, ModRevision: w.meta.Revision, StoreRevision: w.tx.Next(),
		Created: w.time, Modified: w.time, Deleted: true, Actor: []byte(w.actor),
	}
	l := LogRow{Kind: Delete, Prev: prev.ModRevision, old: old}
	a.reserve(len(key) + recordOverhead + len(w.actor))
	l.Key = a.add(key)
	l.tombstone = a.build(func(b []byte) []byte { return appendRecord(b, &t) })
	w.audit(state.Deleted, l.Key, prev, nil)
	return l
}

// audit records a key's change in the audit log. prev is nil for a new key. System keys are omitted,
// because they are short-lived claims on locks and elections.
func (w *writer) audit(action string, key []byte, prev *Record, value []byte) {
	if bytes.HasPrefix(key, systemPrefix) {
		w.tx.Note(state.Note{})
		return
	}
	n := state.Note{Kind: "key", Name: key, Action: action, By: w.actor, After: value}
	if prev != nil {
		n.Before = prev.Value
	}
	w.tx.Note(n)
}

// deleteLatest removes the key from TableKV and updates the counts.
func (w *writer) deleteLatest(l *LogRow, prev *Record) {
	size := len(l.Key) + len(prev.Value)
	w.updateUsage(l.Key, -1, -int64(size))
	w.tx.DeleteFound(TableKV, l.Key)
	w.meta.Keys--
	w.meta.Bytes -= uint64(size)
}

// historySize returns an upper bound on the bytes that writeHistory writes.
func historySize(key []byte, l *LogRow, prev *Record) int {
	n := logOverhead + len(key) + len(l.tombstone) + len(l.old)
	if needsCheckpoint(l.Kind, prev) {
		n += checkpointSize(key, prev.links)
	}
	return n
}

// needsCheckpoint reports whether the record that a change supersedes gets a checkpoint in TableHist.
func needsCheckpoint(kind ChangeKind, prev *Record) bool {
	return prev != nil && (kind == Delete || prev.Version%checkpointInterval == 0)
}

// writeHistory writes a change's log row and, if needed, a checkpoint for the superseded record. The rows
// use the spare capacity of a, or else a new allocation. Callers leave no capacity for a superseded
// record, because the event shares a's buffer and would keep it in memory.
func (w *writer) writeHistory(a arena, l *LogRow, prev *Record) {
	l.Revision = w.meta.Revision
	l.Sub = w.sub
	a.reserve(historySize(l.Key, l, prev))
	if needsCheckpoint(l.Kind, prev) {
		w.writeCheckpoint(&a, l, prev)
	}
	w.writeLog(&a, l)
}

func (w *writer) writeCheckpoint(a *arena, l *LogRow, prev *Record) {
	cp := checkpoint{mod: l.Prev, create: prev.CreateRevision, pos: l.position(), links: prev.links}
	k := a.build(func(b []byte) []byte { return appendHistKey(b, l.Key, cp.mod) })
	v := a.build(cp.append)
	w.tx.Put(TableHist, k, v)
	w.countHistory(l, len(k)+len(v))
}

func (w *writer) writeLog(a *arena, l *LogRow) {
	k := a.build(func(b []byte) []byte { return appendLogKey(b, l.Revision, l.Sub) })
	v := a.build(l.append)
	w.tx.Put(TableLog, k, v)
	w.countHistory(l, len(k)+len(v))
}

// emit notifies watchers of a change that wrote row, and advances the sub-revision.
func (w *writer) emit(l *LogRow, row []byte) {
	if len(w.changes) == cap(w.changes) {
		w.changes = make([]Change, 0, 1)
	}
	key := l.Key
	if len(row) > MaxEventRow {
		// The key shares the row's allocation, so a queued event would otherwise keep the whole row in memory.
		key = bytes.Clone(key)
		row = nil
	}
	w.changes = append(w.changes, Change{Kind: l.Kind, Sub: l.Sub, Revision: l.Revision, Prev: l.Prev, Key: key, Row: row})
	w.tx.Emit(watch.TopicKV, key, &w.changes[len(w.changes)-1])
	w.sub++
}

// arena carves slices out of one allocation. Their capacity is clipped, so appending to a slice cannot
// overwrite the next.
type arena struct {
	b        []byte
	minAlloc int // minimum size of an allocation
}

// reserve starts a new allocation unless n more bytes fit.
func (a *arena) reserve(n int) {
	if cap(a.b)-len(a.b) < n {
		a.b = make([]byte, 0, max(n, a.minAlloc))
	}
}

// build returns the bytes that appendTo appends to the arena.
func (a *arena) build(appendTo func([]byte) []byte) []byte {
	n := len(a.b)
	a.b = appendTo(a.b)
	return a.b[n:len(a.b):len(a.b)]
}

func (a *arena) add(p []byte) []byte {
	n := len(a.b)
	a.b = append(a.b, p...)
	return a.b[n:len(a.b):len(a.b)]
}

func checkSize(key, value []byte) error {
	if len(key) == 0 {
		return errs.Invalid("key", "", "1 to "+strconv.Itoa(MaxKey)+" bytes")
	}
	if len(key) > MaxKey {
		return TooLarge("key", len(key), MaxKey)
	}
	if len(value) > MaxValue {
		return TooLarge("value", len(value), MaxValue)
	}
	return nil
}

// TooLarge returns the error for a field whose size exceeds its limit.
func TooLarge(field string, size int, limit int64) error {
	return errs.New(errs.TooLarge, "%s: %d bytes, over the limit of %d", field, size, limit).
		With(errs.Detail{Field: field, Value: strconv.Itoa(size) + " bytes", Limit: strconv.FormatInt(limit, 10) + " bytes"})
}

// latestRow returns a key's row in TableKV and the decoded record. row is nil if the key does not exist.
func latestRow(r state.Reader, key []byte) (row []byte, rec Record, err error) {
	row, ok := r.Get(TableKV, key)
	if !ok {
		return nil, Record{}, nil
	}
	rec, err = DecodeRecord(row)
	return row, rec, err
}

func applyPut(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	c, err := DecodePut(cmd.Payload)
	if err != nil {
		return nil, err
	}
	if err := checkSize(c.Key, c.Value); err != nil {
		return nil, err
	}
	w, err := newWriter(tx, cmd.Time, cmd.Actor)
	if err != nil {
		return nil, err
	}

	// Check the precondition and the lease.
	old, prev, err := latestRow(tx, c.Key)
	if err != nil {
		return nil, err
	}
	if err := CheckRevision(c.IfRevision, prev.ModRevision); err != nil {
		return nil, err
	}
	if err := checkLease(tx, &c); err != nil {
		return nil, err
	}

	// Check the limits and quotas.
	g := growth{w: &w}
	g.put(c.Key, len(c.Value), old != nil, len(prev.Value))
	if err := g.check(); err != nil {
		return nil, err
	}

	lease := w.assignLease(&c, prev.Lease)
	r := w.put(c.Key, c.Value, lease, old, &prev)
	w.finish()

	return WriteResult{
		Revision: r.ModRevision, CreateRevision: r.CreateRevision, Version: r.Version,
		Lease: lease, PrevRevision: prev.ModRevision,
	}.encode(), nil
}

func checkLease(tx *state.Tx, c *PutCommand) error {
	if c.Lease != 0 && c.TTL != 0 {
		return errs.Invalid("ttl", c.TTL, "either ttl or lease, not both")
	}
	if c.TTL != 0 {
		return leasetable.CheckTTL(c.TTL)
	}
	if c.Lease != 0 {
		if _, ok := leasetable.Find(tx, c.Lease); !ok {
			return leasetable.ErrNotFound(c.Lease)
		}
	}
	return nil
}

// assignLease moves a key from the lease old to the lease that c requests, and returns that lease's ID. A
// TTL is implemented by an automatic lease, which a later put with a TTL reuses. If other keys share that
// lease, a new lease is granted so that their expiry does not change.
func (w *writer) assignLease(c *PutCommand, old uint64) uint64 {
	want := c.Lease
	if c.TTL != 0 {
		if l, ok := leasetable.Find(w.tx, old); old != 0 && ok && l.Auto && l.HoldsOnly(w.tx, leasetable.OwnerWarehouse, c.Key) {
			leasetable.Retime(w.tx, l, c.TTL)
			return old
		}
		g := leasetable.Grant{TTL: c.TTL, Owner: leasetable.OwnerWarehouse, Auto: true}
		want = g.Apply(w.tx).ID
	}

	w.switchLease(c.Key, old, want)
	return want
}

// switchLease detaches a key from the lease old and attaches it to want. 0 means no lease.
func (w *writer) switchLease(key []byte, old, want uint64) {
	if old == want {
		return
	}
	w.detachLease(key, old)
	if want != 0 {
		leasetable.Attach(w.tx, want, leasetable.OwnerWarehouse, key)
	}
}

// detachLease detaches a key from its lease, if it has one. An automatic lease ends with its last key,
// but only in finish, because a later change of the transaction may attach another key.
func (w *writer) detachLease(key []byte, lease uint64) {
	if lease != 0 && leasetable.Detach(w.tx, lease, leasetable.OwnerWarehouse, key) {
		w.idleLeases = append(w.idleLeases, lease)
	}
}

func applyDelete(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	c, err := DecodeDelete(cmd.Payload)
	if err != nil {
		return nil, err
	}
	if err := checkSize(c.Key, nil); err != nil {
		return nil, err
	}
	w, err := newWriter(tx, cmd.Time, cmd.Actor)
	if err != nil {
		return nil, err
	}

	old, prev, err := latestRow(tx, c.Key)
	if err != nil {
		return nil, err
	}
	if err := CheckRevision(c.IfRevision, prev.ModRevision); err != nil {
		return nil, err
	}

	if old == nil {
		return WriteResult{Revision: w.meta.Revision - 1}.encode(), nil
	}

	w.remove(c.Key, old, &prev)
	w.finish()
	return WriteResult{Revision: w.meta.Revision, PrevRevision: prev.ModRevision}.encode(), nil
}

// FutureRevision returns the error for a revision that the store has not reached.
func FutureRevision(want, have uint64) error {
	return errs.New(errs.FutureRevision, "revision: %d is ahead of the store, which is at revision %d", want, have).
		With(errs.Detail{Field: "revision", Value: strconv.FormatUint(want, 10), Limit: "at most " + strconv.FormatUint(have, 10)})
}

// CompactedError returns the error for a compacted revision. The Limit of its detail starts with the
// compact revision.
func CompactedError(want, compact uint64) error {
	return errs.New(errs.Compacted, "revision: %d has been compacted; the oldest available revision is %d", want, compact).
		With(errs.Detail{
			Field: "revision", Value: strconv.FormatUint(want, 10),
			Limit: strconv.FormatUint(compact, 10), Help: "read the keys again, then watch from the revision of that read",
		})
}

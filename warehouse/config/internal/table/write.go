package table

import (
	"bytes"
	"cmp"
	"strconv"
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
	"nekoq/warehouse/config/api"
)

// writer applies one batch. Ops change copies of rows and buffer their writes, which commit passes to the
// transaction only after all ops have succeeded.
type writer struct {
	tx           transaction
	areaExists   func(area string) bool
	counters     Counters
	stamp        api.Stamp
	forced       bool // see Guard.Forced
	withoutActor bool // see Preview.Actor
	writes       []pendingWrite
	seen         map[string]bool // keys of the items in the batch so far
}

// transaction is what ops need of a state.Tx. A Preview has it too.
type transaction interface {
	state.Reader
	Next() uint64
	Time() int64
	ClusterVersion() uint32
	Note(state.Note)
}

type pendingWrite struct {
	table      state.TableID
	key, value []byte // a nil value deletes the key
}

func (w *writer) put(t state.TableID, key, value []byte) {
	if value == nil {
		value = []byte{}
	}
	w.writes = append(w.writes, pendingWrite{t, key, value})
}

func (w *writer) del(t state.TableID, key []byte) {
	w.writes = append(w.writes, pendingWrite{t, key, nil})
}

func applyWrite(tx *state.Tx, cmd *command.Command, areas Areas) ([]byte, error) {
	write, err := DecodeWrite(cmd.Payload)
	if err != nil {
		return nil, err
	}

	ops := write.Ops
	w := &writer{tx: tx, seen: map[string]bool{}}
	w.forced = write.Guard != nil && write.Guard.Forced
	w.areaExists = func(area string) bool { return areas.Exists(tx, area) }
	if w.counters, err = ReadCounters(tx); err != nil {
		return nil, err
	}

	out := WriteResult{Changed: make([]bool, len(ops))}
	for i := range ops {
		w.stamp = newStamp(tx, cmd, ops[i].Comment)
		row, changed, err := w.applyOp(&ops[i])
		if err != nil {
			return nil, err
		}
		out.Changed[i] = changed
		if len(ops) == 1 {
			out.Item = &row.Item
		}
	}

	if err := w.checkSize(tx); err != nil {
		return nil, err
	}
	if err := write.Guard.check(tx); err != nil {
		return nil, err
	}

	w.commit(tx)
	write.Guard.leaveMarks(tx)
	if len(ops) == 0 {
		tx.Note(state.Note{}) // it only guards the change of an area, which has its own audit record
	}
	return record.Encode(&out), nil
}

// checkSize rejects a batch that writes too much. The size of the command is no bound, because an op such
// as a rollback copies a stored content.
func (w *writer) checkSize(tx *state.Tx) error {
	size := 0
	for _, pending := range w.writes {
		size += len(pending.value)
	}
	if size <= state.MaxAtomicBytes || !tx.Budgeted() {
		return nil
	}
	return errs.New(errs.TooLarge, "items: the change writes %d bytes, over the limit of %d; change fewer items per request",
		size, state.MaxAtomicBytes).
		With(errs.Detail{Field: "items", Value: strconv.Itoa(size), Limit: strconv.Itoa(state.MaxAtomicBytes)})
}

func (w *writer) commit(tx *state.Tx) {
	if len(w.writes) == 0 {
		return
	}
	for _, pending := range w.writes {
		if pending.value == nil {
			tx.Delete(pending.table, pending.key)
			continue
		}
		tx.Put(pending.table, pending.key, pending.value)
		if pending.table == Items {
			tx.Emit(watch.TopicConfig, pending.key, Event{})
		}
	}
	putCounters(tx, w.counters)
}

// applyOp checks one op and buffers its writes. It returns the updated row, and whether the op changed anything.
func (w *writer) applyOp(o *Op) (Row, bool, error) {
	key := ItemKey(o.Address)
	if w.seen[string(key)] {
		return Row{}, false, errs.Invalid("key", o.Path(), "each item only once per batch")
	}
	w.seen[string(key)] = true

	row, known, err := RowAt(w.tx, key)
	if err != nil {
		return row, false, err
	}
	live := known && !row.Deleted
	if err := CheckCondition(o, &row, live); err != nil {
		return row, false, err
	}
	if o.Verb != DoSettings && live && row.ReadOnly {
		return row, false, errReadOnly(o)
	}

	if !live {
		if row, err = w.createRow(o, row, known); err != nil {
			return row, false, err
		}
	}
	if o.SchemaHash != nil && *o.SchemaHash != row.SchemaHash() {
		return row, false, errs.New(errs.Conflict, "schema: the schema of item %s was changed concurrently; try again", o.Path()).
			With(errs.Detail{Field: "schema", Help: "write the content again to validate it against the current schema"})
	}

	conflicts, err := w.conflictsOf(o, &row)
	if err != nil {
		return row, false, err
	}

	before := record.Encode(&row)
	prev := row
	prevWrites := len(w.writes)
	if err := w.applyVerb(o, &row); err != nil {
		return row, false, err
	}
	if w.tx.ClusterVersion() >= clusterversion.InheritedSecrets {
		row.WasSecret = row.isEmpty() && (prev.WasSecret || prev.IsSecret())
	}
	if err := w.review(o, &prev, &row); err != nil {
		return row, false, err
	}
	if len(conflicts) > 0 && !o.Force { // last, because force does not help against the other errors
		return row, false, conflicts[0].rejection()
	}
	if live && len(w.writes) == prevWrites && bytes.Equal(record.Encode(&row), before) {
		return row, false, nil
	}

	if !live {
		w.counters.Items++
		if !known {
			w.counters.NextID++
		}
	}
	row.Revision = w.tx.Next()
	w.put(Items, key, record.Encode(&row))
	w.audit(o, prev.Release, row.Release, conflicts)
	return row, true, nil
}

// ForceAction is the action of the audit entry that follows that of a forced op.
const ForceAction = "force"

// audit records an op in the audit log. The published contents before and after it are represented by their hashes.
func (w *writer) audit(o *Op, before, after *api.Release, overridden []*conflict) {
	n := state.Note{Kind: "config", Name: []byte(o.Path()), Action: string(o.Verb), By: w.stamp.Actor, Detail: w.stamp.Comment}
	switch o.Verb {
	case DoSettings:
		n.Action = state.Changed
	case DoFire:
		n.Action = string(DoPublish)
	case DoImport:
		n.Action = "import"
	}
	if before != nil {
		n.Before = []byte(before.Hash)
	}
	if after != nil {
		n.After = []byte(after.Hash)
	}

	w.tx.Note(n)

	var accepted []string
	for _, c := range overridden {
		accepted = append(accepted, c.effect)
	}
	if w.forced {
		accepted = append(accepted, "broken dependants are accepted")
	}
	if len(accepted) > 0 {
		n.Action = ForceAction
		n.Detail = "forced " + string(o.Verb) + ": " + strings.Join(accepted, "; ")
		w.tx.Note(n)
	}
}

// CheckCondition enforces the op's if_revision. An unknown or deleted item is at revision 0.
func CheckCondition(o *Op, row *Row, live bool) error {
	if o.IfRevision == nil {
		return nil
	}
	current := row.Revision
	if !live {
		current = 0
	}
	if *o.IfRevision == current {
		return nil
	}
	return errs.New(errs.RevisionMismatch, "if_revision: item %s is at revision %d, not %d", o.Path(), current, *o.IfRevision).
		With(errs.Detail{Field: "if_revision", Value: strconv.FormatUint(*o.IfRevision, 10), Limit: strconv.FormatUint(current, 10)})
}

// createRow returns a new row for an unknown or deleted item. Only an op that carries content, an import,
// or the rollback of a deleted item can create one. A deleted item keeps its ID and release numbers.
func (w *writer) createRow(o *Op, old Row, known bool) (Row, error) {
	mayCreate := false
	switch o.Verb {
	case DoDraft, DoPublish, DoSchedule, DoGray:
		mayCreate = o.Content != nil
	case DoImport:
		mayCreate = true
	case DoRollback:
		mayCreate = known
	}
	if !mayCreate {
		return old, NotFound(o.Address)
	}
	if !w.areaExists(o.Area) {
		return old, errs.New(errs.NotFound, "area %q not found", o.Area).With(errs.Detail{Field: "area", Value: o.Area})
	}

	row := old.remains()
	if !known {
		row.ID = w.counters.NextID + 1
	}
	row.Address = o.Address
	row.Created = w.stamp
	if o.Comment != api.PlaceholderComment || w.tx.ClusterVersion() < clusterversion.Batches {
		row.Created.Comment = ""
	}
	return row, nil
}

func (w *writer) applyVerb(o *Op, row *Row) error {
	if (o.Verb == DoDraft && o.Content == nil) || (o.Verb == DoSchedule && o.At == nil) || (o.FromDraft && o.Content != nil) {
		return errs.Damaged("the configuration", "the operation %q is incomplete", o.Verb)
	}
	if err := checkImportParts(o); err != nil {
		return err
	}

	switch o.Verb {
	case DoDraft:
		if err := w.saveDraft(o, row); err != nil {
			return err
		}
		return w.updateSettings(o, row) // an import may include settings
	case DoDraftDeletion:
		return w.draftDeletion(o, row)
	case DoDiscard:
		if row.Deletion != nil {
			row.Deletion = nil
			return nil
		}
		if row.Draft == nil {
			return errMissing(o, "draft")
		}
		if row.AwaitsValue() { // only the draft says that it is secret
			return errs.New(errs.FailedPrecond, "the secret %s has no value yet; publish one, or delete the item", o.Path())
		}
		w.dropDraft(row)
	case DoPublish:
		if err := w.publish(o, row); err != nil {
			return err
		}
		return w.updateSettings(o, row) // an import may include settings
	case DoSchedule:
		return w.schedule(o, row)
	case DoUnschedule:
		return w.unschedule(o, row)
	case DoFire:
		return w.publishDue(o, row)
	case DoRollback:
		return w.rollback(o, row)
	case DoDelete:
		w.deleteItem(row)
	case DoSettings:
		return w.updateSettings(o, row)
	case DoGray:
		if o.FromDraft {
			return w.moveDraftToCanary(o, row)
		}
		return w.putCanary(o, row)
	case DoGrayDrop, DoGrayPromote:
		return w.endCanary(o, row)
	case DoImport:
		return w.importItem(o, row)
	default:
		return errs.Damaged("the configuration", "unknown operation %q", o.Verb)
	}
	return nil
}

func errMissing(o *Op, what string) error {
	return errs.New(errs.FailedPrecond, "item %s has no %s", o.Path(), what).With(errs.Detail{Field: what, Value: o.Path()})
}

func (w *writer) saveDraft(o *Op, row *Row) error {
	if d := row.Draft; d != nil && d.Content == *o.Content && d.Comment == o.Comment && o.Base() == nil {
		return nil
	}
	base, err := w.draftBase(o, row)
	if err != nil {
		return err
	}

	row.Draft = &api.Draft{Content: *o.Content, Stamp: w.stamp, Base: base}
	row.DraftOnly = o.DraftOnly
	w.put(Contents, SlotKey(row.ID, SlotDraft), o.Bytes)
	return nil
}

func (w *writer) dropDraft(row *Row) {
	row.Draft = nil
	row.DraftOnly = false
	w.del(Contents, SlotKey(row.ID, SlotDraft))
}

// draftDeletion replaces the draft with the proposal to delete the item.
func (w *writer) draftDeletion(o *Op, row *Row) error {
	if row.AwaitsValue() { // only the draft says that it is secret
		return errs.New(errs.FailedPrecond, "the secret %s has no value yet; delete it without a draft", o.Path())
	}
	if row.Draft != nil {
		w.dropDraft(row)
	}

	// Repeating a proposal does not make it one's own.
	if row.Deletion == nil || !isUser(row.Deletion.Actor) {
		row.Deletion = new(w.stamp)
	}
	return nil
}

// takeContent returns the op's own content. If the op has none, it removes the draft and returns that.
func (w *writer) takeContent(o *Op, row *Row) (api.Content, []byte, error) {
	if o.Content != nil {
		return *o.Content, o.Bytes, nil
	}
	if row.Draft == nil {
		return api.Content{}, nil, errMissing(o, "draft")
	}

	c := row.Draft.Content
	b, ok := w.tx.Get(Contents, SlotKey(row.ID, SlotDraft))
	if !ok {
		return c, nil, errs.Damaged("the configuration", "the draft of %s has no content", o.Path())
	}
	w.stamp.Comment = cmp.Or(w.stamp.Comment, row.Draft.Comment)
	w.dropDraft(row)
	return c, b, nil
}

// addRelease publishes a content as the next release, unless the current release has the same content.
func (w *writer) addRelease(row *Row, rel api.Release, content []byte) {
	if row.Release != nil && row.Release.Content == rel.Content {
		return
	}
	if row.AwaitsValue() && row.Draft.IsPlaceholder() {
		w.dropDraft(row)
	}
	row.LastRelease++
	rel.Number = row.LastRelease
	rel.Stamp = w.stamp
	row.Release = &rel
	w.put(Contents, ReleaseKey(row.ID, rel.Number), content)
	w.put(History, historyKey(row.ID, rel.Number), record.Encode((*Release)(&rel)))
}

func (w *writer) publish(o *Op, row *Row) error {
	c, b, err := w.takeContent(o, row)
	if err != nil {
		return err
	}
	w.addRelease(row, api.Release{Content: c, By: cmp.Or(o.Origin, api.ByPublish)}, b)
	return nil
}

func (w *writer) schedule(o *Op, row *Row) error {
	base, err := w.scheduledBase(o, row)
	if err != nil {
		return err
	}
	w.setBase(row, WhichScheduled, base)

	c, b, err := w.takeContent(o, row)
	if err != nil {
		return err
	}
	if row.Scheduled != nil {
		w.del(Schedule, scheduleKey(row.Scheduled.At, row.ID))
	}
	at := o.At.UTC()
	row.Scheduled = &api.Scheduled{Content: c, Stamp: w.stamp, At: at}
	w.put(Contents, SlotKey(row.ID, SlotScheduled), b)
	w.put(Schedule, scheduleKey(at, row.ID), ItemKey(o.Address))
	return nil
}

// takeScheduled removes the scheduled release and returns it with its bytes.
func (w *writer) takeScheduled(o *Op, row *Row) (*api.Scheduled, []byte, error) {
	s := row.Scheduled
	if s == nil {
		return nil, nil, errMissing(o, "scheduled release")
	}
	b, ok := w.tx.Get(Contents, SlotKey(row.ID, SlotScheduled))
	if !ok {
		return nil, nil, errs.Damaged("the configuration", "the scheduled release of %s has no content", o.Path())
	}
	row.Scheduled = nil
	delete(row.Bases, WhichScheduled)
	w.del(Contents, SlotKey(row.ID, SlotScheduled))
	w.del(Schedule, scheduleKey(s.At, row.ID))
	return s, b, nil
}

// unschedule cancels the scheduled release. Its content becomes the draft. If there is one already, see deletedSchedule.
func (w *writer) unschedule(o *Op, row *Row) error {
	if row.Scheduled == nil {
		return errMissing(o, "scheduled release")
	}
	base, err := w.keptBase(row, WhichScheduled, row.Scheduled.Stamp)
	if err != nil {
		return err
	}

	s, b, err := w.takeScheduled(o, row)
	if err != nil || row.Draft != nil {
		return err
	}
	row.Draft = &api.Draft{Content: s.Content, Stamp: s.Stamp, Base: base}
	w.put(Contents, SlotKey(row.ID, SlotDraft), b)
	return nil
}

// publishDue publishes a scheduled release that is due. A duplicate proposal is rejected, because the
// first one removes the scheduled release and a newer one has a different revision.
func (w *writer) publishDue(o *Op, row *Row) error {
	if row.Scheduled == nil || row.Scheduled.Revision != o.Number {
		return errs.New(errs.Conflict, "the scheduled release of %s was changed concurrently", o.Path())
	}
	if row.Scheduled.At.UnixNano() > w.tx.Time() {
		return errs.New(errs.FailedPrecond, "the scheduled release of %s is not due yet", o.Path())
	}
	s, b, err := w.takeScheduled(o, row)
	if err != nil {
		return err
	}
	// The release is attributed to the user who scheduled it.
	w.stamp.Actor = s.Actor
	w.stamp.Comment = s.Comment
	w.addRelease(row, api.Release{Content: s.Content, By: api.BySchedule}, b)
	return nil
}

func (w *writer) rollback(o *Op, row *Row) error {
	rel, ok, err := GetRelease(w.tx, row.ID, o.Number)
	if err != nil {
		return err
	}
	if !ok || rel.By == api.ByDelete {
		return errs.New(errs.NotFound, "number: item %s has no release %d", o.Path(), o.Number).
			With(errs.Detail{Field: "number", Value: strconv.FormatUint(o.Number, 10)})
	}
	b, ok := w.tx.Get(Contents, ReleaseKey(row.ID, o.Number))
	if !ok {
		return errs.Damaged("the configuration", "release %d of %s has no content", o.Number, o.Path())
	}
	if o.Content != nil { // only from clusterversion.InheritedSecrets
		rel.Content, b = *o.Content, o.Bytes
	}
	w.addRelease(row, api.Release{Content: rel.Content, By: api.ByRollback, From: o.Number}, b)
	return nil
}

// deleteItem reduces the row to a tombstone. The history is kept, with a new entry that records the deletion.
func (w *writer) deleteItem(row *Row) {
	if row.Draft != nil {
		w.dropDraft(row)
	}
	if s := row.Scheduled; s != nil {
		w.del(Contents, SlotKey(row.ID, SlotScheduled))
		w.del(Schedule, scheduleKey(s.At, row.ID))
	}
	for i := range row.Gray {
		w.del(Contents, GrayKey(row.ID, row.Gray[i].Name))
	}
	if row.Schema != nil {
		w.del(Contents, SlotKey(row.ID, SlotSchema))
	}

	row.LastRelease++
	w.put(History, historyKey(row.ID, row.LastRelease), record.Encode(&Release{Number: row.LastRelease, Stamp: w.stamp, By: api.ByDelete}))
	w.counters.Items--
	item := api.Item{Address: row.Address, Deleted: true, Created: row.Created}
	*row = row.remains()
	row.Item = item
}

// remains returns what a row keeps through the deletion of its item.
func (r *Row) remains() Row {
	return Row{ID: r.ID, LastRelease: r.LastRelease, Seen: r.Seen, ServedImport: r.ServedImport, ReviewedFrom: r.ReviewedFrom}
}

func (w *writer) updateSettings(o *Op, row *Row) error {
	if o.ReadOnly != nil && *o.ReadOnly && row.Scheduled != nil {
		return errReadOnlyWithSchedule(o)
	}
	if o.ReadOnly != nil {
		row.ReadOnly = *o.ReadOnly
	}

	if o.Description != nil {
		row.Description = *o.Description
	}
	switch {
	case o.Schema == nil:
	case o.Schema.Size == 0:
		if row.Schema != nil {
			row.Schema = nil
			w.del(Contents, SlotKey(row.ID, SlotSchema))
		}
	case row.Schema == nil || *row.Schema != *o.Schema:
		row.Schema = o.Schema
		w.put(Contents, SlotKey(row.ID, SlotSchema), o.SchemaBytes)
	}
	return nil
}

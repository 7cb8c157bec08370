package table

import (
	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/services/watch"
	"nekoq/warehouse/api"
)

// load writes keys without history. Older history would contradict them, so it is dropped first.
func (im *importer) load() error {
	if err := im.begin(); err != nil {
		return err
	}
	rev := im.batch.Revision
	if rev < im.Highest {
		return errs.New(errs.FailedPrecond, "revision: %d is below the copy, which has reached %d; discard the copy first", rev, im.Highest)
	}
	if hasHistory(im.tx) {
		im.result.Done = false
		return im.dropHistory()
	}

	keys, err := im.plan(func(k *api.ImportedKey) (Record, bool, error) {
		_, prev, err := latestRow(im.tx, k.Key)
		return prev, true, err
	})
	if err != nil {
		return err
	}

	// The record of an earlier restore refers to revisions that now belong to the source.
	im.tx.Delete(TableMeta, gapKey)
	if err := im.erase(restoredKey); err != nil {
		return err
	}

	rows := arena{minAlloc: arenaSize}
	for _, k := range keys {
		if k.exists {
			if err := im.erase(k.Key); err != nil {
				return err
			}
		}
		if !k.Deleted {
			im.insert(&rows, k.ImportedKey)
		}
	}

	// An incomplete copy stays below rev, so that a client that lists it cannot watch from there.
	im.rebase(rev)
	im.Highest = rev
	im.meta.Revision = max(rev-1, 1)
	if im.result.Done && !im.batch.More {
		im.stage = stageComplete
		im.meta.Revision = rev
	}
	return nil
}

// begin checks, at the first batch, that the store has no keys of its own.
func (im *importer) begin() error {
	if im.Active() {
		return nil
	}
	if n := ClientKeys(im.tx, im.meta); n > 0 {
		return errs.New(errs.FailedPrecond,
			"NekoQ already has %d keys or locks, and a migration needs an empty key-value store; "+
				"end the migration with --abort, which keeps them", n)
	}

	// The revisions of a discarded copy were the source's, and may be used again.
	if im.stage != stageDiscarded || im.meta.Revision != im.Base+1 {
		im.prior = im.meta.Revision
	}
	im.Highest = 0
	return nil
}

// insert writes a key that does not exist, without history.
func (im *importer) insert(rows *arena, k *api.ImportedKey) {
	r := Record{
		CreateRevision: k.CreateRevision, ModRevision: k.ModRevision, Version: k.Version, Lease: k.Lease,
		StoreRevision: im.tx.Next(), Created: im.time, Modified: im.time, Actor: []byte(im.actor), Value: k.Value,
	}
	if age := k.ModRevision - k.CreateRevision; age > 0 {
		r.links = appendLink(nil, age, 0) // a dangling link, as compaction leaves them
	}
	rows.reserve(len(k.Key) + recordOverhead + len(r.links) + len(r.Actor) + len(r.Value))
	key := rows.add(k.Key)
	row := rows.build(func(b []byte) []byte { return appendRecord(b, &r) })

	size := len(key) + len(k.Value)
	im.meta.Keys++
	im.meta.Bytes += uint64(size)
	im.updateUsage(key, 1, int64(size))
	im.tx.Put(TableKV, key, row)
	if k.Version != 1 { // the index recognizes a new key by its version
		im.tx.Index(IndexCount).(*countIndex).add(im.tx, key, 1)
	}
	im.attach(k, 0)
}

// replay applies changes as ordinary writes, under the source's revisions.
func (im *importer) replay() error {
	if im.stage != stageComplete {
		return errs.New(errs.Compacted, "there is no complete copy to continue; copy the keys again")
	}
	changes, err := im.planReplay()
	if err != nil {
		return err
	}

	reached := im.batch.Revision
	if !im.result.Done {
		reached = max(im.batch.Keys[im.result.Applied].ModRevision, 1) - 1
	}
	reached = max(reached, im.meta.Revision)
	continued := im.Highest > im.meta.Revision

	im.sub = im.nextSub
	im.changes = make([]Change, 0, len(changes))
	for _, k := range changes {
		if k.ModRevision != im.Highest {
			im.Highest = k.ModRevision
			im.sub = 0
		}
		im.meta.Revision = k.ModRevision
		if err := im.replayChange(k.ImportedKey); err != nil {
			return err
		}
	}
	im.meta.Revision = reached
	im.Highest = max(im.Highest, reached)
	im.nextSub = im.sub

	// Watchers must not get a part of a revision. They read it from the log once it is whole.
	if continued || im.Highest > reached {
		im.tx.Emit(watch.TopicKV, nil, watch.Gap{})
	}
	return nil
}

// planReplay checks that each change follows from its key's previous version. It omits the changes that
// the copy already has, so an interrupted revision can be sent again from its start.
func (im *importer) planReplay() ([]plannedKey, error) {
	planned := make(map[string]Record)
	return im.plan(func(k *api.ImportedKey) (prev Record, needed bool, err error) {
		prev, ok := planned[string(k.Key)]
		if !ok {
			if _, prev, err = latestRow(im.tx, k.Key); err != nil {
				return prev, false, err
			}
		}

		var next Record
		if !k.Deleted {
			next = Record{CreateRevision: k.CreateRevision, ModRevision: k.ModRevision, Version: k.Version, Value: k.Value}
		}
		if k.ModRevision <= im.meta.Revision || (next.ModRevision == prev.ModRevision && next.Version == prev.Version) {
			return prev, false, nil
		}

		creates := k.Version == 1 && k.CreateRevision == k.ModRevision
		updates := k.Version == prev.Version+1 && k.CreateRevision == prev.CreateRevision
		if prev.ModRevision >= k.ModRevision || (!k.Deleted && !creates && !updates) {
			return prev, false, errs.New(errs.Compacted,
				"the change of %.200q at revision %d does not follow from the copy's version %d; copy the keys again",
				k.Key, k.ModRevision, prev.Version)
		}
		planned[string(k.Key)] = next
		return prev, true, nil
	})
}

func (im *importer) replayChange(k *api.ImportedKey) error {
	old, rec, err := latestRow(im.tx, k.Key)
	if err != nil {
		return err
	}
	if !k.Deleted && k.Version > 1 {
		im.attach(k, rec.Lease)
		im.put(k.Key, k.Value, k.Lease, old, &rec)
		return nil
	}

	// One revision may both delete a key and create it again.
	if old != nil {
		im.remove(k.Key, old, &rec)
	}
	if !k.Deleted {
		im.attach(k, 0)
		im.put(k.Key, k.Value, k.Lease, nil, nil)
	}
	return nil
}

// plannedKey is a key that the command will write or delete.
type plannedKey struct {
	*api.ImportedKey
	exists bool
}

// plan selects the batch's first keys that fit into the budget, checks that there is room for them, and
// sets the result. inspect returns the record that a key replaces, or a zero Record.
func (im *importer) plan(inspect func(k *api.ImportedKey) (prev Record, needed bool, err error)) ([]plannedKey, error) {
	keys := make([]plannedKey, 0, len(im.batch.Keys))
	g := growth{w: &im.writer}
	n := 0
	for cost := 0; n < len(im.batch.Keys) && cost < state.CommandBudget; n++ {
		k := &im.batch.Keys[n]
		prev, needed, err := inspect(k)
		if err != nil {
			return nil, err
		}
		cost += keyCost(1, len(k.Key)) + len(k.Value) + len(prev.Value)
		if !needed {
			continue
		}

		exists := prev.Version != 0
		if !k.Deleted {
			g.put(k.Key, len(k.Value), exists, len(prev.Value))
		} else if exists {
			g.remove(k.Key, len(prev.Value))
		}
		keys = append(keys, plannedKey{k, exists})
	}

	im.result = ImportResult{Applied: uint64(n), Done: n == len(im.batch.Keys)}
	return keys, g.checkLimits() // shares and write rates are for clients
}

package table

import (
	"fmt"
	"strconv"

	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
	"nekoq/warehouse/api"
)

// KindImport applies one batch of a migration. Its payload is an api.ImportRequest, and its result an
// ImportResult. The package comment describes imports.
const KindImport command.Kind = 0x2010

var importKey = []byte("import") // in TableMeta

// importStage says what the store holds.
type importStage uint8

const (
	stageNone       importStage = iota // its own keys: nothing was imported, or the copy is open
	stageIncomplete                    // a copy that is being loaded or discarded
	stageComplete                      // a copy of the source at Meta.Revision
	stageDiscarded                     // its own keys, after a copy was discarded
)

// ImportState is the row of TableMeta that describes the last import. It is zero if there was none.
type ImportState struct {
	// Base is the key revision up to which the log has no changes, and Rebased the store revision of
	// the last change that bypassed the log.
	Base, Rebased uint64
	// Highest bounds the mod revisions in the copy. It exceeds Meta.Revision within an unfinished revision.
	Highest uint64

	stage   importStage
	nextSub uint32       // next sub-revision of Highest
	prior   uint64       // key revision before the import
	result  ImportResult // of the last batch, for its retries
}

// Fields implements record.Fields.
func (s *ImportState) Fields(c *record.Codec) {
	c.Uint(&s.Base)
	c.Uint(&s.Rebased)
	c.Uint(&s.Highest)
	record.Uint(c, &s.stage)
	record.Uint(c, &s.nextSub)
	c.Uint(&s.prior)
	s.result.Fields(c)
}

// ReadImport returns the state of the last import.
func ReadImport(r state.Reader) (ImportState, error) {
	s, _, err := statetable.Read[ImportState](r, TableMeta, importKey)
	return s, err
}

func (s *ImportState) write(tx *state.Tx) { tx.Put(TableMeta, importKey, record.Encode(s)) }

// Active reports whether the store holds a copy that is neither open nor discarded.
func (s *ImportState) Active() bool { return s.stage == stageIncomplete || s.stage == stageComplete }

// Position returns the source revision after which a replay continues, or 0 if a load must come first.
func (s *ImportState) Position(m Meta) uint64 {
	if s.stage != stageComplete {
		return 0
	}
	return m.Revision
}

// CheckConsistent returns an error in the middle of a load, a discard or a replayed revision.
func (s *ImportState) CheckConsistent(m Meta) error {
	if s.stage == stageIncomplete || s.Highest > m.Revision {
		return errIncomplete
	}
	return nil
}

var errIncomplete = errs.New(errs.FailedPrecond, "the migration's copy of the keys is incomplete; run `nekoq migrate` to finish it")

// ImportResult is the result of KindImport.
type ImportResult api.ImportResult

// Fields implements record.Fields.
func (r *ImportResult) Fields(c *record.Codec) {
	c.Uint(&r.Applied)
	c.Bool(&r.Done)
}

// ClientKeys returns the number of keys and claims, which excludes the marker of a restore.
func ClientKeys(r state.Reader, m Meta) uint64 {
	if _, ok := r.Get(TableKV, restoredKey); ok {
		return m.Keys - 1
	}
	return m.Keys
}

// importer applies one batch. Between its steps, meta.Revision is the store's revision, not the next one.
type importer struct {
	writer
	ImportState
	batch *api.ImportRequest
}

func applyImport(tx *state.Tx, cmd *command.Command, batch api.ImportRequest) ([]byte, error) {
	var err error
	im := importer{writer: writer{tx: tx, time: cmd.Time, actor: cmd.Actor}, batch: &batch}
	if im.meta, err = ReadMeta(tx); err != nil {
		return nil, err
	}
	if im.ImportState, err = ReadImport(tx); err != nil {
		return nil, err
	}

	fence := migrationtable.Fence(batch.Fence)
	repeat, err := fence.Check(tx)
	if err != nil {
		return nil, err
	}
	if repeat {
		return record.Encode(&im.result), nil
	}
	if err := checkBatch(tx, &batch); err != nil {
		return nil, err
	}

	im.result = ImportResult{Done: true}
	if err := im.run(); err != nil {
		return nil, err
	}
	im.finish()
	im.write(tx)
	tx.Note(state.Note{Kind: "key", Action: "import", Detail: fmt.Sprintf("%s from %s: %d keys, %d leases",
		batch.Action, fence.System, im.result.Applied, len(batch.Leases))})

	fence.Position = ""
	if im.stage == stageComplete || batch.Action == api.ImportOpen {
		fence.Position = strconv.FormatUint(min(im.Highest, im.meta.Revision), 10)
	}
	fence.CommitKeys(tx, im.Active(), im.CheckConsistent(im.meta) != nil)
	return record.Encode(&im.result), nil
}

func (im *importer) run() error {
	switch im.batch.Action {
	case api.ImportLoad:
		return im.load()
	case api.ImportReplay:
		return im.replay()
	case api.ImportLeases:
		return im.setLeases()
	case api.ImportOpen:
		return im.open()
	case api.ImportDiscard:
		return im.discard()
	}
	return errs.Invalid("action", im.batch.Action, "load, replay, leases, open or discard")
}

func (im *importer) setLeases() error {
	if !im.Active() {
		return errIncomplete
	}
	for _, l := range im.batch.Leases {
		if l.TTL == 0 {
			leasetable.DeletePaused(im.tx, l.ID)
		} else {
			leasetable.Import(im.tx, l.ID, l.TTL)
		}
	}
	return nil
}

// attach moves k from the lease old to its own. The source may have lost that lease before its TTL could
// be read, so an unknown lease is created.
func (im *importer) attach(k *api.ImportedKey, old uint64) {
	if k.Lease != 0 && k.Lease != old {
		if l, _ := leasetable.Present(im.tx, k.Lease); !l.Paused() {
			leasetable.Import(im.tx, k.Lease, leasetable.MinTTL)
		}
	}
	im.switchLease(k.Key, old, k.Lease)
}

// open keeps the copy. All later revisions and fencing tokens exceed those of the source, and those that
// this store issued before the import.
func (im *importer) open() error {
	if !im.Active() {
		return nil
	}
	if err := im.CheckConsistent(im.meta); err != nil {
		return err
	}

	im.tx.RaiseRevision(im.meta.Revision)
	if im.prior > im.meta.Revision {
		revisionGap{from: im.meta.Revision, to: im.prior + 1}.write(im.tx)
		im.meta.Revision = im.prior + 1
	}
	im.leaveBase()
	im.stage = stageNone
	return nil
}

// leaveBase adds an empty revision if no change has followed Base, at which no watch can start. Some
// clients, such as Patroni, watch from the revision of their list, and never notice a cancelled watch.
func (im *importer) leaveBase() {
	im.meta.Revision = max(im.meta.Revision, im.Base+1)
}

// discard deletes the history, then the keys, then the leases, as far as the budget allows. Unless a
// load has begun, the keys are not a copy, and stay.
func (im *importer) discard() (err error) {
	if !im.Active() {
		return nil
	}

	im.result.Done = false
	if hasHistory(im.tx) {
		return im.dropHistory()
	}
	im.rebase(max(im.meta.Revision, im.Highest))

	rows := 0
	im.tx.Scan(TableKV, nil, nil, func(key, row []byte) bool {
		im.tx.Spend(len(row))
		rows++
		err = im.erase(key)
		return err == nil && rows < api.MaxImportBatch && !im.tx.OverBudget()
	})
	if err != nil || rows > 0 {
		return err
	}

	leases, more := leasetable.FirstPaused(im.tx, api.MaxImportBatch)
	for _, id := range leases {
		leasetable.DeletePaused(im.tx, id)
	}
	if more {
		return nil
	}

	// The deletion takes a revision, so that clients that have read the copy cannot resume a watch.
	im.rebase(max(im.Base, im.prior) + 1)
	im.leaveBase()
	im.stage = stageDiscarded
	im.Highest = 0
	im.result.Done = true
	return nil
}

// rebase marks the copy as incomplete and the history up to rev as gone, and interrupts all watches.
func (im *importer) rebase(rev uint64) {
	im.stage = stageIncomplete
	im.Base = rev
	im.Rebased = im.tx.Next()
	im.meta.Compact = rev
	im.meta.Swept = rev
	im.meta.SweptSub = sweptAll
	im.tx.Emit(watch.TopicKV, nil, watch.Gap{})
}

func hasHistory(r state.Reader) bool { return statetable.Any(r, TableLog, nil, nil) }

// dropHistory deletes the oldest log rows and their checkpoints, as far as the budget allows.
func (im *importer) dropHistory() error {
	im.rebase(max(im.meta.Revision, im.Highest))

	swept := sweep{w: &im.writer}
	return swept.run(im.tx, nil, nil, api.MaxImportBatch, false /* stripOnly */)
}

// erase deletes a key, if it exists, without history.
func (im *importer) erase(key []byte) error {
	row, prev, err := latestRow(im.tx, key)
	if err == nil && row != nil {
		im.deleteLatest(&LogRow{Key: key}, &prev)
		im.detachLease(key, prev.Lease)
	}
	return err
}

package state

import (
	"errors"

	bolt "go.etcd.io/bbolt"

	"nekoq/services/errs"
)

// Checkpoint is the position of a state in its log.
type Checkpoint struct {
	Index, Term, Revision uint64
	Time                  int64  // replicated clock, Unix nanoseconds
	Chain                 uint64 // running hash of all changes
	ConfigurationIndex    uint64
	Configuration         []byte // Raft's encoding; empty in a LocalSwitch
}

// PutRow adds a row to the named table. Key and value must not change until Import returns.
type PutRow func(table string, key, value []byte) error

// importStepBytes bounds one transaction of Import, and with it the memory that it needs.
const importStepBytes = 8 << 20

// Import writes a new state file at opts.Path from rows that no applier produced, for a migration.
// The file is synced when Import returns nil; after an error the caller removes it.
func Import(opts Options, checkpoint Checkpoint, fill func(put PutRow) error) error {
	cfg := opts.Config.withDefaults()
	h, _, err := openFile(opts.Path, opts.Registry, &cfg, Volatile, opts.Faults.OpenFile) // synced once, at the end
	if err != nil {
		return err
	}
	defer h.release()
	h.db.MaxSize = 0 // there are no readers, so bbolt can remap freely

	w := &importer{path: opts.Path, db: h.db, rows: rowWriter{blockBytes: maxBlockBytes}}
	defer w.abort()
	if err := w.begin(); err != nil {
		return err
	}
	if err := fill(w.put); err != nil {
		return err
	}

	err = writeMeta(w.tx, &meta{
		index: checkpoint.Index, term: checkpoint.Term, revision: checkpoint.Revision, time: checkpoint.Time, chain: checkpoint.Chain,
		configIndex: checkpoint.ConfigurationIndex, config: checkpoint.Configuration,
	})
	if err == nil {
		err = w.tx.Commit()
	}
	if err == nil {
		err = h.db.Sync()
	}
	return w.wrap(err)
}

// importer writes rows in transactions of bounded size.
type importer struct {
	path  string
	db    *bolt.DB
	tx    *bolt.Tx
	rows  rowWriter
	bytes int // written in tx so far
}

func (w *importer) begin() (err error) {
	w.bytes = 0
	w.tx, err = w.db.Begin(true /* writable */)
	return w.wrap(err)
}

func (w *importer) put(table string, key, value []byte) error {
	b := w.tx.Bucket([]byte(table))
	if b == nil {
		return w.wrap(errors.New("it has no table " + table))
	}
	b.FillPercent = 0.9 // rows arrive in key order
	if err := w.rows.put(b, key, value); err != nil {
		return w.wrap(err)
	}

	const rowOverhead = 128 // bbolt's memory per row until the commit
	if w.bytes += len(key) + len(value) + rowOverhead; w.bytes < importStepBytes {
		return nil
	}
	if err := w.tx.Commit(); err != nil {
		return w.wrap(err)
	}
	return w.begin()
}

func (w *importer) abort() {
	if w.tx != nil {
		_ = w.tx.Rollback() // fails after a commit, which is fine
	}
}

func (w *importer) wrap(err error) error {
	if err == nil {
		return nil
	}
	return errs.DataFile("the new state file "+w.path, err, "restart the server")
}

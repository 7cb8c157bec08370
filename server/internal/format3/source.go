package format3

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"time"

	bolt "go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"nekoq/services/errs"
	"nekoq/services/state"
)

const (
	metaBucket = "_meta"
	// formatMarker is the magic string and format version that start the checkpoint record. Six
	// big-endian numbers follow it.
	formatMarker = "NQSTATE\x00\x00\x03"
)

// source is an open state file of format 3: one bbolt bucket for each table, rows without checksums.
type source struct {
	path       string
	db         *bolt.DB
	tx         *bolt.Tx
	checkpoint state.Checkpoint
}

// openSource opens the old state file. It never writes, but opens the file read-write to take the exclusive lock.
func openSource(path string, lockTimeout time.Duration) (_ *source, err error) {
	s := &source{path: path}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer recoverCorruption(path, &err)

	before, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	s.db, err = bolt.Open(path, 0o600, &bolt.Options{Timeout: cmp.Or(lockTimeout, time.Second), NoFreelistSync: true})

	// Another process may have migrated the file while this one waited for the lock.
	if after, statErr := os.Stat(path); errors.Is(err, berrors.ErrTimeout) || (statErr == nil && !os.SameFile(before, after)) {
		return nil, errs.New(errs.Conflict, "the state file %s is in use by another process; stop it", path)
	}
	if err != nil {
		return nil, err
	}

	if s.tx, err = s.db.Begin(false /* writable */); err != nil {
		return nil, err
	}
	if s.checkpoint, err = readCheckpoint(s.tx); err != nil {
		return nil, errs.DataFile("the state file "+path, err, restoreAdvice)
	}
	return s, nil
}

func readCheckpoint(tx *bolt.Tx) (state.Checkpoint, error) {
	b := tx.Bucket([]byte(metaBucket))
	if b == nil {
		return state.Checkpoint{}, errors.New("it has no format marker")
	}
	numbers, ok := bytes.CutPrefix(b.Get([]byte("state")), []byte(formatMarker))
	if !ok || len(numbers) != 6*8 {
		return state.Checkpoint{}, errors.New("its position record is not in format 3")
	}

	n := func(i int) uint64 { return binary.BigEndian.Uint64(numbers[8*i:]) }
	return state.Checkpoint{
		Index: n(0), Term: n(1), Revision: n(2), Time: int64(n(3)), Chain: n(4), ConfigurationIndex: n(5),
		Configuration: bytes.Clone(b.Get([]byte("raft_configuration"))),
	}, nil
}

// eachRow calls fn for the rows of a table in key order, and adds the row's key to any error. A missing
// table counts as empty.
func (s *source) eachRow(table string, fn func(key, value []byte) error) error {
	b := s.tx.Bucket([]byte(table))
	if b == nil {
		return nil
	}

	var previous []byte
	return b.ForEach(func(key, value []byte) (err error) {
		switch {
		case bytes.Compare(key, previous) <= 0:
			err = errors.New("it is out of order")
		case value == nil && b.Bucket(key) != nil:
			err = errors.New("it is a bucket")
		default:
			previous, err = key, fn(key, value)
		}
		if err != nil {
			return errs.DataFile(fmt.Sprintf("the row %.64q of table %s in %s", key, table, s.path), err, restoreAdvice)
		}
		return nil
	})
}

func (s *source) close() {
	if s.tx != nil {
		_ = s.tx.Rollback()
	}
	if s.db != nil {
		_ = s.db.Close() // nothing was written
	}
}

// recoverCorruption converts bbolt's panic on a corrupt page into an error. It must be deferred.
func recoverCorruption(path string, err *error) {
	if p := recover(); p != nil {
		*err = errs.DataFile(path, fmt.Errorf("%v", p), restoreAdvice)
	}
}

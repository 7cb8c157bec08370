package recovery

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"syscall"
	"time"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"nekoq/services/errs"
)

var errSpoolDamaged = errors.New("the spool is damaged")

// openSpool opens or creates the file of a spool, and checks all of it. After errSpoolDamaged, the file is gone.
func openSpool(path string, applied uint64, durable bool) (*spool, error) {
	s := &spool{}
	options := &bolt.Options{Timeout: time.Second, NoSync: !durable, FreelistType: bolt.FreelistMapType}
	options.OpenFile = func(name string, flag int, perm os.FileMode) (_ *os.File, err error) {
		s.file, err = os.OpenFile(name, flag, perm)
		return s.file, err
	}

	err := s.guard(func() (err error) {
		if s.db, err = bolt.Open(path, 0o600, options); err == nil {
			err = s.prepare(applied)
		}
		_, isSystemError := errors.AsType[syscall.Errno](err)
		if err == nil || isSystemError || errors.Is(err, bolterrors.ErrTimeout) {
			return err
		}
		return s.markDamaged(err)
	})
	if err != nil {
		s.close()
		return nil, errs.DataFile(path, err, "stop the other process that uses it")
	}
	return s, nil
}

// prepare makes a new spool begin at an index. One with damaged changes begins there again, so that they are
// fetched again. It keeps its changes, because the store may be lost.
func (s *spool) prepare(applied uint64) error {
	var isWhole bool
	err := s.db.View(func(tx *bolt.Tx) (err error) {
		isWhole, err = s.check(tx)
		return err
	})
	if err != nil || isWhole {
		return err
	}

	return s.db.Update(func(tx *bolt.Tx) error {
		meta, err := tx.CreateBucketIfNotExists(metaBucket)
		if err != nil {
			return err
		}
		return meta.Put(sinceKey, keyOf(applied))
	})
}

// check reads the whole spool. It fails or panics if the structure of the file is damaged.
func (s *spool) check(tx *bolt.Tx) (isWhole bool, _ error) {
	info, err := s.file.Stat()
	if err != nil {
		return false, err
	}
	if info.Size() < tx.Size() {
		return false, fmt.Errorf("it was truncated to %d of %d bytes", info.Size(), tx.Size())
	}

	meta := tx.Bucket(metaBucket)
	hasStart := meta != nil && len(meta.Get(sinceKey)) == len(keyOf(0))
	err = tx.ForEach(func(name []byte, bucket *bolt.Bucket) error {
		if bytes.Equal(name, metaBucket) {
			return nil
		}

		var previous []byte
		return bucket.ForEach(func(key, value []byte) error {
			if len(key) != 2*len(keyOf(0)) || bytes.Compare(previous, key) >= 0 {
				return errors.New("its keys are out of order")
			}
			previous = key

			change, err := decodeChange(value)
			if err != nil {
				s.wasDamaged = true
			} else if change.Topic != binary.BigEndian.Uint64(name) {
				return errors.New("a change is in the bucket of another topic")
			}
			return nil
		})
	})
	return hasStart && !s.wasDamaged, err
}

// guard calls use, unless the spool is damaged. bbolt panics at a damaged page, and may then keep its locks.
func (s *spool) guard(use func() error) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.damage != nil {
		return s.damage
	}

	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // a missing page faults in the memory map
	defer func() {
		if cause := recover(); cause != nil {
			err = s.markDamaged(cause)
		}
	}()
	return use()
}

// markDamaged must be called within guard.
func (s *spool) markDamaged(cause any) error {
	s.damage = errs.New(errs.Unavailable, "%s is damaged (%v), and is discarded; the next attempt fetches its messages again",
		s.file.Name(), cause).Wrap(errSpoolDamaged)
	return s.damage
}

// err returns an error once the spool has proved to be damaged.
func (s *spool) err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.damage
}

// close closes the spool, and removes it if it is damaged.
func (s *spool) close() {
	if s.err() == nil {
		if s.db != nil {
			_ = s.db.Close()
		}
		return
	}

	_ = os.Remove(s.file.Name()) // or else the next attempt fails
	_ = s.file.Truncate(0)       // the memory map stays, and would keep the disk space
	_ = s.file.Close()
}

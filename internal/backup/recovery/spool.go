package recovery

import (
	"cmp"
	"encoding/binary"
	"errors"
	"iter"
	"math"
	"os"
	"path/filepath"
	"sync"

	"github.com/zeebo/xxh3"
	bolt "go.etcd.io/bbolt"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/logtail"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// spool keeps the changes of event logs on disk, until the streams are restored. It is safe for concurrent use.
//
// It has those of all segments that the state has applied after an index, because each is added before its entries.
// Each topic is a bucket, whose keys are the index of the segment and the time of the change.
type spool struct {
	db   *bolt.DB
	file *os.File
	// wasDamaged says that opening it has found damage, so that it lacks changes.
	wasDamaged bool
	// omitsMessages is for a spool that only tells which messages the backup has.
	omitsMessages bool

	mu     sync.Mutex // held during guard
	damage error      // once it is set, db must not be used
}

var (
	metaBucket = []byte("meta") // the names of the others have eight bytes
	sinceKey   = []byte("since")
)

const spoolFile = "eventlogs.db"

// withSpool calls fn with the spool in dir. A new one begins at the index of the state. Unless it is durable, it
// does not survive a crash. A damaged file is replaced by a new one.
func withSpool(dir string, applied uint64, durable bool, fn func(*spool) error) error {
	path := filepath.Join(dir, spoolFile)
	s, err := openSpool(path, applied, durable)
	wasDiscarded := errors.Is(err, errSpoolDamaged)
	if wasDiscarded {
		s, err = openSpool(path, applied, durable)
	}
	if err != nil {
		return err
	}
	defer s.close() // every transaction has ended

	s.wasDamaged = s.wasDamaged || wasDiscarded
	return fn(s)
}

// withScratchSpool calls fn with a spool that omits the messages, in a temporary file in scratch.
func withScratchSpool(scratch string, fn func(*spool) error) error {
	dir, err := os.MkdirTemp(scratch, "nekoq-scratch-")
	if err != nil {
		return errs.FileIn("--scratch", "the directory for temporary files "+cmp.Or(scratch, os.TempDir()), err, "")
	}
	defer func() { _ = os.RemoveAll(dir) }() // it has no messages

	return withSpool(dir, 0, false /* durable */, func(s *spool) error {
		_ = os.RemoveAll(dir) // where an open file can be unlinked, not even a crash leaves it
		s.omitsMessages = true
		return fn(s)
	})
}

func keyOf(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func (s *spool) update(change func(*bolt.Tx) error) error {
	return dirError(filepath.Dir(s.file.Name()), s.guard(func() error { return s.db.Update(change) }))
}

func (s *spool) view(read func(*bolt.Tx) error) error {
	return s.guard(func() error { return s.db.View(read) })
}

// since returns the index after which the spool has all changes.
func (s *spool) since() (index uint64) {
	index = math.MaxUint64
	_ = s.view(func(tx *bolt.Tx) error { // a damaged spool has no changes
		index = binary.BigEndian.Uint64(tx.Bucket(metaBucket).Get(sinceKey))
		return nil
	})
	return index
}

// size returns the bytes of the changes of all topics.
func (s *spool) size() (bytes int64, _ error) {
	err := s.view(func(tx *bolt.Tx) error {
		return tx.ForEach(func(_ []byte, bucket *bolt.Bucket) error {
			bytes += int64(bucket.Stats().LeafInuse)
			return nil
		})
	})
	return bytes, err
}

// restart notes that the state leaves out the segments up to an index.
func (s *spool) restart(index uint64) error {
	return s.update(func(tx *bolt.Tx) error { return tx.Bucket(metaBucket).Put(sinceKey, keyOf(index)) })
}

// extend notes that the changes between two indexes were added, unless the spool has restarted since it began at the later.
func (s *spool) extend(from, to uint64) error {
	return s.update(func(tx *bolt.Tx) error {
		meta := tx.Bucket(metaBucket)
		if binary.BigEndian.Uint64(meta.Get(sinceKey)) != to {
			return nil
		}
		return meta.Put(sinceKey, keyOf(from))
	})
}

// add stores the changes of a segment, which may have none. It is idempotent.
func (s *spool) add(segment backuprepo.Segment, logs *backuprepo.EventLogs) error {
	if logs == nil || len(logs.Changes) == 0 {
		return nil
	}

	return s.update(func(tx *bolt.Tx) error {
		for i := range logs.Changes {
			change := logs.Changes[i]
			if s.omitsMessages {
				change.Messages = nil
			}
			bucket, err := tx.CreateBucketIfNotExists(keyOf(change.Topic))
			if err != nil {
				return err
			}

			key := append(keyOf(segment.Last), keyOf(uint64(change.ReadAt.UnixNano()))...)
			value := record.Append(make([]byte, 0, change.Size()+128), &change)
			value = binary.BigEndian.AppendUint64(value, xxh3.Hash(value))
			if err := bucket.Put(key, value); err != nil {
				return err
			}
		}
		return nil
	})
}

// changes yields the changes of a topic in the order of the log. Their bytes are valid until the next one. It passes
// over a damaged one, and sets damaged.
func (s *spool) changes(topic uint64, damaged *bool) iter.Seq[*logtail.Change] {
	return func(yield func(*logtail.Change) bool) {
		if s.err() != nil {
			*damaged = true
			return
		}

		_ = s.db.View(func(tx *bolt.Tx) error { // it fails only once the spool is closed
			bucket := tx.Bucket(keyOf(topic))
			if bucket == nil {
				return nil
			}

			cursor := bucket.Cursor()
			for key, value := cursor.First(); key != nil; key, value = cursor.Next() {
				change, err := decodeChange(value)
				if err != nil {
					*damaged = true
				} else if !yield(&change) {
					break
				}
			}
			return nil
		})
	}
}

func decodeChange(value []byte) (logtail.Change, error) {
	end := len(value) - 8
	if end < 0 || xxh3.Hash(value[:end]) != binary.BigEndian.Uint64(value[end:]) {
		return logtail.Change{}, errors.New("checksum mismatch")
	}
	return record.Decode[logtail.Change](value[:end])
}

// drop removes the changes of each topic up to the index that upTo returns for it. New ones reuse their space.
func (s *spool) drop(upTo func(topic uint64) uint64) error {
	return s.update(func(tx *bolt.Tx) error {
		var emptied [][]byte
		err := tx.ForEach(func(name []byte, bucket *bolt.Bucket) error {
			if len(name) != len(keyOf(0)) {
				return nil
			}
			topic := binary.BigEndian.Uint64(name)
			isEmpty, err := dropUpTo(bucket, upTo(topic))
			if isEmpty {
				emptied = append(emptied, keyOf(topic))
			}
			return err
		})

		for _, name := range emptied {
			err = errors.Join(err, tx.DeleteBucket(name))
		}
		return err
	})
}

func dropUpTo(bucket *bolt.Bucket, index uint64) (isEmpty bool, _ error) {
	cursor := bucket.Cursor()
	key, _ := cursor.First()
	for key != nil && binary.BigEndian.Uint64(key) <= index {
		if err := cursor.Delete(); err != nil {
			return false, err
		}
		key, _ = cursor.Seek(key) // Next would skip one
	}
	return key == nil, nil
}

package format3

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	bolt "go.etcd.io/bbolt"

	"nekoq/services/record"
)

// Read-only access to a Raft directory of format 3.

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// snapshot holds the fields of snapshot.json that the migration needs.
type snapshot struct {
	Index      uint64 `json:"index"`
	StateIndex uint64 `json:"state_index"`
	Data       string `json:"data"` // file with a received state that may not be installed yet
}

func readSnapshot(dir string) (s snapshot, err error) {
	content, err := os.ReadFile(filepath.Join(dir, "snapshot.json"))
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err == nil {
		err = json.Unmarshal(content, &s)
	}
	return s, err
}

// readTerm returns the current term from the vote file. The file has two slots, each with a magic number,
// a length, a sequence number, name-value pairs and a checksum. Damaged slots are skipped.
func readTerm(dir string) (term uint64, err error) {
	const slotBytes, headBytes = 4096, 16

	content, err := os.ReadFile(filepath.Join(dir, "vote"))
	if err != nil {
		return 0, err
	}

	err = errors.New("both of its copies are damaged")
	for ; len(content) >= slotBytes; content = content[slotBytes:] {
		end := headBytes + int64(binary.BigEndian.Uint32(content[4:]))
		if string(content[:4]) != "NQVO" || end > slotBytes-4 ||
			crc32.Checksum(content[:end], castagnoli) != binary.BigEndian.Uint32(content[end:]) {
			continue
		}

		err = nil
		r := record.NewReader(content[headBytes:end])
		for range r.Count() {
			if name, value := r.Bytes(), r.Bytes(); string(name) == "CurrentTerm" && len(value) == 8 {
				term = max(term, binary.BigEndian.Uint64(value))
			}
		}
	}
	return term, err
}

// readLog calls fn with the entries that neither the snapshot nor the state file covers. It fails if
// the log has a gap or ends before the state file, since entries would be missing unnoticed.
func readLog(dir string, snapshotIndex, applied uint64, fn func(*raft.Log) error) error {
	next := max(snapshotIndex+1, applied)
	visit := func(entry *raft.Log) error {
		if entry.Index != next {
			return fmt.Errorf("entry %d is missing", next)
		}
		if !checksumMatches(entry) {
			return fmt.Errorf("entry %d does not match its checksum", next)
		}
		next++
		if entry.Index <= applied {
			return nil
		}
		return fn(entry)
	}

	var err error
	if path := filepath.Join(dir, "log.db"); exists(path) {
		err = readBoltLog(path, next, visit)
	}
	if path := filepath.Join(dir, "wal"); err == nil && exists(filepath.Join(path, metadb.FileName)) {
		err = readWAL(path, next, visit)
	}
	if err == nil && next <= applied && snapshotIndex == 0 {
		err = fmt.Errorf("it ends before entry %d, which the state file holds", applied)
	}
	return err
}

func checksumMatches(entry *raft.Log) bool {
	head := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, entry.Index), entry.Term)
	sum := crc32.Update(crc32.Checksum(append(head, byte(entry.Type)), castagnoli), castagnoli, entry.Data)
	return len(entry.Extensions) == 4 && binary.BigEndian.Uint32(entry.Extensions) == sum
}

func readOnly() *bolt.Options { return &bolt.Options{ReadOnly: true, Timeout: time.Second} }

func readBoltLog(path string, from uint64, visit func(*raft.Log) error) error {
	store, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: readOnly()})
	if err != nil {
		return err
	}
	defer store.Close()

	last, err := store.LastIndex()
	for index := from; err == nil && index <= last; index++ {
		var entry raft.Log
		if err = store.GetLog(index, &entry); err == nil {
			err = visit(&entry)
		}
	}
	return err
}

// readWAL reads the segment files directly, because opening the log would repair it and so modify the original.
func readWAL(dir string, from uint64, visit func(*raft.Log) error) error {
	segments, err := listSegments(dir)
	if err != nil {
		return err
	}

	filer := segment.NewFiler(dir, walfs.New())
	for _, s := range segments {
		sealed, end := !s.SealTime.IsZero(), uint64(0)
		if sealed {
			end = s.MaxIndex + 1 // later entries in the file were truncated from the log
		}
		if sealed && end <= from {
			continue
		}

		err := filer.DumpSegment(s.BaseIndex, s.ID, max(from, s.MinIndex)-1, 0, func(_ types.SegmentInfo, e types.LogEntry) (bool, error) {
			if sealed && e.Index >= end {
				return false, nil
			}
			var entry raft.Log
			if err := new(wal.BinaryCodec).Decode(e.Data, &entry); err != nil {
				return false, err
			}
			return true, visit(&entry)
		})
		if err != nil && (sealed || !errors.Is(err, fs.ErrNotExist)) { // the last segment is listed before it is created
			return err
		}
	}
	return nil
}

func listSegments(dir string) ([]types.SegmentInfo, error) {
	db, err := bolt.Open(filepath.Join(dir, metadb.FileName), 0o600, readOnly())
	if err != nil {
		return nil, err
	}
	defer db.Close()

	var list types.PersistentState
	err = db.View(func(tx *bolt.Tx) error {
		b := tx.Bucket([]byte(metadb.MetaBucket))
		if b == nil {
			return errors.New("its list of segments is missing")
		}
		if content := b.Get([]byte(metadb.MetaKey)); content != nil {
			return json.Unmarshal(content, &list)
		}
		return nil
	})
	return list.Segments, err
}

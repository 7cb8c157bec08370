package natsserver

import (
	"bytes"
	"encoding/json"
	"errors"
	"hash"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/services/datafile"
)

// Repair prepares the files of a stream for the start of a server, which would lose messages after some crashes
// and after damage. It passes each damaged file to keep before it changes that. mayRegain says that a crash has hit a
// single copy: the server does not record every removal at once, so the latest ones may be undone.
func Repair(store, stream string, keep func(file string, content []byte) error) (mayRegain bool, _ error) {
	dir := StreamDir(store, stream)
	metaPath := filepath.Join(dir, server.JetStreamMetaFile)
	var config server.StreamConfig
	meta, err := os.ReadFile(metaPath)
	if err != nil || json.Unmarshal(meta, &config) != nil {
		return false, nil // the server does not load it
	}

	// The server skips the stream if a crash came between these two files.
	if modTime(metaPath).After(modTime(filepath.Join(dir, server.JetStreamMetaFileSum))) {
		err = writeMetaSum(dir, meta)
	}

	r := repair{store: store, dir: dir, paths: blockPaths(dir), isReplica: config.Replicas > 1}
	indexed := modTime(indexPath(dir))
	changed := modTime(filepath.Join(dir, "msgs")).Add(-time.Second) // by the removal of a file, but not by the index itself
	for _, path := range r.paths {
		if t := modTime(path); t.After(changed) {
			changed = t
		}
	}

	isOutdated := !changed.Before(indexed) || indexed.After(time.Now()) // the clock may have been set back
	if isOutdated {
		err = errors.Join(err, r.salvage(keep))
	}
	if config.Compression != server.NoCompression || !modTime(filepath.Join(dir, groupFile)).IsZero() {
		err = errors.Join(err, r.decompressEnd(r.snapshotSequence(isOutdated)))
	}
	return r.hasLive && changed.After(indexed), err
}

// StoredConfig returns the configuration in the files of a stream, or none if it is unreadable.
func StoredConfig(store, stream string) (config jetstream.StreamConfig) {
	meta, _ := os.ReadFile(filepath.Join(StreamDir(store, stream), server.JetStreamMetaFile))
	_ = json.Unmarshal(meta, &config)
	return config
}

func modTime(path string) time.Time {
	info, err := os.Stat(path)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

type repair struct {
	store, dir string
	paths      []string // of the message files
	isReplica  bool
	index      index
	hasLive    bool // a single copy has a message
}

func (r *repair) hashOf(path string) hash.Hash64 {
	return newHash(filepath.Base(r.dir) + "-" + strings.TrimSuffix(filepath.Base(path), ".blk"))
}

// open returns the content of a file and its records, and prepares blocks to read them.
func (r *repair) open(path string, blocks *blockReader) (content, records []byte, err error) {
	number, _ := strconv.ParseUint(strings.TrimSuffix(filepath.Base(path), ".blk"), 10, 64) // the server names them
	blocks.hash, blocks.first = r.hashOf(path), r.index.firstIn(number)
	content, err = os.ReadFile(path)
	return content, decompress(content), err
}

// salvage removes false tombstones and damaged records. When the server rebuilds its index, it would silently cut a
// file off at the damage, and use the sequences again. A damaged replica is only reported, since Raft expects every
// sequence there.
func (r *repair) salvage(keep func(file string, content []byte) error) error {
	var blocks blockReader
	if !r.isReplica { // Raft may have cut a replica back
		r.index = readIndex(r.dir)
		blocks.known = max(r.index.last, lastDelivered(r.dir))
	}
	if len(r.paths) == 0 && blocks.known > 0 {
		return keep("no-messages", nil)
	}

	var end [][]byte // the intact records of the file with the last message, and of those after it
	mayMerge := true
	for i, path := range r.paths {
		content, records, err := r.open(path, &blocks)
		intact, isDamaged := blocks.read(records, i == len(r.paths)-1)
		if err == nil && isDamaged {
			err = keep(filepath.Base(path), content)
		}
		if isDamaged && r.isReplica {
			mayMerge = false
		} else if err == nil && !bytes.Equal(intact, records) {
			err = r.replace(path, intact, isDamaged /* changesIndex */)
		}
		if err != nil {
			return err
		}

		if blocks.hasMessages {
			end = nil
		}
		end = append(end, intact)
	}

	if mayMerge && len(end) > 1 && blocks.stored == blocks.last && !blocks.deleted.Exists(blocks.last) {
		if err := r.merge(end[0], slices.Concat(end[1:]...), len(r.paths)-len(end)); err != nil {
			return err
		}
	}
	return r.eraseStart(&blocks)
}

func (r *repair) replace(path string, records []byte, changesIndex bool) (err error) {
	if changesIndex {
		err = os.RemoveAll(indexPath(r.dir))
	}
	return errors.Join(err, datafile.Replace(path, records))
}

// eraseStart erases the deleted messages at the start of a single copy. The server forgets the tombstones before its
// first message, so the next crash would bring them back.
func (r *repair) eraseStart(blocks *blockReader) error {
	for i := 0; i < len(r.paths) && !r.hasLive && !r.isReplica; i++ {
		_, records, err := r.open(r.paths[i], blocks)
		intact, _ := blocks.read(records, false /* isLast */)
		r.hasLive = blocks.hasLive
		if err == nil && !bytes.Equal(intact, records) {
			err = datafile.Replace(r.paths[i], intact)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// merge moves the tombstones of the last files into the file with the last message. The server would give those files
// a time when it rebuilds its index, and a false tombstone from them would then look like a true one.
func (r *repair) merge(records, tombstones []byte, holder int) error {
	sum := r.hashOf(r.paths[holder])
	for tombstone := range slices.Chunk(tombstones, minRecord) {
		records = append(append(records, tombstone[:recordHead]...), checksum(sum, tombstone[4:20])...)
	}

	err := r.replace(r.paths[holder], records, true /* changesIndex */)
	for _, path := range r.paths[holder+1:] {
		if err == nil {
			err = os.Remove(path)
		}
	}
	r.paths = r.paths[:holder+1]
	return err
}

// decompressEnd keeps the server from appending plain records to a compressed file, which makes that unreadable. After
// a crash, the server cuts a replica back to the sequence of its snapshot, and continues the file of that message. It
// neither notices that the file is compressed, nor stops compressing it. So it must not compress until its next
// start; the cluster restores the setting.
func (r *repair) decompressEnd(snapshot uint64) error {
	var blocks blockReader
	for _, path := range slices.Backward(r.paths) {
		content, records, err := r.open(path, &blocks)
		intact, isDamaged := blocks.read(records, false /* isLast */)
		if !bytes.Equal(content, records) && !isDamaged {
			err = datafile.Replace(path, records)
		}
		if err != nil {
			return err
		}

		if len(intact) > 0 && le.Uint64(intact[4:])&^isErased <= snapshot { // a tombstone counts as later
			break
		}
	}

	if blocks.last <= snapshot {
		return nil
	}
	return updateStreamMeta(r.dir, map[string]any{"compression": server.NoCompression})
}

// groupFile has the name of the Raft group of a compressed stream. The server keeps that only in the meta group.
const groupFile = "raft-group"

// NoteGroup tells a later Repair where the snapshots of a stream are.
func NoteGroup(srv *server.Server, stream, group string) error {
	return datafile.Replace(filepath.Join(StreamDir(filepath.Dir(srv.StoreDir()), stream), groupFile), []byte(group))
}

// snapshotSequence returns the lowest sequence to which the server may cut the stream back.
func (r *repair) snapshotSequence(isOutdated bool) uint64 {
	group, _ := os.ReadFile(filepath.Join(r.dir, groupFile))
	snapshots := glob(RaftGroupDir(r.store, string(group)), "snapshots/snap.*")
	if len(snapshots) == 0 && r.isReplica && isOutdated {
		return 0
	}

	lowest := uint64(math.MaxUint64)
	for _, path := range snapshots {
		// term (8), index (8), length of the peers (4), peers, state, checksum (8)
		file, err := os.ReadFile(path)
		if err != nil || len(file) < 28 || len(file) < 28+int(le.Uint32(file[16:])) {
			return 0
		}
		state, err := server.DecodeStreamState(file[20+le.Uint32(file[16:]) : len(file)-8])
		if err != nil {
			return 0
		}
		lowest = min(lowest, state.LastSeq)
	}
	return lowest
}

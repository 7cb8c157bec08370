package natsserver

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"os"
	"path/filepath"
	"slices"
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
	meta := streamMeta(dir)
	var config server.StreamConfig
	text, err := os.ReadFile(meta.path())
	if err != nil || json.Unmarshal(text, &config) != nil {
		return false, nil // the server does not load it
	}

	if meta.hasOlderSum() {
		err = meta.writeSum(text)
	}
	for _, consumer := range consumerMetas(dir) {
		err = errors.Join(err, repairConsumer(consumer, config.Retention))
	}
	if config.Retention == server.InterestPolicy {
		err = errors.Join(err, protectBacklogs(dir, config.ConsumerLimits))
	}

	if errors.Is(err, ErrConsumerAtRisk) {
		err = fmt.Errorf("%w; %s", err, lastResort(&config))
	}

	r := repair{dir: dir, config: config, paths: blockPaths(dir), isReplica: config.Replicas > 1}
	indexed := modTime(indexPath(dir))
	changed := modTime(filepath.Join(dir, "msgs")).Add(-time.Second) // by the removal of a file, but not by the index itself
	for _, path := range r.paths {
		if t := modTime(path); t.After(changed) {
			changed = t
		}
	}

	isOutdated := !changed.Before(indexed) || indexed.After(time.Now()) // the clock may have been set back
	r.fatal = r.damagedStarts()
	if isOutdated || len(r.fatal) > 0 {
		err = errors.Join(err, r.salvage(keep))
	}
	if len(r.fatal) > 0 { // also if the disk was too full for the salvage: without an index, the server survives them
		err = errors.Join(err, os.RemoveAll(indexPath(dir)))
	}
	return r.hasLive && changed.After(indexed), err
}

// Salvage removes the damaged records from all files of a stream that has lost its other replicas, whatever its index
// says. keep is as for Repair.
func Salvage(store, stream string, keep func(file string, content []byte) error) error {
	dir := StreamDir(store, stream)
	r := repair{dir: dir, paths: blockPaths(dir), isReplica: StoredConfig(store, stream).Replicas > 1, isLastCopy: true}
	return r.salvage(keep)
}

// lastResort says how to start a node whose consumer cannot be repaired. A replica that started without the consumer
// would delete messages that the other replicas keep.
func lastResort(config *server.StreamConfig) string {
	if config.Replicas > 1 {
		return "otherwise replace this node, since the stream has other replicas, and do not delete the consumer's directory"
	}
	return "otherwise delete the consumer's directory, which gives up its messages"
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
	dir        string
	config     server.StreamConfig // empty in Salvage, which leaves the limits to the next start
	paths      []string            // of the message files
	fatal      []string            // those whose damage the server would not survive
	isReplica  bool
	isLastCopy bool // no other replica has its messages
	index      index
	hasLive    bool // a single copy has a message
}

func (r *repair) hashOf(path string) hash.Hash64 {
	return newHash(filepath.Base(r.dir) + "-" + strings.TrimSuffix(filepath.Base(path), ".blk"))
}

// open returns the content of a file and its records, and prepares blocks to read them.
func (r *repair) open(path string, blocks *blockReader) (content, records []byte, err error) {
	blocks.hash = r.hashOf(path)
	blocks.first = r.index.firstIn(numberOf(path))
	blocks.removed = r.index.removed[numberOf(path)]
	content, err = os.ReadFile(path)
	return content, decompress(content), err
}

// salvage removes false tombstones and damaged records, and erases the messages that the index knows to be removed:
// limits and expiry leave no tombstone. A replica learns of those from its Raft snapshot instead. When the server rebuilds its index, it would silently cut a
// file off at the damage, and use the sequences again. A damaged replica is only reported, since Raft expects every
// sequence there. Only the last copy and a file that it would lose whole are salvaged, and without marking a missing
// end as used, which the Raft log may still have.
func (r *repair) salvage(keep func(file string, content []byte) error) error {
	var blocks blockReader
	if !r.isReplica { // Raft may have cut a replica back
		r.index = readIndex(r.dir)
		blocks.known = max(r.index.last, lastDelivered(r.dir))
	}
	if len(r.paths) == 0 && blocks.known > 0 {
		return keep("no-messages", nil)
	}

	for i, path := range r.paths {
		content, records, err := r.open(path, &blocks)
		if err != nil {
			return err
		}

		salvagesReplica := r.isReplica && (r.isLastCopy || slices.Contains(r.fatal, path))
		intact, isDamaged := blocks.read(records, i == len(r.paths)-1 && !salvagesReplica)
		if isDamaged {
			if err := keep(filepath.Base(path), content); err != nil {
				return err
			}
			if r.isReplica && !salvagesReplica {
				continue
			}
		}

		if !bytes.Equal(intact, records) {
			if err := r.replace(path, content, intact, isDamaged /* changesIndex */); err != nil {
				return err
			}
		}
	}
	if blocks.hasMessages && blocks.known > blocks.last+maxGapInFile {
		if err := r.addEnd(blocks.known, time.Now()); err != nil {
			return err
		}
	}

	if mayDisplace(&r.config) { // first, since it learns from deleted rollups
		if err := r.eraseExcess(); err != nil {
			return err
		}
	}
	return r.eraseStart(&blocks)
}

func (r *repair) replace(path string, original, records []byte, changesIndex bool) error {
	content, err := compressLike(original, records)
	if err != nil {
		return err
	}

	if changesIndex {
		err = os.RemoveAll(indexPath(r.dir))
	}
	return errors.Join(err, datafile.Replace(path, content))
}

// eraseStart erases the deleted messages at the start of a single copy. The server forgets the tombstones before its
// first message, so the next crash would bring them back.
func (r *repair) eraseStart(blocks *blockReader) error {
	for i := 0; i < len(r.paths) && !r.hasLive && !r.isReplica; i++ {
		content, records, err := r.open(r.paths[i], blocks)
		intact, _ := blocks.read(records, false /* isLast */)
		r.hasLive = blocks.hasLive
		if err == nil && !bytes.Equal(intact, records) {
			err = r.replace(r.paths[i], content, intact, false /* changesIndex */)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

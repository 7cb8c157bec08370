package raftnode

import (
	"io"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// rawLog is a library's log store, without the additions of logStore.
type rawLog interface {
	raft.LogStore
	io.Closer
}

// logEngine manages the files of one kind of log store (cluster.log_store).
type logEngine interface {
	// check runs before the process first opens the log. It reports any damage that an interrupted last
	// write cannot explain.
	check() error
	// open opens the files and discards the remains of an interrupted write, which was never acknowledged.
	open() (rawLog, error)
	// trimStep returns the last index, at most upto, to delete in one compaction step. A step frees some
	// files or pages without blocking writes for long. It returns 0 if no step is worthwhile.
	trimStep(first, upto uint64) uint64
	files() string // the path of the log's file or directory
}

func newEngine(cfg Config, dir string, log hclog.Logger) logEngine {
	if cfg.LogStore == LogStoreBolt {
		return &boltEngine{path: filepath.Join(dir, "log.db")}
	}
	return &walEngine{dir: filepath.Join(dir, "wal"), segmentBytes: cfg.SegmentBytes, log: log}
}

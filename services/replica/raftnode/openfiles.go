package raftnode

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/replica/internal/group"
)

// openFiles opens the vote file, the snapshot record and the log, and checks that they are consistent.
func (n *Node) openFiles() (err error) {
	if n.stable, err = openStable(n.dir); err != nil {
		return errs.DataFile("the Raft directory "+n.dir, err, recoveryAdvice)
	}

	if n.snaps, err = openSnapshots(n.dir, n.machine, n.m); err != nil {
		return errs.DataFile("the Raft directory "+n.dir, err, recoveryAdvice)
	}

	if err = n.snaps.finishRestore(); err != nil {
		return err
	}

	n.fsm = &fsm{machine: n.machine, snaps: n.snaps, m: n.m, fail: n.fail, inflight: map[*byte]*group.Batch{}}
	engine, err := n.findLog()
	if err != nil {
		return err
	}
	if n.logs, err = openLog(engine, n.cfg, n.disk, n.log, n.m, n.fail); err != nil {
		return err
	}

	if n.logs.skipped, err = readSkipped(n.dir); err != nil {
		return err
	}
	n.fsm.replay = replayMarker{path: filepath.Join(n.dir, replayMarkerFile), last: n.logs.last.Load()}
	if index := n.fsm.replay.interrupted(); index > 0 {
		n.log.Error("the previous process exited while applying a log entry, possibly out of memory. "+skipAdvice(index), "entry", index)
	}

	n.logs.snapshot = n.snaps.newestPosition
	if err := errors.Join(datafile.SyncDir(n.dir), datafile.SyncDir(filepath.Dir(n.dir))); err != nil {
		return errs.DataFile("the Raft directory "+n.dir, err, "")
	}
	return n.reconcile()
}

// findLog returns the engine for the node's log. It fails if the node has written a log that is now
// missing. Starting with an empty log would silently lose the entries acknowledged after the snapshot.
func (n *Node) findLog() (logEngine, error) {
	engine := newEngine(n.cfg, n.dir, n.hclog)
	begun, err := n.stable.GetUint64(logBegunKey)
	if err != nil || begun == 0 || hasContent(engine.files()) {
		return engine, err
	}

	// The log may be intact in the other engine's files, if cluster.log_store was changed.
	other := n.cfg
	other.LogStore = LogStoreWAL
	if n.cfg.LogStore == LogStoreWAL {
		other.LogStore = LogStoreBolt
	}
	if path := newEngine(other, n.dir, n.hclog).files(); hasContent(path) {
		return nil, errs.New(errs.Conflict, "cluster.log_store = %q, but this node's log is in %s: set cluster.log_store = %q",
			n.cfg.LogStore, path, other.LogStore)
	}
	return nil, corruptLog(engine.files(), errors.New("it is missing or empty, but this node has written to it"))
}

// hasContent reports whether a file or directory exists and is not empty. It returns true for an
// unreadable path, so that opening the path reports the real error.
func hasContent(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	if !info.IsDir() {
		return info.Size() > 0
	}
	files, err := os.ReadDir(path)
	return err != nil || len(files) > 0
}

// reconcile checks that the snapshot, log, vote and state are consistent, and removes a log that the
// snapshot has superseded.
func (n *Node) reconcile() error {
	var snapIndex, stateIndex uint64
	if m := n.snaps.newestMeta(); m != nil {
		snapIndex, stateIndex = m.Index, m.StateIndex
	}

	first, err := n.logs.FirstIndex()
	if err != nil {
		return corruptLog(n.logs.engine.files(), err)
	}
	last := n.logs.last.Load()

	// A crash between installing a snapshot and clearing the log leaves obsolete entries, followed by a gap.
	if last > 0 && last < snapIndex {
		if err := n.logs.DeleteRange(first, last); err != nil {
			return err
		}
		first, last = 0, 0
	}

	n.logs.snapshotTaken(snapIndex)
	if first > snapIndex+1 {
		return corruptLog(n.logs.engine.files(), fmt.Errorf("it starts at %d, but the snapshot ends at %d", first, snapIndex))
	}

	if err := n.checkLogBegun(last > 0, last == 0 && snapIndex == 0); err != nil {
		return err
	}

	applied, _ := n.machine.Applied()
	configIndex, _ := n.machine.Configuration()
	fromLocalSwitch := configIndex == 0 && !n.HasState() // Bootstrap adopts it
	if logEnd := max(last, snapIndex, stateIndex); applied > logEnd && !fromLocalSwitch {
		return corruptLog(n.logs.engine.files(),
			fmt.Errorf("it ends at %d, but the state file holds %d: acknowledged entries are missing", logEnd, applied))
	}
	return n.checkVote(last)
}

// checkVote rejects a vote file whose term is older than the last log entry, because the node may have
// forgotten a vote. raft always persists a term before it stores an entry of that term.
func (n *Node) checkVote(last uint64) error {
	if last == 0 {
		return nil
	}
	var l raft.Log
	if err := n.logs.GetLog(last, &l); err != nil {
		return corruptLog(n.logs.engine.files(), err)
	}

	term, err := n.stable.GetUint64([]byte("CurrentTerm"))
	if err == nil && term < l.Term {
		err = fmt.Errorf("it is from term %d, but the log has entries from term %d", term, l.Term)
	}
	if err != nil {
		return errs.DataFile("the node's vote in "+n.stable.file.path, err, recoveryAdvice)
	}
	return nil
}

// logBegunKey is set in the vote file once the log has held an entry. Without it, a log whose only
// segment is damaged from the start would look like a new log.
var logBegunKey = []byte("LogBegun")

// checkLogBegun rejects a log that has lost all its entries, and arranges for logBegunKey to be set with
// the first entry. empty means that there are neither entries nor a snapshot.
func (n *Node) checkLogBegun(hasEntries, empty bool) error {
	begun, err := n.stable.GetUint64(logBegunKey)
	if err != nil {
		return corruptLog(n.stable.file.path, err)
	}
	if begun != 0 && empty {
		return corruptLog(n.logs.engine.files(), errors.New("it is empty, but this node has written to it"))
	}

	n.logs.onFirstEntry = func() error { return n.stable.SetUint64(logBegunKey, 1) }
	if hasEntries {
		return n.logs.onFirstEntry()
	}
	return nil
}

func (n *Node) closeFiles() {
	if n.fsm != nil {
		n.fsm.replay.close()
	}
	if n.logs != nil {
		if err := n.logs.Close(); err != nil {
			n.log.Warn("cannot close the Raft log", "error", err)
		}
	}
	if n.stable != nil {
		if err := n.stable.Close(); err != nil {
			n.log.Warn("cannot close the Raft vote file", "error", err)
		}
	}
}

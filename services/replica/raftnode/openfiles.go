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
)

// openFiles opens the vote, the snapshot and the log, and wants them to fit together.
func (n *Node) openFiles() (err error) {
	if n.stable, err = openStable(n.dir); err != nil {
		return errs.File("the Raft directory "+n.dir, err, wayOut)
	}

	if n.snaps, err = openSnapshots(n.dir, n.machine, n.m); err != nil {
		return errs.File("the Raft directory "+n.dir, err, wayOut)
	}

	if err = n.snaps.finishRestore(); err != nil {
		return err
	}

	n.fsm = &fsm{machine: n.machine, snaps: n.snaps, m: n.m, fail: n.fail, inflight: map[*byte]*inflightEntry{}}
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

	n.logs.snapshot = n.snaps.covered
	if err := errors.Join(datafile.SyncDir(n.dir), datafile.SyncDir(filepath.Dir(n.dir))); err != nil {
		return errs.File("the Raft directory "+n.dir, err, "")
	}
	return n.reconcile()
}

// findLog gives the engine of the node's log. A node that has written a log does not
// begin an empty one: the snapshot would hide what was acknowledged after it.
func (n *Node) findLog() (logEngine, error) {
	engine := newEngine(n.cfg, n.dir, n.hclog)
	begun, err := n.stable.GetUint64(logBegun)
	if err != nil || begun == 0 || holdsData(engine.files()) {
		return engine, err
	}

	// The log may be whole, and the setting another than before.
	other := n.cfg
	other.LogStore = LogStoreWAL
	if n.cfg.LogStore == LogStoreWAL {
		other.LogStore = LogStoreBolt
	}
	if path := newEngine(other, n.dir, n.hclog).files(); holdsData(path) {
		return nil, errs.New(errs.Conflict, "cluster.log_store = %q, but this node's log is in %s: set cluster.log_store = %q", n.cfg.LogStore, path, other.LogStore)
	}
	return nil, corruptLog(engine.files(), errors.New("it is missing or empty, but this node has written to it"))
}

// holdsData tells whether a file or folder has any content. One that cannot be looked
// at counts: opening it tells why.
func holdsData(path string) bool {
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

// reconcile makes sure that snapshot, log, vote and state fit together.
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

	// A crash between taking over a state and clearing the log leaves entries that
	// the state covers, with a gap behind them.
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

	at, _ := n.machine.Applied()
	members, _ := n.machine.Configuration()
	ofLocalSwitch := members == 0 && !n.HasState() // Bootstrap adopts it
	if ends := max(last, snapIndex, stateIndex); at > ends && !ofLocalSwitch {
		return corruptLog(n.logs.engine.files(), fmt.Errorf("it ends at %d, but the state file holds %d: acknowledged entries are missing", ends, at))
	}
	return n.checkVote(last)
}

// checkVote refuses a vote that is older than the end of the log: the node would have
// forgotten for whom it has voted. Raft keeps each term before it stores an entry of it.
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
		return errs.File("the node's vote in "+n.stable.file.path, err, wayOut)
	}
	return nil
}

// logBegun is set in the vote file once the log has held an entry: a log whose
// only segment is damaged from its beginning looks like one that was never written.
var logBegun = []byte("LogBegun")

// checkLogBegun refuses a log that has lost all its entries, and sees to it that the mark is
// set with the first one.
func (n *Node) checkLogBegun(holds, empty bool) error {
	mark, err := n.stable.GetUint64(logBegun)
	if err != nil {
		return corruptLog(n.stable.file.path, err)
	}
	if mark != 0 && empty {
		return corruptLog(n.logs.engine.files(), errors.New("it is empty, but this node has written to it"))
	}

	n.logs.onFirstEntry = func() error { return n.stable.SetUint64(logBegun, 1) }
	if holds {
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

package table

import (
	"encoding/binary"

	"nekoq/services/state"
)

// BacklogEvent is the data of TopicBacklog. It lets the leader follow the waiting runs without scanning them.
type BacklogEvent struct {
	Runs  []WaitingRun // the changes of Waiting, in order
	Jobs  []uint32     // jobs with open runs that have new rules
	Freed []string     // limits and lanes that may admit other runs than before

	Checks []JobCheck // when runs may have missed their start
	Missed uint64     // the number of runs that have ended as missed
}

// JobCheck asks the leader to look for missed runs of a job at a time.
type JobCheck struct {
	Job uint32
	At  uint64
}

// WaitingRun is a row of Waiting that was added or removed.
type WaitingRun struct {
	Key       RunKey
	NotBefore uint64
	Removed   bool
}

func (e *BacklogEvent) isEmpty() bool {
	return len(e.Runs)+len(e.Jobs)+len(e.Freed)+len(e.Checks) == 0 && e.Missed == 0
}

// emitFreed announces a change of limits or lanes. The command must have written a row, because an event
// counts as a change, and earlier releases do not emit this one.
func emitFreed(tx *state.Tx, names ...string) {
	tx.Emit(TopicBacklog, []byte{0}, &BacklogEvent{Freed: names})
}

func (rt *runTx) putWaiting(lane string, notBefore uint64, k RunKey) {
	rt.tx.Put(Waiting, waitingKey(lane, notBefore, k), nil)
	rt.backlog.Runs = append(rt.backlog.Runs, WaitingRun{Key: k, NotBefore: notBefore})
	rt.wakeLeader = true
}

func (rt *runTx) deleteWaiting(lane string, notBefore uint64, k RunKey) {
	rt.tx.Delete(Waiting, waitingKey(lane, notBefore, k))
	rt.backlog.Runs = append(rt.backlog.Runs, WaitingRun{Key: k, Removed: true})
}

// EachWaiting calls fn for the waiting runs of all lanes.
func EachWaiting(r state.Reader, fn func(k RunKey, notBefore uint64)) {
	r.Scan(Waiting, nil, nil, func(key, _ []byte) bool {
		fn(readRunKey(key), binary.BigEndian.Uint64(key[len(key)-runKeyBytes-8:]))
		return true
	})
}

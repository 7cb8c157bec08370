package raftnode

import (
	"context"
	"slices"
	"time"

	"nekoq/internal/wake"
	"nekoq/services/disk"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// minAlarmTTL is how long a follower's alarm lasts unless it is repeated, so that a dead node stops no messages.
const minAlarmTTL = 5 * time.Second

// alarmReporter tells the leader when this follower's disk is nearly full. Every node stores every message, so the
// smallest disk of a voter must decide. A node with enough space sends nothing.
type alarmReporter struct {
	node   *Node
	due    chan struct{} // capacity 1
	raised bool          // the leader may hold an alarm of this node; owned by run
}

func (r *alarmReporter) notify() { wake.Notify(r.due) }

func (r *alarmReporter) run() {
	for wake.Wait(r.node.ctx, r.due) {
		r.report()
	}
}

func (r *alarmReporter) report() {
	n := r.node
	alarm := n.space.Alarm()
	if n.Storage() != nil { // this node has stopped writing, and would gain nothing if the others did too
		alarm.Level = disk.LevelNormal
	}
	if alarm.Level == disk.LevelNormal && !r.raised {
		return
	}

	// The next measurement repeats the report.
	_, _, _ = n.callLeader(MethodDiskAlarm, record.AppendBool([]byte{byte(alarm.Level)}, alarm.FileLimit))
	r.raised = alarm.Level != disk.LevelNormal
}

// serve handles MethodDiskAlarm on the leader.
func (r *alarmReporter) serve(ctx context.Context, req, dst []byte) ([]byte, error) {
	if len(req) < 2 {
		return nil, errs.New(errs.ProtocolViolation, "a disk alarm of %d bytes cannot be decoded", len(req))
	}

	alarm := disk.Alarm{Level: disk.Level(req[0]), Node: string(callingNode(ctx)), FileLimit: req[1] == 1}
	if voters, _ := r.node.voters(); !slices.Contains(voters, alarm.Node) {
		return dst, nil // no write depends on a read replica
	}

	r.node.space.Report(alarm, max(minAlarmTTL, 3*r.node.cfg.DiskCheckInterval))
	return dst, nil
}

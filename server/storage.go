package server

import (
	"context"
	"strings"
	"time"

	"nekoq/services/console"
	"nekoq/services/disk"
	"nekoq/services/replica/raftnode"
	"nekoq/services/state"
)

// droppedNotice is how long deleted data needs attention.
const droppedNotice = 10 * time.Minute

// openDiskAccount starts the account that all writers below the data directory share.
func (a *App) openDiskAccount() {
	reserve := a.cfg.Cluster.Raft.DiskReserveBytes
	if _, total, err := disk.Space(a.dataDir); err == nil && !a.cluster() && reserve == raftnode.DefaultConfig().DiskReserveBytes {
		reserve = min(reserve, total/4) // LocalSwitch also runs on volumes that are smaller than the default
	}

	a.disk = disk.New(disk.Options{Dir: a.dataDir, Reserve: reserve, Metrics: a.tele.Registry})
	a.background.Go(func() { a.disk.Run(a.cfg.Cluster.Raft.DiskCheckInterval, a.ended) })
	a.addOperations(running{rules: []console.Rule{a.droppedRule()}})
}

func (a *App) droppedRule() console.Rule {
	const code = "disk_data_dropped"
	return console.Rule{Code: code, Judge: func(context.Context) []console.Notice {
		names := a.disk.Dropped(droppedNotice)
		if len(names) == 0 {
			return nil
		}
		return []console.Notice{{
			Code: code, Severity: console.Warn, Subject: a.cfg.Node.ID, Link: "/portal/cluster",
			Text:   "Old data is being deleted early to keep the disk reserve free: " + strings.Join(names, ", "),
			Remedy: "Free space on the disk of the data directory, enlarge it, or lower traces.max_disk_bytes",
		}}
	}}
}

// diskRoom returns the free bytes of the data directory, and below how many the state rejects writes.
func (a *App) diskRoom() (free, reserve int64, err error) {
	if a.cluster() {
		reserve = a.cfg.Cluster.Raft.DiskReserveBytes
	}
	free, err = disk.Free(a.dataDir)
	return free, reserve, err
}

// defragNode counts expendable data as free space, and reclaims it before each step of a defragmentation.
func (a *App) defragNode() state.Node {
	return state.Node{Rank: a.memberRank, Disk: func() (free, reserve int64, err error) {
		a.disk.Reclaim()
		free, reserve, err = a.diskRoom()
		return free + a.disk.ExpendableBytes(), reserve, err
	}}
}

// defragmenter makes a requested defragmentation keep the reserve.
type defragmenter struct {
	*state.Machine
	node state.Node
}

func (f defragmenter) Defragment(ctx context.Context) error { return f.DefragmentOn(ctx, f.node) }

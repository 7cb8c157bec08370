package server

import (
	"context"
	"os"
	"strings"
	"time"

	"nekoq/server/internal/datadir"
	"nekoq/server/internal/heap"
	"nekoq/services/console"
	"nekoq/services/disk"
	"nekoq/services/lifecycle"
	"nekoq/services/replica/raftnode"
	"nekoq/services/state"
	"nekoq/services/watch"
)

const (
	// stateStartTimeout leaves time to migrate a large state file on a slow disk.
	stateStartTimeout = 24 * time.Hour
	// droppedNoticeTTL is how long the console reports data that was deleted for lack of space.
	droppedNoticeTTL = 10 * time.Minute
)

// storage wires the data directory and the state machine.
type storage struct {
	*node
	registry               *state.Registry
	dirFailed, stateFailed chan error
}

func (s *storage) dataComponent() lifecycle.Component {
	return lifecycle.Component{Name: compData, Needs: []string{compTelemetry}, Start: s.openDir, Stop: s.closeDir, Failed: s.dirFailed}
}

func (s *storage) stateComponent() lifecycle.Component {
	return lifecycle.Component{
		Name: compState, Needs: []string{compData}, Start: s.openState, Stop: s.closeState,
		Failed: s.stateFailed, StartTimeout: stateStartTimeout,
		Ready: func(context.Context) error { return s.machine.Storage() },
	}
}

// openDir opens the data directory, and the account of free space that all writers below it share.
func (s *storage) openDir(context.Context) (err error) {
	if s.dir, err = datadir.Open(s.cfg.Node.DataDir, s.isCluster()); err != nil {
		return err
	}
	if err := s.dir.CheckUpgrade(&s.cfg); err != nil {
		return err
	}

	reserve := s.cfg.Cluster.Raft.DiskReserveBytes
	if _, total, err := disk.Space(s.dir.Path); err == nil && !s.isCluster() && reserve == raftnode.DefaultConfig().DiskReserveBytes {
		reserve = min(reserve, total/4) // LocalSwitch also runs on volumes that are smaller than the default
	}
	s.disk = disk.New(disk.Options{Dir: s.dir.Path, Reserve: reserve, Metrics: s.metrics})
	s.background.run(func(ctx context.Context) { s.disk.Run(s.cfg.Cluster.Raft.DiskCheckInterval, ctx.Done()) })
	s.catalog.add(running{attentionRules: []console.Rule{s.droppedRule()}})
	return nil
}

func (s *storage) closeDir(context.Context) error {
	s.background.stop()
	return s.dir.Close()
}

func (s *storage) openState(ctx context.Context) error {
	dirInfo, err := os.Stat(s.dir.Path)
	if err != nil {
		return err
	}

	s.hub = watch.NewHub(watch.Options{Logger: s.log, Registerer: s.metrics})
	opts := s.stateOptions()
	if s.machine, err = s.dir.OpenState(ctx, opts); err != nil {
		s.hub.Close()
		return err
	}

	s.background.forwardCause(s.stateFailed, s.machine.Done(), func() error {
		if s.isCluster() {
			return raftnode.WithSkipAdvice(s.machine.Err())
		}
		return s.machine.Err()
	})
	if opts.Mode != state.Volatile {
		s.background.run(func(ctx context.Context) {
			if err := s.dir.Watch(ctx, dirInfo); err != nil {
				s.dirFailed <- err
			}
		})
	}
	if s.ownsProcess {
		heap.Pace(s.background.ctx.Done())
		s.background.run(func(ctx context.Context) { heap.ReleaseWhenIdle(ctx, s.clock) })
	}
	return nil
}

func (s *storage) stateOptions() state.Options {
	opts := state.Options{
		Registry: s.registry, Events: s.hub, Mode: state.Synced, Config: s.cfg.State,
		Logger: s.log, Metrics: s.metrics, Reclaim: s.disk.Reclaim,
	}
	switch {
	case s.isCluster():
		opts.Mode = state.Logged
	case s.dir.Temporary:
		opts.Mode = state.Volatile
	}

	if s.deps.BeforeSync != nil {
		opts.Faults.BeforeCommit = func() error {
			s.deps.BeforeSync()
			return nil
		}
	}
	return opts
}

func (s *storage) closeState(context.Context) error {
	s.hub.Close()
	return s.machine.Close()
}

func (s *storage) droppedRule() console.Rule {
	const code = "disk_data_dropped"
	return console.Rule{Code: code, Judge: func(context.Context) []console.Notice {
		names := s.disk.Dropped(droppedNoticeTTL)
		if len(names) == 0 {
			return nil
		}
		return []console.Notice{{
			Code: code, Severity: console.Warn, Subject: s.cfg.Node.ID, Link: console.Link("cluster", s.cfg.Node.ID+"/disk"),
			Text:   "Node " + s.cfg.Node.ID + " is deleting old data early to keep the disk reserve free: " + strings.Join(names, ", "),
			Remedy: "Free the space of what uses the most, enlarge the disk, or lower traces.max_disk_bytes",
		}}
	}}
}

// diskSpace returns the free bytes of the data directory, and the reserve below which the state rejects writes.
func (n *node) diskSpace() (free, reserve int64, err error) {
	if n.isCluster() {
		reserve = n.cfg.Cluster.Raft.DiskReserveBytes
	}
	free, err = disk.Free(n.dir.Path)
	return free, reserve, err
}

// defragNode counts expendable data as free space, and reclaims it before each step of a defragmentation.
func defragNode(n *node) state.Node {
	return state.Node{Rank: n.cluster.rank, Disk: func() (free, reserve int64, err error) {
		n.disk.Reclaim()
		free, reserve, err = n.diskSpace()
		return free + n.disk.ExpendableBytes(), reserve, err
	}}
}

package offline

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"nekoq/internal/backup/recovery"
	"nekoq/mq/broker"
	"nekoq/server/internal/datadir"
	"nekoq/services/command"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/peer"
	"nekoq/services/peer/trust"
	"nekoq/services/replica/raftnode"
	"nekoq/services/state"
)

// Inspect describes the node's data without changing it.
func (n *Node) Inspect() (*recovery.Survivor, error) {
	out := &recovery.Survivor{DataDir: n.dir.Path, NodeID: n.cfg.Node.ID}
	err := n.withState(func(m *state.Machine) (err error) {
		view := m.View()
		defer view.Release()
		out.Revision, out.Written, out.Index = view.Revision(), time.Unix(0, view.Time()).UTC(), view.Index()
		if out.ClusterID, out.Members, err = peer.MembersIn(view); err != nil || out.ClusterID == "" {
			return err
		}

		site, err := n.checkSite(context.Background(), m)
		if err != nil {
			return err
		}
		out.Refusal = site.refusal()
		out.Warnings = site.warnings()

		return n.withLog(m, func(r *raftnode.Node) error {
			out.Index = r.Status().LastLog
			return nil
		})
	})
	return out, err
}

// Recover makes the node the only member of a new cluster, and moves its old Raft log and identity into a
// subdirectory. A recovery that fails before it has replayed the log changes nothing. One that fails later is
// completed by the next call. It refuses a cluster that has given way to its standby, and a held one stays held.
func (n *Node) Recover(ctx context.Context) (revision uint64, err error) {
	if revision, err = n.recoverState(ctx); err != nil {
		return 0, err
	}

	// The state now belongs to no cluster, as after a restore.
	if err := n.moveAside(peer.IdentityFile, raftnode.FolderName); err != nil {
		return 0, err
	}
	if err := broker.ReplayStreams(ctx, n.dir.Path, n.cfg.Node.ID, n.cfg.NATS, n.log); err != nil {
		return 0, err
	}
	if err := broker.ResumeReplicas(ctx, n.dir.Path, n.log); err != nil {
		return 0, err
	}
	if err := broker.RecoverStreams(n.dir.Path); err != nil {
		return 0, err
	}
	founder := trust.Founder{DataDir: n.dir.Path, NodeID: n.cfg.Node.ID, Now: time.Now()}
	if err := founder.Refound(); err != nil {
		return 0, err
	}
	if err := n.bootstrap(); err != nil {
		return 0, err
	}
	return revision, os.Remove(n.dir.Join(datadir.RecoveryFile))
}

// recoverState replaces the state file with one that has the whole log and belongs to no cluster.
func (n *Node) recoverState(ctx context.Context) (revision uint64, err error) {
	err = n.withState(func(old *state.Machine) error {
		applied, _ := old.Applied()
		if members, _ := old.Configuration(); members == 0 && applied > 0 && n.dir.Has(datadir.RecoveryFile) {
			view := old.View()
			defer view.Release()
			revision = view.Revision()
			return nil // an earlier recovery completed this step
		}
		defer n.removeCopy()

		// The log may hold entries that were never committed, which the node must not have
		// applied if it goes back to its cluster after a failure here.
		if revision, err = n.replayIntoCopy(ctx, old); err != nil {
			return err
		}
		err := datafile.SaveJSON(n.dir.Join(datadir.RecoveryFile), map[string]any{"begun": time.Now().UTC()})
		if err == nil {
			err = os.Rename(n.dir.Join(copiedFile), n.dir.Join(datadir.StateFile))
		}
		if err == nil {
			err = datafile.SyncDir(n.dir.Path)
		}
		if err != nil {
			return errs.DataFile("the data directory "+n.dir.Path, err, "")
		}
		return nil
	})
	return revision, err
}

func (n *Node) replayIntoCopy(ctx context.Context, old *state.Machine) (revision uint64, err error) {
	// Opening the log completes a snapshot that the node was installing.
	if err := n.withLog(old, func(*raftnode.Node) error { return nil }); err != nil {
		return 0, err
	}

	err = n.withCopy(func(m *state.Machine) (err error) {
		if err := n.withLog(m, (*raftnode.Node).ReplayLog); err != nil {
			return err
		}

		// The mode may have changed in the log, and a standby may have been promoted since Inspect.
		site, err := n.checkSite(ctx, m)
		if err != nil {
			return err
		}
		if refusal := site.refusal(); refusal != "" {
			return errs.New(errs.FailedPrecond, "%s", refusal)
		}

		var warnings []string
		revision, err = recovery.MakeNew(ctx, m, state.Restoration{Now: time.Now(), Warnings: &warnings})
		for _, warning := range warnings {
			n.log.Error(warning) // the commands show no lower level
		}
		if err != nil || site.mode != state.SiteHeld {
			return err
		}
		revision, err = hold(ctx, m)
		return err
	})
	return revision, err
}

// hold makes a recovered state held again. Restoration.Held would mark it as a copy, which does not fence the
// clusters that it has replaced.
func hold(ctx context.Context, m *state.Machine) (revision uint64, err error) {
	cmd := state.SetSite(state.SiteActive, state.SiteHeld)
	cmd.Time = time.Now().UnixNano()
	cmd.Actor = "internal:restore"

	index, term := m.Applied()
	results, err := m.ApplyEntry(index+1, term, command.AppendBatch(nil, []command.Command{cmd}))
	if err != nil {
		return 0, err
	}
	if results[0].Err != nil {
		return 0, results[0].Err
	}
	return results[0].Revision, m.Flush(ctx)
}

// moveAside moves files of the old cluster into a new subdirectory.
func (n *Node) moveAside(names ...string) error {
	aside := n.dir.Join("before-recovery-" + time.Now().UTC().Format("20060102T150405Z"))
	err := os.MkdirAll(aside, 0o700)
	for _, name := range names {
		if err == nil {
			err = os.Rename(n.dir.Join(name), filepath.Join(aside, name))
		}
		if errors.Is(err, os.ErrNotExist) {
			err = nil
		}
	}
	if err != nil {
		return errs.DataFile("the data directory "+n.dir.Path, err, "")
	}
	return nil
}

// bootstrap writes the Raft configuration of a single-node cluster, so that the node starts with unchanged settings.
func (n *Node) bootstrap() error {
	err := n.withState(func(m *state.Machine) error {
		return n.withLog(m, func(r *raftnode.Node) error {
			return r.Bootstrap([]raftnode.Server{{ID: n.cfg.Node.ID, Addr: n.cfg.Node.ID, Voter: true}})
		})
	})
	if err != nil {
		return err
	}
	return peer.BeginNew(n.dir.Path, n.cfg.Node.ID)
}

package server

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"nekoq/configs"
	"nekoq/mq/broker"
	"nekoq/services/backup"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/peer"
	"nekoq/services/peer/trust"
	"nekoq/services/replica/raftnode"
	"nekoq/services/state"
)

// Survivor tells of a stopped node, whose cluster may have lost its majority.
type Survivor struct {
	DataDir   string    `json:"data_dir"`
	NodeID    string    `json:"node_id"`
	ClusterID string    `json:"cluster_id"`
	Members   []string  `json:"members"`
	Index     uint64    `json:"index"`    // of the last log entry that the node has
	Revision  uint64    `json:"revision"` // store revision of the state file, which the log may be ahead of
	Written   time.Time `json:"written"`  // of the last change in it
}

// recoveryFile says that a recovery has begun. A server doesn't start while it is there.
const recoveryFile = "recovery.json"

// Offline commands replay the log into a copy of the state file.
const (
	stateFile  = "state.db"
	copiedFile = "replayed.db"
)

// stopped is a node that doesn't run.
type stopped struct {
	cfg configs.Config
	log *slog.Logger
}

func stoppedNode(cfg configs.Config, log io.Writer) (*stopped, error) {
	dir := cfg.Node.DataDir
	if cfg.Mode != configs.ModeCluster {
		return nil, errs.New(errs.FailedPrecond, "these settings are for LocalSwitch, which has no Raft log and no quorum to lose: pass the cluster node's settings with --config, or --mode cluster --node-id ID --data-dir DIR")
	}
	_, noLog := os.Stat(filepath.Join(dir, raftnode.FolderName))
	_, notBegun := os.Stat(filepath.Join(dir, recoveryFile))
	if noLog != nil && notBegun != nil {
		return nil, errs.New(errs.FailedPrecond, "%s is not the data directory of a cluster node: it has no Raft log", dir)
	}
	return &stopped{cfg, slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelError}))}, nil
}

func (s *stopped) path(name string) string { return filepath.Join(s.cfg.Node.DataDir, name) }

// withState opens the state file. One that is in use by a running server is refused.
func (s *stopped) withState(do func(m *state.Machine) error) error {
	return s.withStateFile(stateFile, do)
}

func (s *stopped) withStateFile(name string, do func(m *state.Machine) error) error {
	m, err := state.Open(state.Options{Path: s.path(name), Registry: newRegistry(services), Mode: state.Logged, Config: s.cfg.State, Logger: s.log})
	if err != nil {
		return err
	}
	return errors.Join(do(m), m.Close())
}

// withLog opens the Raft log beside it.
func (s *stopped) withLog(m *state.Machine, do func(n *raftnode.Node) error) error {
	n, err := raftnode.New(raftnode.Options{NodeID: s.cfg.Node.ID, Addr: s.cfg.Node.ID, DataDir: s.cfg.Node.DataDir, Machine: m, Logger: s.log, Config: s.cfg.Cluster.Raft})
	if err != nil {
		return err
	}
	return errors.Join(do(n), n.Shutdown(context.Background()))
}

// LookAtSurvivor tells what a stopped node has. It changes nothing.
func LookAtSurvivor(cfg configs.Config, log io.Writer) (*Survivor, error) {
	s, err := stoppedNode(cfg, log)
	if err != nil {
		return nil, err
	}
	out := &Survivor{DataDir: cfg.Node.DataDir, NodeID: cfg.Node.ID}
	err = s.withState(func(m *state.Machine) (err error) {
		view := m.View()
		defer view.Release()
		out.Revision, out.Written, out.Index = view.Revision(), time.Unix(0, view.Time()).UTC(), view.Index()
		if out.ClusterID, out.Members, err = peer.MembersIn(view); err != nil || out.ClusterID == "" {
			return err
		}
		return s.withLog(m, func(n *raftnode.Node) error {
			out.Index = n.Status().LastLog
			return nil
		})
	})
	return out, err
}

// Recover makes a stopped node the first one of a new cluster. All that it has goes on, with entries of
// its log of which nobody knows whether they were acknowledged. What only others had is lost. Its former
// Raft log and identity stay in a folder beside. A recovery that fails before it has replayed the log changes
// nothing; one that fails later is finished by the next one.
func Recover(ctx context.Context, cfg configs.Config, log io.Writer) (revision uint64, err error) {
	s, err := stoppedNode(cfg, log)
	if err != nil {
		return 0, err
	}
	if revision, err = s.recoverState(ctx); err != nil {
		return 0, err
	}

	// The state is that of no cluster now, as after a restore.
	if err := s.putAside(peer.IdentityFile, raftnode.FolderName); err != nil {
		return 0, err
	}
	if err := broker.RecoverStreams(cfg.Node.DataDir); err != nil {
		return 0, err
	}
	again := trust.Founder{DataDir: cfg.Node.DataDir, NodeID: cfg.Node.ID, Now: time.Now()}
	if err := again.Refound(); err != nil {
		return 0, err
	}
	if err := s.beginCluster(); err != nil {
		return 0, err
	}
	return revision, os.Remove(s.path(recoveryFile))
}

// recoverState replaces the state file with one that has the whole log and belongs to no cluster.
func (s *stopped) recoverState(ctx context.Context) (revision uint64, err error) {
	err = s.withState(func(old *state.Machine) error {
		_, notBegun := os.Stat(s.path(recoveryFile))
		applied, _ := old.Applied()
		if members, _ := old.Configuration(); members == 0 && applied > 0 && notBegun == nil {
			view := old.View()
			defer view.Release()
			revision = view.Revision()
			return nil // an earlier recovery came past this step
		}
		defer s.removeCopy()

		// The log may hold entries that were never committed, which the node must not have
		// applied if it goes back to its cluster after a failure here.
		if revision, err = s.replayIntoCopy(ctx, old); err != nil {
			return err
		}
		err := datafile.SaveJSON(s.path(recoveryFile), map[string]any{"begun": time.Now().UTC()})
		if err == nil {
			err = os.Rename(s.path(copiedFile), s.path(stateFile))
		}
		if err == nil {
			err = datafile.SyncDir(s.cfg.Node.DataDir)
		}
		if err != nil {
			return errs.File("the data directory "+s.cfg.Node.DataDir, err, "")
		}
		return nil
	})
	return revision, err
}

func (s *stopped) replayIntoCopy(ctx context.Context, old *state.Machine) (revision uint64, err error) {
	// Opening the log completes a snapshot that the node was installing.
	if err := s.withLog(old, func(*raftnode.Node) error { return nil }); err != nil {
		return 0, err
	}

	err = s.withCopy(func(m *state.Machine) (err error) {
		if err := s.withLog(m, (*raftnode.Node).ReplayLog); err != nil {
			return err
		}
		revision, err = backup.MakeNew(ctx, m, time.Now())
		return err
	})
	return revision, err
}

// withCopy opens a copy of the state file, which stays until removeCopy. The caller has the original open.
func (s *stopped) withCopy(do func(m *state.Machine) error) error {
	if err := copyFile(s.path(stateFile), s.path(copiedFile)); err != nil {
		return errs.File("the copy of the state file, "+s.path(copiedFile), err, "")
	}
	return s.withStateFile(copiedFile, do)
}

func (s *stopped) removeCopy() { _ = os.Remove(s.path(copiedFile)) }

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Sync(), out.Close())
}

// putAside moves files of the old cluster into a folder beside.
func (s *stopped) putAside(names ...string) error {
	aside := s.path("before-recovery-" + time.Now().UTC().Format("20060102T150405Z"))
	err := os.MkdirAll(aside, 0o700)
	for _, name := range names {
		if err == nil {
			err = os.Rename(s.path(name), filepath.Join(aside, name))
		}
		if errors.Is(err, os.ErrNotExist) {
			err = nil
		}
	}
	if err != nil {
		return errs.File("the data directory "+s.cfg.Node.DataDir, err, "")
	}
	return nil
}

// beginCluster writes the configuration of a cluster of one, so that the node starts with the settings
// that it has.
func (s *stopped) beginCluster() error {
	err := s.withState(func(m *state.Machine) error {
		return s.withLog(m, func(n *raftnode.Node) error {
			return n.Bootstrap([]raftnode.Server{{ID: s.cfg.Node.ID, Addr: s.cfg.Node.ID, Voter: true}})
		})
	})
	if err != nil {
		return err
	}
	return peer.BeginNew(s.cfg.Node.DataDir, s.cfg.Node.ID)
}

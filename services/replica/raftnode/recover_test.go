package raftnode_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/replica/raftnode"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/register"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func TestFullDiskRejectsWritesUntilSpaceIsFreed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var free atomic.Int64
		free.Store(1 << 40)
		c := cluster.New(t, cluster.Options{
			Config: func(_ string, cfg *raftnode.Config) {
				cfg.DiskReserveBytes = 1 << 20
				cfg.DiskCheckInterval = 10 * time.Millisecond
			},
			FreeBytes: func(string) (int64, error) { return free.Load(), nil },
		})
		ctx := wait.Context(t)
		for _, m := range c.Members {
			m.Put(ctx, "k", m.ID)
		}
		free.Store(1<<20 - 1)
		wait.NoError(t, "writes are refused", func() error {
			for _, m := range c.Members {
				if _, err := m.Replica.Propose(ctx, register.Put("k", m.ID)); !errs.Has(err, errs.StorageFull) {
					return fmt.Errorf("%s: %v", m.ID, err)
				}
			}
			return nil
		})
		for _, m := range c.Members {
			_, err := m.Get(ctx, "k", replica.Linearizable)
			require.NoError(t, err)
		}
		for _, m := range c.Members { // the leader, and those that send it on
			_, err := m.Replica.Propose(replica.Essential(ctx), register.Put("k", "needed"))
			require.NoError(t, err, "%s: the reserve is for this", m.ID)
		}
		free.Store(0) // not even the log may be written
		wait.NoError(t, "every node knows", func() error {
			for _, m := range c.Members {
				if !m.Replica.Status().DiskFull {
					return fmt.Errorf("%s does not", m.ID)
				}
			}
			return nil
		})
		free.Store(1 << 40)
		wait.NoError(t, "writes go on", func() error {
			for _, m := range c.Members {
				if _, err := m.Replica.Propose(ctx, register.Put("k", "again")); err != nil {
					return err
				}
			}
			return nil
		})
		c.WaitEqual()
	})
}

// snapshotJSON lets a test modify the snapshot.json of a stopped node.
func snapshotJSON(t *testing.T, m *cluster.Member, change func(meta map[string]any)) {
	path := filepath.Join(m.Dir, "raft", "snapshot.json")
	raw, err := os.ReadFile(path)
	require.NoError(t, err)
	meta := map[string]any{}
	require.NoError(t, json.Unmarshal(raw, &meta))
	delete(meta, "checksum")
	change(meta)
	require.NoError(t, datafile.SaveJSON(path, meta))
}

// A node that stops between receiving and restoring a snapshot restores it at the next start, and clears
// the superseded log.
func TestReceivedSnapshotIsRestoredAtStart(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := cluster.New(t, cluster.Options{Config: small})
		ctx := wait.Context(t)
		leader, away := c.WaitLeader(), c.Followers()[0]
		leader.Put(ctx, "before", "v")
		c.WaitEqual()
		away.Kill()
		for i := range 300 {
			leader.Put(ctx, fmt.Sprint(i), value256)
		}
		require.NoError(t, leader.Replica.Snapshot())
		index := leader.Replica.Status().SnapshotIndex
		snap, err := leader.Machine.Snapshot()
		require.NoError(t, err)
		raft := filepath.Join(away.Dir, "raft")
		f, err := os.Create(filepath.Join(raft, "install-x"))
		require.NoError(t, err)
		_, err = snap.WriteTo(f)
		require.NoError(t, err)
		require.NoError(t, f.Close())
		require.NoError(t, snap.Close())
		raw, err := os.ReadFile(filepath.Join(leader.Dir, "raft", "snapshot.json"))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(raft, "snapshot.json"), raw, 0o600))
		snapshotJSON(t, away, func(meta map[string]any) { meta["data"], meta["state_index"] = "install-x", 0 })
		require.NoError(t, os.WriteFile(filepath.Join(raft, "install-y.part"), []byte("half"), 0o600))

		away.Start()
		at, _ := away.Machine.Applied()
		require.GreaterOrEqual(t, at+2, index) // no-ops at the end are not counted
		left, err := filepath.Glob(filepath.Join(raft, "install-*"))
		require.NoError(t, err)
		require.Empty(t, left)
		leader.Put(ctx, "after", "v")
		c.WaitEqual()
	})
}

func TestInconsistentFilesAreRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := cluster.New(t, cluster.Options{Nodes: 1, Config: small})
		ctx := wait.Context(t)
		m := c.Members[0]
		firstVote, err := os.ReadFile(filepath.Join(m.Dir, "raft", "vote"))
		require.NoError(t, err)
		m.Stop()
		m.Start() // to a higher term
		c.WaitLeader()
		for i := range 200 {
			m.Put(ctx, fmt.Sprint(i), value256)
		}
		require.NoError(t, m.Replica.Snapshot())
		m.Stop()
		refused := func(what string) {
			t.Helper()
			err := m.TryStart()
			require.Equal(t, errs.Corrupt, errs.CodeOf(err), "%v", err)
			require.ErrorContains(t, err, what)
			require.ErrorContains(t, err, "remove this node")
		}
		state, raft := filepath.Join(m.Dir, "state.db"), filepath.Join(m.Dir, "raft")
		// An old or new state file under a log that was shortened.
		require.NoError(t, os.Rename(state, state+".away"))
		refused("the state file ends at index 0")
		require.NoError(t, os.Rename(state+".away", state))
		// A state file without its log.
		require.NoError(t, os.Rename(raft, raft+".away"))
		refused("acknowledged entries are missing")
		require.NoError(t, os.RemoveAll(raft))
		require.NoError(t, os.Rename(raft+".away", raft))
		// A snapshot that cannot be read.
		meta := filepath.Join(raft, "snapshot.json")
		good, err := os.ReadFile(meta)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(meta, []byte("{"), 0o600))
		refused("snapshot.json")
		require.NoError(t, os.WriteFile(meta, bytes.Replace(good, []byte(`"term": `), []byte(`"term": 1`), 1), 0o600))
		refused("checksum")
		require.NoError(t, os.WriteFile(meta, good, 0o600))
		// A vote that is gone, or older than the log.
		vote := filepath.Join(raft, "vote")
		good, err = os.ReadFile(vote)
		require.NoError(t, err)
		require.NoError(t, os.Remove(vote))
		refused("raft/vote is damaged: it is missing")
		require.NoError(t, os.WriteFile(vote, firstVote, 0o600))
		refused("but the log has entries from term")
		require.NoError(t, os.WriteFile(vote, good, 0o600))
		m.Start()
		c.WaitLeader()
		got, err := m.Get(ctx, "199", replica.Linearizable)
		require.NoError(t, err)
		require.Equal(t, value256, got)
	})
}

// A node whose log is missing, or that is configured for the other log store, would lose the entries
// acknowledged since the snapshot. Here there are none, but only the log could prove that.
func TestMissingLogIsRejected(t *testing.T) {
	for store, file := range map[string]string{raftnode.LogStoreWAL: "wal", raftnode.LogStoreBolt: "log.db"} {
		virtual.Run(t, store, func(t *testing.T) {
			kind := store
			c := cluster.New(t, cluster.Options{Nodes: 1, Config: func(_ string, cfg *raftnode.Config) { cfg.LogStore = kind }})
			m := c.Members[0]
			m.Put(wait.Context(t), "k", "v")
			require.NoError(t, m.Replica.Snapshot())
			m.Stop()

			kind = map[string]string{raftnode.LogStoreWAL: raftnode.LogStoreBolt, raftnode.LogStoreBolt: raftnode.LogStoreWAL}[store]
			err := m.TryStart()
			require.Equal(t, errs.Conflict, errs.CodeOf(err), "%v", err)
			require.ErrorContains(t, err, fmt.Sprintf("set cluster.log_store = %q", store))
			kind = store

			log := filepath.Join(m.Dir, "raft", file)
			require.NoError(t, os.Rename(log, log+".away"))
			err = m.TryStart()
			require.Equal(t, errs.Corrupt, errs.CodeOf(err), "%v", err)
			require.ErrorContains(t, err, "it is missing or empty")

			require.NoError(t, os.Rename(log+".away", log))
			m.Start()
			c.WaitLeader()
		})
	}
}

// A command with a session is retried if the leader dies while it is in flight.
func TestSessionsRetryAcrossLeaders(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := cluster.New(t, cluster.Options{})
		l := startLoad(t, c, 12)
		for range 3 {
			l.progress(30)
			old := c.WaitLeader()
			c.Isolate(old)
			c.WaitLeaderBut(old)
			c.Heal()
		}
		l.progress(30)
		l.end()
		c.WaitEqual()
	})
}

// A follower with a full disk falls behind. It rejects writes, since clients could not read them back
// from it, but still forwards essential commands. The other nodes continue.
func TestFollowerWithFullDiskRejectsWrites(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var full atomic.Pointer[string] // the node whose disk is
		full.Store(new(string))
		c := cluster.New(t, cluster.Options{
			Config: func(_ string, cfg *raftnode.Config) {
				cfg.DiskReserveBytes = 1 << 20
				cfg.DiskCheckInterval = 10 * time.Millisecond
			},
			FreeBytes: func(id string) (int64, error) {
				if id == *full.Load() {
					return 0, nil
				}
				return 1 << 40, nil
			},
		})
		ctx := wait.Context(t)
		leader, follower := c.WaitLeader(), c.Followers()[0]
		full.Store(&follower.ID)

		wait.NoError(t, "it refuses writes", func() error {
			leader.Put(ctx, "k", "through the leader")
			_, err := follower.Replica.Propose(ctx, register.Put("k", "through the follower"))
			if !errs.Has(err, errs.Unavailable) {
				return fmt.Errorf("%v", err)
			}
			return nil
		})
		_, err := follower.Replica.Propose(replica.Essential(ctx), register.Put("k", "essential"))
		require.NoError(t, err)
		value, err := leader.Get(ctx, "k", replica.Linearizable)
		require.NoError(t, err)
		require.Equal(t, "essential", value)

		full.Store(new(string))
		wait.NoError(t, "it takes writes again", func() error {
			_, err := follower.Replica.Propose(ctx, register.Put("k", "again"))
			return err
		})
	})
}

package raftnode

import (
	"errors"
	"net"
	"sync"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

func TestEntryCacheIsBounded(t *testing.T) {
	c := entryCache{maxBytes: 10 << 10}
	for i := uint64(1); i <= 1000; i++ {
		c.put(entry(i, 1))
		require.LessOrEqual(t, c.bytes, c.maxBytes)
	}
	var l raft.Log
	require.True(t, c.get(1000, &l))
	require.Equal(t, uint64(1000), l.Index)
	require.False(t, c.get(1001, &l))
	require.False(t, c.get(1, &l))
	c.truncateFrom(1000)
	require.False(t, c.get(1000, &l))
	require.True(t, c.get(999, &l))
	c.put(entry(2000, 1))
	require.False(t, c.get(999, &l))
	require.True(t, c.get(2000, &l))
}

func TestBrokenDiskFailsTheNode(t *testing.T) {
	f := &faultyEngine{}
	failed := make(chan error, 1)
	cfg := DefaultConfig()
	cfg.SegmentBytes = 64 << 10
	dir := t.TempDir()
	f.logEngine = newEngine(cfg, dir, &hclogger{log: quiet()})
	s, err := openLog(f, cfg, newDiskGuard(dir, 0, quiet()), quiet(), newMetrics(), func(err error) { failed <- err })
	require.NoError(t, err)
	f.before = syscall.EIO
	require.Error(t, s.StoreLogs(entries(1, 1, 1)))
	require.ErrorIs(t, <-failed, syscall.EIO)
	require.NoError(t, s.Close())
}

func TestLowDiskStopsTheLogBeforeItWrites(t *testing.T) {
	free := int64(1 << 30)
	d := newDiskGuard(t.TempDir(), 1000, quiet())
	d.free = func(string) (int64, error) { return free, nil }
	isCriticalAt := func(v int64) bool {
		free = v
		d.measure()
		return d.critical.Load()
	}
	require.False(t, isCriticalAt(250))
	require.True(t, isCriticalAt(249))
	s := mustOpen(t, t.TempDir(), DefaultConfig())
	s.disk = d
	err := s.StoreLogs(entries(1, 1, 1))
	require.Equal(t, errs.StorageFull, errs.CodeOf(entryError(err)), "nothing was written: %v", err)
	require.False(t, isCriticalAt(1000))
	require.NoError(t, s.StoreLogs(entries(1, 1, 1)))
	require.NoError(t, s.Close())
}

// TestHeartbeatsTakeTheNormalPath guards against hashicorp/raft issue 695, over
// TCP: the in-memory transport never takes the fast path.
func TestHeartbeatsTakeTheNormalPath(t *testing.T) {
	newEnd := func() (*transport, string) {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		addr := ln.Addr().String()
		tr := newTransport(tcpPeers{Listener: ln}, addr, DefaultConfig(), &hclogger{log: quiet()})
		return tr, addr
	}
	a, _ := newEnd()
	b, addr := newEnd()
	defer func() { require.NoError(t, errors.Join(a.Close(), b.Close())) }()
	var any raft.Transport = b
	_, ok := any.(raft.WithPreVote)
	require.True(t, ok, "raft turns pre-vote off when it cannot see it")
	b.SetHeartbeatHandler(func(raft.RPC) { t.Error("a heartbeat took the fast path") }) // as raft does
	var wg sync.WaitGroup
	wg.Go(func() {
		rpc := <-b.Consumer()
		rpc.Respond(&raft.AppendEntriesResponse{Term: 9, Success: true}, nil)
	})
	req := &raft.AppendEntriesRequest{Term: 9, RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte("a"), Addr: []byte("a")}}
	var resp raft.AppendEntriesResponse
	require.NoError(t, a.AppendEntries("b", raft.ServerAddress(addr), req, &resp))
	require.True(t, resp.Success)
	wg.Wait()

	// While the main loop installs a snapshot, nothing reads the consumer channel.
	b.interceptHeartbeats(func() uint64 { return 9 })
	resp = raft.AppendEntriesResponse{}
	require.NoError(t, a.AppendEntries("b", raft.ServerAddress(addr), req, &resp))
	require.True(t, resp.Success)
	req.Term = 10
	require.ErrorContains(t, a.AppendEntries("b", raft.ServerAddress(addr), req, &resp), errInstalling.Error())
	b.stopInterceptingHeartbeats()
	wg.Go(func() {
		rpc := <-b.Consumer()
		rpc.Respond(&raft.AppendEntriesResponse{Term: 10}, nil)
	})
	require.NoError(t, a.AppendEntries("b", raft.ServerAddress(addr), req, &resp))
	require.Equal(t, uint64(10), resp.Term)
	wg.Wait()

	req.Entries = entries(1, 10000, 1)
	a.limitBytes(req)
	size := 0
	for _, e := range req.Entries {
		size += len(e.Data)
	}
	require.LessOrEqual(t, size, 4<<20)
	require.Greater(t, size, 3<<20)
}

package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/state"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/wire"
)

func TestHashComparisonReportsDivergence(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := newGroup(t)
		nodes, _ := g.three()
		rep, err := nodes[1].svc.CompareHashes(t.Context(), api.HashRequest{Content: true})
		require.NoError(t, err)
		require.True(t, rep.Equal)
		for _, n := range rep.Nodes {
			require.Equal(t, api.HashEqual, n.Verdict, n.Reason)
			require.Len(t, n.Chain, 16)
			require.Len(t, n.Content, 16)
		}

		// One node gets another command at the same index.
		leader, _ := nodes[0].Leader()
		var bad *fakeNode
		for _, n := range nodes {
			if n.id != leader {
				bad = n
			}
		}
		g.mu.Lock()
		entry := g.log[len(g.log)-1]
		g.log = append(g.log, entry)
		index := uint64(len(g.log))
		for _, n := range g.nodes {
			e := entry
			if n == bad {
				e = otherEntry()
			}
			_, err := n.m.ApplyEntry(index, g.term, e)
			require.NoError(t, err)
		}
		g.mu.Unlock()

		rep, err = nodes[0].svc.CompareHashes(t.Context(), api.HashRequest{})
		require.NoError(t, err)
		require.False(t, rep.Equal)
		for _, n := range rep.Nodes {
			want := api.HashEqual
			if n.ID == bad.id {
				want = api.HashDiverged
			}
			require.Equal(t, want, n.Verdict, n.ID)
		}
		require.ErrorContains(t, bad.svc.Ready(t.Context()), "differs from the other nodes'")
		require.ErrorContains(t, bad.m.Trusted(), "differs from the other nodes'")
		for _, n := range nodes {
			st := find(t, n.status(t), bad.id)
			require.Equal(t, api.HashDiverged, st.State, "seen from %s", n.id)
			if n != bad {
				require.NoError(t, n.svc.Ready(t.Context()))
			}
		}
	})
}

// lostWrite is a state that lacks a row, as after a write that the disk lost: its hash
// over all changes is right, and that of the content before the position lost is wrong.
type lostWrite struct {
	Store
	lost atomic.Pointer[[]byte]
}

func (l *lostWrite) CheckedContent(ctx context.Context, index uint64) (state.ContentHash, error) {
	h, err := l.Store.CheckedContent(ctx, index)
	if lost := l.lost.Load(); lost != nil && bytes.Equal(h.Next, *lost) {
		h.Hash++
	}
	return h, err
}

// A node that differs in one part of the content stays marked as diverged, and serves no reads, until
// that same part is equal again.
func TestContentIsComparedPartByPart(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := newGroup(t)
		bad := &lostWrite{}
		g.store = func(id string, m *state.Machine) Store {
			if id != "n3" {
				return m
			}
			bad.Store = m
			return bad
		}
		nodes, _ := g.three()
		require.True(t, g.elect("n1"))
		leader := nodes[0].svc
		compareNext := func() api.HashReport {
			part := leader.hashes.reports.nextPart(1)
			rep, err := leader.hashes.compareAsLeader(t.Context(), &part)
			require.NoError(t, err)
			return rep
		}

		rep := compareNext()
		second := rep.Content.Next
		parts := 1
		for ; rep.Content.Next != nil; parts++ {
			require.True(t, rep.Equal)
			rep = compareNext()
		}
		require.Greater(t, parts, 3, "a row each time")

		bad.lost.Store(&second)
		for range 3 {
			rep = compareNext()
			require.Nil(t, rep.Content.From)
			require.False(t, rep.Equal)
			require.Equal(t, api.HashDiverged, rep.Nodes[2].Verdict)
			require.ErrorContains(t, nodes[2].svc.Ready(t.Context()), "differs from the other nodes'")
			require.Error(t, nodes[2].m.Trusted())
			require.NoError(t, nodes[0].m.Trusted())

			rep, err := leader.CompareHashes(t.Context(), api.HashRequest{}) // of changes, which are equal
			require.NoError(t, err)
			require.False(t, rep.Equal)
		}

		bad.lost.Store(nil)
		require.True(t, compareNext().Equal)
		require.NoError(t, nodes[2].svc.Ready(t.Context()))
		require.NoError(t, nodes[2].m.Trusted())
		require.Equal(t, second, compareNext().Content.From)
	})
}

func TestCallsResumeAfterPeerRestart(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := newGroup(t)
		nodes, peers := g.three()
		call := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			b, err := nodes[0].svc.Call(ctx, "n3", methodPing, []byte("{}"))
			if err != nil {
				return err
			}
			var r api.Report
			return json.Unmarshal(b, &r)
		}
		require.NoError(t, call())
		addr := nodes[2].addr
		nodes[2].stop()
		err := call()
		require.Equal(t, errs.Unavailable, errs.CodeOf(err), "%v", err)
		require.ErrorContains(t, err, "n3")
		ln, lerr := loopback.For(t).Listen(addr)
		require.NoError(t, lerr)
		cfg := testConfig()
		cfg.Peers = peers
		g.start(setup{id: "n3", dir: nodes[2].dir, ln: ln, cfg: cfg})
		eventually(t, func() string {
			if err := call(); err != nil {
				return err.Error()
			}
			return ""
		})
		_, err = nodes[0].svc.Call(t.Context(), "n8", methodPing, nil)
		require.ErrorContains(t, err, "its address is unknown")
		_, err = nodes[0].svc.Call(t.Context(), "n2", wire.Method(0x0f5f), nil)
		require.Error(t, err, "an unknown method")
	})
}

func TestRaftStreams(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := newGroup(t)
		nodes, _ := g.three()
		for _, addr := range []string{"n2", nodes[1].addr} {
			c, err := nodes[0].svc.DialRaft(t.Context(), addr)
			require.NoError(t, err)
			in, err := nodes[1].svc.RaftListener().Accept()
			require.NoError(t, err)
			_, err = c.Write([]byte("raft"))
			require.NoError(t, err)
			buf := make([]byte, 4)
			_, err = in.Read(buf)
			require.NoError(t, err)
			require.Equal(t, "raft", string(buf))
			require.NoError(t, c.Close())
			require.NoError(t, in.Close())
		}
		require.Equal(t, "n2", nodes[1].svc.RaftListener().Addr().String())

		// Removing a node cuts its streams.
		c, err := nodes[0].svc.DialRaft(t.Context(), "n2")
		require.NoError(t, err)
		defer c.Close()
		require.NoError(t, nodes[1].svc.RaftListener().Close())
		_, err = nodes[2].svc.Remove(t.Context(), api.RemoveRequest{ID: "n2"})
		require.NoError(t, err)
		_, err = c.Read(make([]byte, 1))
		require.ErrorIs(t, err, net.ErrClosed)
		_, err = nodes[1].svc.RaftListener().Accept()
		require.ErrorIs(t, err, net.ErrClosed)
	})
}

func TestPortInUseNamesTheSetting(t *testing.T) {
	g := newGroup(t)
	ln := listener(t)
	cfg := testConfig()
	cfg.Listen = ln.Addr().String()
	cfg.Peers = []string{"n1=" + cfg.Listen}
	_, err := g.try(setup{id: "n1", cfg: cfg})
	require.ErrorContains(t, err, "cluster.listen")
	require.ErrorContains(t, err, "address already in use")
}

func TestSingleNodeCluster(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := newGroup(t)
		ln := listener(t)
		cfg := testConfig()
		cfg.Peers = []string{"n1=" + ln.Addr().String()}
		n := g.start(setup{id: "n1", ln: ln, cfg: cfg})
		n.waitMembers(1)
		_, err := n.svc.Remove(t.Context(), api.RemoveRequest{ID: "n1"})
		require.ErrorContains(t, err, "last voter")
		_, err = n.svc.Transfer(t.Context(), api.TransferRequest{})
		require.ErrorContains(t, err, "only voter")
	})
}

func TestLeaderComparesHashesPeriodically(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := newGroup(t)
		ln := listener(t)
		cfg := testConfig()
		cfg.Peers, cfg.HashInterval = []string{"n1=" + ln.Addr().String()}, 10*time.Millisecond
		n := g.start(setup{id: "n1", ln: ln, cfg: cfg})
		n.waitMembers(1)
		eventually(t, func() string {
			r := n.svc.hashes.reports.last()
			if r == nil || !r.Equal || len(r.Nodes) != 1 || r.Nodes[0].Verdict != api.HashEqual {
				return fmt.Sprintf("%+v", r)
			}
			return ""
		})
	})
}

func TestHealthMetrics(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		reg := prometheus.NewPedanticRegistry()
		g := newGroup(t)
		g.metrics = func(id string) prometheus.Registerer {
			if id == "n1" {
				return reg
			}
			return nil
		}
		nodes, _ := g.three()
		_, err := nodes[0].svc.CompareHashes(t.Context(), api.HashRequest{})
		require.NoError(t, err)
		want := map[string]float64{"nekoq_peer_nodes": 2, "nekoq_peer_nodes_alive": 2, "nekoq_peer_diverged_nodes": 0}
		eventually(t, func() string {
			got, err := reg.Gather()
			require.NoError(t, err)
			seen := 0
			for _, f := range got {
				if v, ok := want[f.GetName()]; ok && f.GetMetric()[0].GetGauge().GetValue() == v {
					seen++
				}
			}
			if seen != len(want) {
				return fmt.Sprint(got)
			}
			return ""
		})
		nodes[0].stop()
		got, err := reg.Gather()
		require.NoError(t, err)
		require.Empty(t, got)
	})
}

// BenchmarkCall is one small peer call over TCP loopback.
func BenchmarkCall(b *testing.B) {
	g := newGroup(b)
	nodes, _ := g.three()
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, err := nodes[0].svc.Call(b.Context(), "n2", methodEcho, []byte("12345678")); err != nil {
				b.Error(err)
				return
			}
		}
	})
}

package peer

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"nekoq/services/peer/api"
	"nekoq/services/testkit/virtual"
)

func TestPickSuccessor(t *testing.T) {
	with := func(id string, applied uint64, d *api.Disk) candidate {
		return candidate{id, true, &api.Report{ID: id, AppliedIndex: applied, Disk: d}, false}
	}
	room := func(free int64) *api.Disk { return &api.Disk{FreeBytes: free, ReserveBytes: 100} }
	for name, c := range map[string]struct {
		voters []candidate
		want   string
		why    string
	}{
		"the one with the most": {[]candidate{with("n2", 50, room(500)), with("n3", 50, room(600))}, "n3", ""},
		"caught up":             {[]candidate{with("n2", 45, room(500)), with("n3", 44, room(600))}, "n2", "n3 lags by 6 entries"},
		"nothing kept back":     {[]candidate{with("n2", 50, &api.Disk{FreeBytes: 1})}, "n2", ""},
		"wrong clock":           {[]candidate{{"n2", true, &api.Report{Disk: room(900), AppliedIndex: 50}, true}}, "", "n2 has a wrong clock"},
		"nobody": {
			[]candidate{
				{"n2", false, &api.Report{Disk: room(900), AppliedIndex: 50}, false},
				{"n3", true, nil, false},
				with("n4", 50, nil),
				with("n5", 50, &api.Disk{FreeBytes: 900, ReserveBytes: 100, Full: true}), with("n6", 50, room(124)),
			},
			"",
			"n2 is not responding, n3 is not responding, n4 does not report its free space, n5 has no disk space either, n6 has little more free space than its reserve (124 bytes free, 100 reserved)",
		},
		"alone": {nil, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			id, why := pickSuccessor(c.voters, 50, 5)
			require.Equal(t, c.want, id)
			require.Equal(t, c.why, strings.Join(why, ", "))
		})
	}
}

// A leader with a full disk transfers leadership automatically. Until some voter has space, it stays
// leader and reports why.
func TestLeaderWithFullDiskTransfersLeadership(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := newGroup(t)
		reg := prometheus.NewRegistry()
		g.metrics = func(id string) prometheus.Registerer {
			if id == "n1" {
				return reg
			}
			return nil
		}
		nodes, _ := g.three()
		byID := map[string]*fakeNode{}
		for _, n := range nodes {
			byID[n.id] = n
		}
		require.True(t, g.elect("n1"))
		leads := func(ids string) {
			t.Helper()
			eventually(t, func() string {
				if id, _ := nodes[0].Leader(); id == "" || !strings.Contains(ids, id) {
					return fmt.Sprintf("%q leads, want one of %s", id, ids)
				}
				return ""
			})
		}
		byID["n1"].fill(true)
		byID["n3"].fill(true)
		leads("n2")
		st := find(t, byID["n3"].status(t), "n1")
		require.True(t, st.Disk.Full)
		require.Contains(t, st.Reason, "the disk of n1 is full")
		require.True(t, st.Alive)

		eventually(t, func() string {
			for _, id := range []string{"n1", "n3"} {
				if r := byID["n2"].svc.health.get(id).report; r == nil || !r.Disk.Full {
					return "n2 does not know yet that " + id + " is full"
				}
			}
			return ""
		})
		byID["n2"].fill(true)
		eventually(t, func() string {
			st := find(t, byID["n1"].status(t), "n2")
			if !strings.Contains(st.Reason, "no other voter can take over: n1 has no disk space either, n3 has no disk space either") {
				return fmt.Sprintf("%+v %+v", st, st.Disk)
			}
			return ""
		})
		leads("n2")
		byID["n1"].fill(false)
		leads("n1")
		eventually(t, func() string { // a follower needs no successor
			if st := find(t, byID["n3"].status(t), "n2"); strings.Contains(st.Reason, "no other voter") {
				return st.Reason
			}
			return ""
		})
		require.Equal(t, &api.Disk{FreeBytes: 1000, ReserveBytes: 100}, find(t, byID["n3"].status(t), "n1").Disk)
		got, err := reg.Gather()
		require.NoError(t, err)
		require.True(t, func() bool {
			for _, f := range got {
				if f.GetName() == "nekoq_peer_disk_handovers_total" {
					return f.GetMetric()[0].GetCounter().GetValue() >= 1
				}
			}
			return false
		}())
	})
}

// A leader without a successor retries every few seconds but logs once a minute, even if the other nodes'
// free space changes.
func TestNoSuccessorLogIsRateLimited(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		var log bytes.Buffer
		monitor := &leaderMonitor{env: f.env, attached: f.attached, roster: f.roster, health: f.health, clocks: f.clocks}
		monitor.log = slog.New(slog.NewTextHandler(&log, nil))
		full := &api.Disk{FreeBytes: 1, ReserveBytes: 100, Full: true}

		for i := range int64(20) {
			f.hear("n2", api.Report{Disk: &api.Disk{FreeBytes: 100 + i, ReserveBytes: 100}})
			require.False(t, monitor.transferOnFullDisk(t.Context(), full))
			require.Contains(t, *monitor.noSuccessorReason.Load(), fmt.Sprintf("(%d bytes free, 100 reserved)", 100+i))
			time.Sleep(5 * time.Second)
		}
		require.Equal(t, 2, strings.Count(log.String(), "level=ERROR"), log.String())

		f.hear("n2", api.Report{Disk: &api.Disk{FreeBytes: 125, ReserveBytes: 100}})
		require.True(t, monitor.transferOnFullDisk(t.Context(), full))
		require.Equal(t, "n2", f.leader)
	})
}

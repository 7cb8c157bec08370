package etcd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/clock"
	"nekoq/services/command"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/record"
	"nekoq/services/replica/local"
	"nekoq/services/state"
	"nekoq/warehouse/etcd/internal/table"
)

// show formats each member as its node, if any, and its ID. "#" stands for the hash of the node ID.
func show(list []clusterMember) string {
	var out []string
	for _, x := range list {
		name, number := "-", fmt.Sprint(x.id)
		if x.node != nil {
			if name = x.node.ID; x.id == hashID(name) {
				number = "#"
			}
		}
		out = append(out, name+"="+number)
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

func TestMergeMembers(t *testing.T) {
	n := func(id, address string, joined uint64) peerapi.Member {
		return peerapi.Member{ID: id, Address: address, Role: "voter", Joined: joined}
	}
	row := func(number, revision uint64, urls ...string) table.AddedMember {
		return table.AddedMember{ID: number, Revision: revision, URLs: urls}
	}
	as := func(e table.AddedMember, node string, joined uint64) table.AddedMember {
		e.Node, e.Joined = node, joined
		return e
	}
	for name, c := range map[string]struct {
		nodes []peerapi.Member
		rows  []table.AddedMember
		want  string
	}{
		"none added":                     {[]peerapi.Member{n("n1", "a:1", 1), n("n2", "b:1", 1)}, nil, "n1=# n2=#"},
		"not started":                    {[]peerapi.Member{n("n1", "a:1", 1)}, []table.AddedMember{row(7, 3, "http://c:1")}, "-=7 n1=#"},
		"joined at one of the addresses": {[]peerapi.Member{n("n1", "a:1", 1), n("n4", "C:1", 4)}, []table.AddedMember{row(7, 3, "http://b:1", "https://c:1")}, "n1=# n4=7"},
		"was there before":               {[]peerapi.Member{n("n1", "a:1", 4)}, []table.AddedMember{row(7, 5, "http://a:1")}, "-=7 n1=#"},
		"started, at another address":    {[]peerapi.Member{n("n4", "x:1", 4)}, []table.AddedMember{as(row(7, 3, "http://c:1"), "n4", 4)}, "n4=7"},
		"started, then removed":          {[]peerapi.Member{n("n1", "a:1", 1)}, []table.AddedMember{as(row(7, 3, "http://c:1"), "n4", 4)}, "n1=#"},
		"started, removed, and rejoined": {[]peerapi.Member{n("n4", "c:1", 9)}, []table.AddedMember{as(row(7, 3, "http://c:1"), "n4", 4)}, "n4=#"},
		"added again":                    {[]peerapi.Member{n("n4", "c:1", 9)}, []table.AddedMember{as(row(7, 3, "http://c:1"), "n4", 4), row(8, 6, "http://c:1")}, "n4=8"},
		"a started node matches no other member": {
			[]peerapi.Member{n("n4", "d:1", 9)},
			[]table.AddedMember{row(6, 3, "http://d:1"), as(row(7, 3, "http://c:1"), "n4", 9)},
			"-=6 n4=7",
		},
		"two at its addresses": {
			[]peerapi.Member{n("n4", "d:1", 9), n("n5", "c:1", 8)}, []table.AddedMember{row(7, 3, "http://c:1", "http://d:1")}, "n4=# n5=7",
		},
		"no address": {[]peerapi.Member{n("n4", "", 9)}, []table.AddedMember{row(7, 3, "http://c:1")}, "-=7 n4=#"},
	} {
		got := mergeMembers(c.nodes, c.rows)
		if s := show(got); s != c.want {
			t.Errorf("%s: %s, want %s", name, s, c.want)
		}
		if !slices.IsSortedFunc(got, func(a, b clusterMember) int {
			if a.id < b.id {
				return -1
			}
			return 1
		}) {
			t.Errorf("%s: not by number", name)
		}
	}
}

func TestNormalizePeerURLs(t *testing.T) {
	for in, want := range map[string]string{
		"http://A.b:1":                       "http://a.b:1",
		" http://b:1 |http://a:1":            "http://a:1,http://b:1",
		"http://b:1|https://B:1":             "http://b:1",
		"https://[0::1]:9|http://127.0.0.1:": "http://127.0.0.1:,https://[::1]:9",
	} {
		got, err := normalizePeerURLs(strings.Split(in, "|"))
		if err != nil || strings.Join(got, ",") != want {
			t.Errorf("%s: %v %v, want %s", in, got, err, want)
		}
	}
}

func TestIDOfAnAddedMember(t *testing.T) {
	now := time.Unix(1, 0)
	urls := []string{"http://a:1"}
	first := newMemberID(urls, now, nil)
	if n := newMemberID(urls, now, []clusterMember{{id: first}}); n == first || n == 0 {
		t.Errorf("%x is taken", n)
	}
	if n := newMemberID(urls, now.Add(time.Second), nil); n == first {
		t.Error("the time does not count")
	}
}

// nodes is a membership that a test changes.
type nodes struct {
	Cluster
	list []peerapi.Member
}

func (n *nodes) Members() []peerapi.Member { return n.list }

// newUnstartedListener returns a listener for the node n4, with its own tables.
func newUnstartedListener(t *testing.T, c Cluster) *Door {
	t.Helper()
	reg := state.NewRegistry()
	accesstable.Register(reg)
	Register(reg)
	m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
	if err != nil {
		t.Fatal(err)
	}
	r, err := local.New(local.Options{NodeID: "n4", Machine: m, Clock: clock.System(), Logger: slog.New(slog.DiscardHandler), Config: local.DefaultConfig()})
	if err != nil {
		t.Fatal(err)
	}
	r.Start()
	t.Cleanup(func() {
		if err := errors.Join(r.Shutdown(context.Background()), m.Close()); err != nil {
			t.Error(err)
		}
	})
	d, err := New(Deps{Replica: r, Machine: m, Cluster: c}, DefaultConfig())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Stop(context.Background()) })
	return d
}

// This test follows a node's own member ID and its row, from before the node knows that it is a member
// until it is removed.
func TestMemberIDAndRowOfANode(t *testing.T) {
	c := &nodes{}
	d := newUnstartedListener(t, c)
	does := func(kind command.Kind, p record.Fields) {
		t.Helper()
		if out, err := d.propose(t.Context(), kind, p); err != nil || out != accesstable.OK {
			t.Fatal(out, err)
		}
	}
	has := func(what string, number uint64, rows ...string) {
		t.Helper()
		if n := d.localMemberID(); n != number || d.memberID("n4") != number {
			t.Errorf("%s: number %d, want %d", what, n, number)
		}
		got := []string{}
		for _, e := range d.localRoster().AddedMembers() {
			got = append(got, fmt.Sprintf("%d %s %d", e.ID, e.Node, e.Joined))
		}
		if !slices.Equal(got, rows) {
			t.Errorf("%s: rows %q, want %q", what, got, rows)
		}
	}
	d.reconcileMemberRows()
	has("alone", hashID("n4"))
	does(table.KindMemberAdd, &table.AddedMember{ID: 7, URLs: []string{"http://c:1"}})
	does(table.KindMember, &table.NodeURLs{ID: "n3", URLs: []string{"http://door:1"}})
	d.reconcileMemberRows()
	has("added, its own membership not known yet", hashID("n4"), "7  0")
	if n := len(d.localRoster().AnnouncedNodes()); n != 1 {
		t.Errorf("%d announced nodes: none may be removed while the membership is unknown", n)
	}
	c.list = []peerapi.Member{{ID: "n4", Address: "C:1", Role: peerapi.RoleJoining, Joined: 5}}
	has("joined", 7, "7  0")
	if !d.hasRole(learnerRoles...) {
		t.Error("it has no vote yet")
	}
	d.reconcileMemberRows()
	has("started", 7, "7 n4 5")
	if n := len(d.localRoster().AnnouncedNodes()); n != 0 {
		t.Errorf("%d removed nodes are still announced", n)
	}
	c.list[0].Address = "d:1"
	does(table.KindMemberAdd, &table.AddedMember{ID: 8, URLs: []string{"http://d:1"}})
	d.reconcileMemberRows()
	has("at another address", 7, "7 n4 5", "8  0")
	c.list = []peerapi.Member{{ID: "n1", Role: peerapi.RoleVoter, Joined: 1}}
	has("removed, its row not yet", 7, "7 n4 5", "8  0")
	d.reconcileMemberRows()
	has("removed", 7, "8  0")
	if n := d.memberID("n1"); n != hashID("n1") {
		t.Errorf("n1 has number %d", n)
	}
	c.list = append(c.list, peerapi.Member{ID: "n4", Address: "d:1", Role: peerapi.RoleVoter, Joined: 9})
	has("rejoined", 8, "8  0")
}

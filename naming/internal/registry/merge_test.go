package registry

import (
	"fmt"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"nekoq/naming/api"
)

// at makes a registry whose clock the test moves.
func at(node int, now *time.Duration) *Registry {
	return New(Options{
		Node: fmt.Sprint("n", node), Run: uint64(node + 1), ChangeLogSize: 1024, HistorySize: 10, TombstoneRetention: time.Hour,
		Now: func() time.Time { return time.Unix(1_800_000_000, 0).Add(*now) },
	})
}

func put(r *Registry, client, id string, port int) Version {
	return r.Register(client, []Registration{{Area: "default", Service: "web", Times: Timeouts{150, 300}, Spec: &api.InstanceSpec{ID: id, Port: port}}})[0]
}

// listAll returns the instances that a node lists, with their status and contents.
func listAll(r *Registry) (out []string) {
	n := r.Find("web")
	if n == nil {
		return nil
	}
	l := r.List(n, "default")
	for i := range l.Len() {
		var x api.Instance
		l.Read(i, &x)
		out = append(out, fmt.Sprint(x.ID, x.Port, x.Token, x.Client, l.Status(i), l.Results(i)))
	}
	return out
}

// alone sweeps a node that hears all others.
var alone = ClusterView{Silent: func(string) time.Duration { return 0 }, LostAfter: time.Minute, Owns: func(uint64) bool { return true }}

// Three nodes converge to the same tables and digests, whatever the order, duplication and route of their
// changes. Equal digests imply equal tables.
func TestOrderOfDeliveryDoesNotMatter(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		var now time.Duration
		nodes, told := []*Registry{at(0, &now), at(1, &now), at(2, &now)}, [][]byte{}
		seen := make([]uint64, len(nodes))
		collect := func() {
			for i, r := range nodes {
				chunk, next, ok := r.Changes(seen[i], "", nil, 1<<20)
				require.True(rt, ok)
				seen[i] = next
				if chunk != nil {
					told = append(told, chunk)
				}
			}
		}
		for range rapid.IntRange(1, 25).Draw(rt, "steps") {
			r := nodes[rapid.IntRange(0, 2).Draw(rt, "node")]
			id, client := fmt.Sprint("i", rapid.IntRange(0, 2).Draw(rt, "id")), fmt.Sprint("p", rapid.IntRange(0, 1).Draw(rt, "client"))
			switch rapid.IntRange(0, 6).Draw(rt, "what") {
			case 0, 1:
				put(r, client, id, rapid.IntRange(1, 3).Draw(rt, "port"))
			case 2:
				r.Heartbeat(client, nil)
			case 3:
				r.Deregister("default", "web", id)
			case 4:
				now += time.Duration(rapid.IntRange(1, 40).Draw(rt, "seconds")) * time.Second
				r.sweptAt = 0 // it was not the node that stood still
				r.Sweep(alone)
			case 5:
				r.SetResult("default", "web", id, Result{Check: "c", Status: Status(rapid.IntRange(0, 2).Draw(rt, "status")), Since: time.UnixMilli(1)}, Critical)
			case 6:
				if len(told) > 0 {
					_, err := r.Merge(told[rapid.IntRange(0, len(told)-1).Draw(rt, "chunk")], "n9", false, nil)
					require.NoError(rt, err)
				}
			}
			collect()
		}

		all := append(nodes, at(3, &now), at(4, &now))
		for _, r := range all {
			order := rapid.Permutation(append(told, told...)).Draw(rt, "order")
			for _, chunk := range order {
				_, err := r.Merge(chunk, "n9", false, nil)
				require.NoError(rt, err)
			}
		}
		for _, r := range all[1:] {
			require.Equal(rt, listAll(all[0]), listAll(r))
			require.Equal(rt, all[0].Digest(), r.Digest())
			require.Len(rt, instancesOf(r, "", false), len(listAll(r)))
		}
		if last := all[4]; len(listAll(last)) > 0 {
			before := last.Digest()
			put(last, "other", "i9", 1)
			require.NotEqual(rt, before, last.Digest())
		}
	})
}

// pass delivers all changes of one node to another.
func pass(t *testing.T, from, to *Registry) {
	t.Helper()
	chunk, _, ok := from.Changes(0, to.Node(), nil, 1<<20)
	require.True(t, ok)
	_, err := to.Merge(chunk, from.Node(), false, nil)
	require.NoError(t, err)
}

// After 15 seconds of silence an instance is critical, and a heartbeat makes it healthy again. After 30 seconds it
// is removed, and a heartbeat is told to register again.
func TestSilentInstanceTurnsCriticalThenExpires(t *testing.T) {
	var now time.Duration
	r := at(0, &now)
	v := put(r, "p", "a", 1)
	status := func() Status {
		l := r.List(r.Find("web"), "default")
		if l.Len() == 0 {
			return 9
		}
		return l.Status(0)
	}
	wait := func(d time.Duration) {
		for end := now + d; now < end; {
			now += time.Second
			r.Sweep(alone)
		}
	}
	wait(14 * time.Second)
	require.Equal(t, Passing, status())
	wait(2 * time.Second)
	require.Equal(t, Critical, status(), "still listed")
	require.False(t, r.Heartbeat("p", []Version{v}).Missing)
	require.Equal(t, Passing, status())
	wait(29 * time.Second)
	require.Equal(t, Critical, status())
	wait(2 * time.Second)
	require.Equal(t, Status(9), status())
	require.True(t, r.Heartbeat("p", []Version{v}).Missing)

	// The time for which a node was paused does not count against its clients.
	put(r, "p", "a", 1)
	wait(time.Second)
	now += time.Hour
	r.Sweep(alone)
	require.Equal(t, Passing, status())
}

// An instance that expires on one node survives if another node has received its heartbeat.
func TestTakeoverWinsOverConcurrentExpiry(t *testing.T) {
	var now time.Duration
	a, b := at(0, &now), at(1, &now)
	put(a, "p", "x", 1)
	pass(t, a, b)
	now = 31 * time.Second
	require.Equal(t, 1, b.Heartbeat("p", nil).Instances, "b takes it over")
	a.Sweep(alone)
	require.Empty(t, listAll(a), "a has heard nothing")
	pass(t, a, b)
	pass(t, b, a)
	require.Len(t, listAll(a), 1)
	require.Equal(t, listAll(a), listAll(b))
}

// Stale changes cannot revive a deregistered instance, but a new registration can.
func TestDeregisteredInstanceIsNotRevived(t *testing.T) {
	var now time.Duration
	a, b := at(0, &now), at(1, &now)
	v := put(a, "p", "x", 1)
	pass(t, a, b)
	chunk, ended := a.Deregister("default", "web", "x")
	require.Equal(t, 1, ended)
	require.False(t, b.Heartbeat("p", []Version{v}).Missing, "b has not heard of the end, and takes it over")
	_, err := b.Merge(chunk, "n0", false, nil)
	require.NoError(t, err)
	pass(t, b, a)
	require.Empty(t, listAll(a))
	require.Empty(t, listAll(b))
	require.True(t, b.Heartbeat("p", []Version{v}).Missing, "a late heartbeat")
	put(b, "p", "x", 1)
	pass(t, b, a)
	require.Len(t, listAll(a), 1)
}

// If two clients register the same ID, the later one wins and the earlier one learns its name.
func TestTwoProcessesUnderOneID(t *testing.T) {
	var now time.Duration
	a, b := at(0, &now), at(1, &now)
	first := put(a, "p1", "x", 1)
	pass(t, a, b)
	now = time.Second
	second := put(b, "p2", "x", 2)
	pass(t, b, a)
	require.Equal(t, "p2", a.Heartbeat("p1", []Version{first}).ReplacedBy)
	require.False(t, a.Heartbeat("p2", []Version{second}).Missing)
}

// An invalid chunk is rejected entirely.
func FuzzMerge(f *testing.F) {
	var now time.Duration
	a := at(0, &now)
	put(a, "p", "x", 1)
	a.SetResult("default", "web", "x", Result{Check: "c", Status: Warning, Since: time.UnixMilli(1)}, Critical)
	chunk, _, _ := a.Changes(0, "", nil, 1<<20)
	f.Add(chunk)
	f.Add([]byte{chunkVersion})
	f.Fuzz(func(t *testing.T, b []byte) {
		r := at(1, &now)
		taken, err := r.Merge(b, "n0", false, nil)
		if err != nil && (taken != 0 || r.Counts().Instances != 0) {
			t.Fatal("a chunk that cannot be read was taken in part")
		}
		listAll(r)
		r.Sweep(alone)
		if c, _, ok := r.Changes(0, "", nil, 1<<20); ok && c != nil {
			if _, err := at(2, &now).Merge(c, "n1", false, nil); err != nil {
				t.Fatalf("what was taken cannot be told on: %v", err)
			}
		}
	})
}

// Entries move when tombstones are dropped. A copy in progress and the change log still find them, and
// lists stay sorted by ID.
func TestEntriesThatMoveAreFound(t *testing.T) {
	var now time.Duration
	a, byCopy, byChanges := at(0, &now), at(1, &now), at(2, &now)
	for i := range 300 {
		id := fmt.Sprintf("%03d", i*7%300)
		a.Register("p", []Registration{{Area: "default", Service: "web", Spec: &api.InstanceSpec{ID: id}}})
		if i%3 == 0 {
			a.Deregister("default", "web", id)
		}
	}
	merge := func(to *Registry, chunk []byte) {
		_, err := to.Merge(chunk, "n0", false, nil)
		require.NoError(t, err)
	}

	var cursor Cursor
	merge(byCopy, a.Copy(&cursor, 3000, nil))
	require.Less(t, len(listAll(byCopy)), 150, "the copy is under way")

	now += 2 * time.Hour
	for range sweepsPerCycle {
		a.Sweep(alone)
	}
	require.Len(t, a.Find("web").find("default").entries, 200, "the tombstones are gone")

	merge(byCopy, a.Copy(&cursor, 1<<20, nil))
	changes, _, _ := a.Changes(0, "n2", nil, 1<<20)
	merge(byChanges, changes)

	require.Len(t, listAll(a), 200)
	require.IsIncreasing(t, listAll(a))
	require.Equal(t, listAll(a), listAll(byCopy))
	require.Equal(t, listAll(a), listAll(byChanges))
}

// A copy may deliver check results before their instance. They are saved to disk only if the instance is.
func TestResultsBeforeTheirInstance(t *testing.T) {
	var now time.Duration
	r := at(0, &now)
	r.SetResult("default", "web", "x", Result{Check: "tcp", Status: Warning}, Passing)
	spec := &api.InstanceSpec{ID: "x", Checks: []api.Check{{Name: "tcp", Type: "tcp"}}}
	r.Register("p", []Registration{{Area: "default", Service: "web", Times: Timeouts{150, 300}, Spec: spec}})

	require.Len(t, r.ListOne("default", "web", "x").Results(0), 1)
	require.Nil(t, r.CopySaved(&Cursor{}, 1<<20))
}

func TestHistoryDoesNotKeepOldRecordsInMemory(t *testing.T) {
	r := at(0, new(time.Duration))
	put(r, "a", "one", 1)
	r.SetResult("default", "web", "one", Result{Check: "ttl", Status: Critical}, Passing)

	event, stored := r.History("default", "web", "one", 1)[0], r.Find("web").find("default").findEntry("one", kindResults)
	require.Equal(t, "critical", event.Status)
	require.NotSame(t, unsafe.StringData(stored.id()), unsafe.StringData(event.ID))
}

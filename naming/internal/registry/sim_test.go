package registry

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
)

// world plays a cluster with its clients in steps of 100 ms. Nothing in it is left to the
// machine's clock or scheduler: a seed is a run.
type world struct {
	t       *testing.T
	rand    *rand.Rand
	now     time.Duration
	nodes   []*node
	cut     map[[2]int]bool // pairs of nodes that are partitioned
	clients []*client
	loss    int // of 100 messages between nodes
	ring    int
}

type node struct {
	w     *world
	i     int
	skew  time.Duration
	reg   *Registry
	down  bool
	whole bool
	since time.Duration            // start
	at    []uint64                 // by node: how far its changes were taken
	run   []uint64                 // of the node that at belongs to
	heard []time.Duration          // by node
	last  [][2]Digest              // by node: mine and theirs at the last round
	has   map[string]bool          // the instances listed in the previous step
	kept  map[string]time.Duration // since when it is listed here
}

// seeds is how many runs a test plays; NEKOQ_SEEDS multiplies them.
func seeds(n int) int {
	if more, err := strconv.Atoi(os.Getenv("NEKOQ_SEEDS")); err == nil {
		return n * more
	}
	return n
}

const step = 100 * time.Millisecond

func newSim(t *testing.T, seed uint64, nodes, clients int, skew time.Duration) *world {
	w := &world{t: t, rand: rand.New(rand.NewPCG(seed, 1)), cut: map[[2]int]bool{}}
	w.ring = []int{4096, 4}[w.rand.IntN(2)] // a short one has gaps all the time
	for i := range nodes {
		n := &node{w: w, i: i}
		if skew > 0 {
			n.skew = time.Duration(w.rand.Int64N(int64(2*skew))) - skew
		}
		w.nodes = append(w.nodes, n)
		n.start()
		n.whole = true // the first start is not what is played
	}
	for i := range clients {
		w.clients = append(w.clients, &client{w: w, name: fmt.Sprint("p", i), alive: true, node: w.rand.IntN(nodes)})
	}
	return w
}

func (n *node) start() {
	count := len(n.w.nodes)
	count = max(count, 8)
	n.reg = New(Options{
		Node: fmt.Sprint("n", n.i), Run: n.w.rand.Uint64(), ChangeLogSize: n.w.ring, HistorySize: 100, TombstoneRetention: time.Hour,
		Now: func() time.Time { return time.Unix(1_800_000_000, 0).Add(n.w.now + n.skew) },
	})
	n.down, n.whole, n.since = false, false, n.w.now
	n.at, n.run, n.heard, n.last = make([]uint64, count), make([]uint64, count), make([]time.Duration, count), make([][2]Digest, count)
	for i := range n.heard {
		n.heard[i] = n.w.now
	}
	n.has, n.kept = map[string]bool{}, map[string]time.Duration{}
}

func (w *world) reach(a, b int) bool {
	return !w.nodes[a].down && !w.nodes[b].down && !w.cut[[2]int{a, b}] && !w.cut[[2]int{b, a}]
}

// silence returns the shortest time without contact that any reachable node reports.
func (n *node) silence(of int) time.Duration {
	least := n.w.now - n.heard[of]
	for _, m := range n.w.nodes {
		if m != n && n.w.reach(n.i, m.i) {
			least = min(least, n.w.now-m.heard[of])
		}
	}
	return least
}

func (n *node) others() ClusterView {
	number := func(name string) int { return int(name[1] - '0') }
	return ClusterView{
		Silent: func(name string) time.Duration { return n.silence(number(name)) }, LostAfter: 80 * time.Second,
		Owns: func(key uint64) bool {
			best, at := uint64(0), n.i
			for i := range n.w.nodes {
				if i == n.i || n.silence(i) < 10*time.Second {
					if h := Mix(key, uint64(i)+1); h >= best {
						best, at = h, i
					}
				}
			}
			return at == n.i
		},
	}
}

// pull takes from a peer what a real node would in the same time.
func (n *node) pull(m *node) {
	if !n.w.reach(n.i, m.i) || n.w.rand.IntN(100) < n.w.loss {
		return
	}
	n.heard[m.i], m.heard[n.i] = n.w.now, n.w.now
	if n.run[m.i] != m.reg.Run() {
		n.run[m.i], n.at[m.i] = m.reg.Run(), m.reg.Position()
		n.copy(m, nil)
		n.whole = n.whole || m.whole
		return
	}
	var has []string // m need not relay the changes of these nodes
	for _, o := range n.w.nodes {
		if o != n && o != m && n.w.reach(n.i, o.i) {
			has = append(has, o.reg.Node())
		}
	}
	chunk, next, ok := m.reg.Changes(n.at[m.i], n.reg.Node(), has, 64<<10)
	n.at[m.i] = next
	if !ok {
		n.copy(m, nil)
		return
	}
	n.merge(chunk, m)
}

func (n *node) merge(chunk []byte, m *node) {
	_, err := n.reg.Merge(chunk, m.reg.Node(), false, nil)
	require.NoError(n.w.t, err)
}

func (n *node) copy(m *node, wanted *[Buckets]bool) {
	var c Cursor
	for chunk := m.reg.Copy(&c, 4096, wanted); chunk != nil; chunk = m.reg.Copy(&c, 4096, wanted) {
		n.merge(chunk, m)
	}
}

// compare fetches the buckets that were unequal twice while nothing changed in them.
func (n *node) compare(m *node) {
	if !n.w.reach(n.i, m.i) {
		return
	}
	now, before := [2]Digest{n.reg.Digest(), m.reg.Digest()}, n.last[m.i]
	n.last[m.i] = now
	var wanted [Buckets]bool
	some := false
	for i := range wanted {
		wanted[i] = now[0][i] != now[1][i] && now[0][i] == before[0][i] && now[1][i] == before[1][i]
		some = some || wanted[i]
	}
	if some {
		n.copy(m, &wanted)
	}
}

func (n *node) list() map[string]bool {
	out := map[string]bool{}
	for _, service := range []string{"web", "db"} {
		if name := n.reg.Find(service); name != nil {
			l := n.reg.List(name, "default")
			for i := range l.Len() {
				out[idOf(l.items[i].rec)] = true
			}
		}
	}
	return out
}

// client is a process with two instances and its heartbeats.
type client struct {
	w        *world
	name     string
	alive    bool
	node     int
	versions []Version
	next     time.Duration
	reached  time.Duration
	known    bool // it has registered since its start
}

func (c *client) ids() []string { return []string{c.name + "-web", c.name + "-db"} }

// beat sends a heartbeat to the client's previous node, and fails over if that node does not respond.
func (c *client) beat() {
	if !c.alive || c.w.now < c.next {
		return
	}
	c.next = c.w.now + 5*time.Second
	if c.w.rand.IntN(4) == 0 {
		c.node = c.w.rand.IntN(len(c.w.nodes)) // behind a balancer
	}
	for range c.w.nodes {
		if n := c.w.nodes[c.node]; !n.down {
			c.reached = c.w.now
			if len(c.versions) == 0 || n.reg.Heartbeat(c.name, c.versions).Missing {
				c.register(n)
			}
			return
		}
		c.node = (c.node + 1) % len(c.w.nodes)
	}
	c.next = c.w.now + step
}

func (c *client) register(n *node) {
	list := make([]Registration, 2)
	for i, service := range []string{"web", "db"} {
		list[i] = Registration{Area: "default", Service: service, Times: Timeouts{150, 300}, Spec: &api.InstanceSpec{ID: c.ids()[i], Port: 80}}
	}
	c.versions = n.reg.Register(c.name, list)
	c.known = true
}

func (c *client) leave() {
	n := c.w.nodes[c.node]
	if !c.alive || !c.known || n.down {
		return
	}
	chunk, _ := n.reg.DeregisterClient(c.name)
	c.alive, c.versions = false, nil
	for _, m := range c.w.nodes { // it is acknowledged when a second node has it
		if m != n && c.w.reach(n.i, m.i) {
			m.merge(chunk, n)
			return
		}
	}
}

// play runs the world; each is called at each step.
func (w *world) play(d time.Duration, each func()) {
	for end := w.now + d; w.now < end; {
		w.now += step
		for _, c := range w.clients {
			c.beat()
		}
		for _, i := range w.rand.Perm(len(w.nodes)) {
			n := w.nodes[i]
			if n.down {
				continue
			}
			for _, m := range w.nodes {
				if m != n {
					n.pull(m)
				}
				if m != n && w.now%(2*time.Second) == 0 {
					n.compare(m)
				}
			}
			if w.now%time.Second == 0 {
				n.reg.Sweep(n.others())
			}
			n.whole = n.whole || w.now-n.since > 15*time.Second
		}
		if each != nil {
			each()
		}
	}
}

// neverMissing fails if a serving node stops listing the instance of a live client.
func (w *world) neverMissing() {
	for _, n := range w.nodes {
		if n.down || !n.whole {
			continue
		}
		have := n.list()
		for _, c := range w.clients {
			for _, id := range c.ids() {
				if c.alive && n.has[id] && !have[id] {
					w.t.Fatalf("at %s node %d has lost %s, whose client lives (seen %s ago)", w.now, n.i, id, w.now-c.reached)
				}
			}
		}
		n.has = have
	}
}

func (w *world) living() []string {
	var out []string
	for _, c := range w.clients {
		if c.alive {
			out = append(out, c.ids()...)
		}
	}
	slices.Sort(out)
	return out
}

// agree checks that all nodes have the same table, with exactly the live instances.
func (w *world) agree() {
	for _, n := range w.nodes {
		require.Equal(w.t, w.living(), slices.Sorted(maps.Keys(n.list())), "node %d at %s", n.i, w.now)
		first, own := w.nodes[0].reg.Digest(), n.reg.Digest()
		if first != own {
			w.t.Fatalf("at %s nodes 0 and %d have unequal digests", w.now, n.i)
		}
	}
}

// trouble makes one random fault, or ends one.
func (w *world) trouble(restarts bool) {
	a, b := w.rand.IntN(len(w.nodes)), w.rand.IntN(len(w.nodes))
	switch w.rand.IntN(7) {
	case 0, 1:
		w.cut[[2]int{a, b}] = true // one way: the link is dead all the same
	case 2:
		for i := range w.nodes {
			w.cut[[2]int{a, i}] = i != a
		}
	case 3, 4:
		clear(w.cut)
	case 5:
		w.loss = w.rand.IntN(30)
	case 6:
		up := 0
		for _, n := range w.nodes {
			if !n.down && n.whole {
				up++
			}
		}
		if restarts && !w.nodes[a].down && up > 1 {
			w.nodes[a].start() // empty
		}
	}
}

// After partitions shorter than the heartbeat timeout, all nodes converge within 10 seconds, and no list
// ever lacks the instance of a live client. Clocks differ by up to an hour.
func TestShortPartitionsLoseNoInstance(t *testing.T) {
	for seed := range uint64(seeds(40)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newSim(t, seed, 3, 4, []time.Duration{0, time.Hour}[seed%2])
			w.play(10*time.Second, w.neverMissing)
			for range 4 {
				for range 2 {
					w.trouble(false)
					w.play(time.Duration(1+w.rand.IntN(9))*time.Second, w.neverMissing)
				}
				clear(w.cut)
				w.loss = 0
				w.play(10*time.Second, w.neverMissing)
				w.agree()
			}
		})
	}
}

// After long partitions, restarts without data and client churn, all nodes agree on the live instances
// within 40 seconds. Deregistered instances never return.
func TestConvergesAfterPartitionsAndRestarts(t *testing.T) {
	for seed := range uint64(seeds(60)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newSim(t, seed, 3, 5, []time.Duration{0, time.Hour}[seed%2])
			w.play(10*time.Second, nil)
			for range 12 {
				w.trouble(true)
				c := w.clients[w.rand.IntN(len(w.clients))]
				switch w.rand.IntN(6) {
				case 0:
					c.alive = false // without a word
				case 1:
					c.leave()
				case 2:
					c.alive, c.versions, c.next = true, nil, 0
				}
				w.play(time.Duration(1+w.rand.IntN(60))*time.Second, nil)
			}
			clear(w.cut)
			w.loss = 0
			w.play(40*time.Second, nil)
			w.agree()
		})
	}
}

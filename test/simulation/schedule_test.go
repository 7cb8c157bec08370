package simulation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/peer/api"
	"nekoq/services/state"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// faultClass is one way to disturb the cluster. After it, the network heals and nodes that are down start again.
type faultClass struct {
	name   string
	target target
	run    func(s *simulation, f fault)
}

type target int

const (
	noNode target = iota
	leader
	follower
	leaderOrFollower
	readReplica
)

// The holders of locks pause on their own; see startLocks.
var faultClasses = []faultClass{
	{"isolate", leader, isolate},
	{"compact the log without", follower, leaveBehind},
	{"isolate, in one direction,", leader, partitionOneWay},
	{"cut the link from the leader to", follower, cutOneLink},
	{"partition all nodes", noNode, partitionAll},
	{"step all clocks, and partition half of the clients", noNode, withAllClocksStepped(partitionClients)},
	{"lose all responses, and step the clock of", leaderOrFollower, withClockStepped(loseResponses)},
	{"delay the disk and links of", leaderOrFollower, delay},
	{"pause", leaderOrFollower, pause},
	{"stop", leaderOrFollower, stop},
	{"kill", leader, kill},
	{"kill all nodes", noNode, killAll},
	{"replace", leaderOrFollower, replace},
}

// killsAndPartitions are the faults of the long runs of a single workload.
var killsAndPartitions = []faultClass{
	{"kill", leader, kill},
	{"kill", follower, kill},
	{"kill all nodes", noNode, killAll},
	{"isolate", leader, isolate},
	{"isolate", follower, isolate},
	{"isolate, in one direction,", leader, partitionOneWay},
	{"partition all nodes", noNode, partitionAll},
}

type fault struct {
	faultClass
	calm   time.Duration // before it begins
	length time.Duration
	rand   *rand.Rand
	node   *nodes.Node // chosen when the fault begins, since roles change
}

// newSchedule returns a fault of every class, in random order. The shortest ones end during the election
// that they cause, and the longest outlast leases.
func newSchedule(r *rand.Rand) []fault { return shuffledFaults(r, faultClasses) }

func shuffledFaults(r *rand.Rand, classes []faultClass) (schedule []fault) {
	for _, i := range r.Perm(len(classes)) {
		schedule = append(schedule, newFault(r, classes[i]))
	}
	return schedule
}

func newFault(r *rand.Rand, class faultClass) fault {
	f := fault{faultClass: class, length: between(r, 500*time.Millisecond, 4*time.Second), rand: rand.New(rand.NewPCG(r.Uint64(), 0))}
	if f.target == leaderOrFollower {
		f.target = pick(r, leader, leader, follower)
	}
	return f
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// inject runs a fault and repairs it.
func (s *simulation) inject(f fault) {
	time.Sleep(f.calm)
	switch f.target {
	case leader:
		f.node = s.cluster.Leader()
		f.name += " the leader " + f.node.ID()
	case readReplica:
		f.node = s.members[replicaMember].Load()
		f.name += " the read replica " + f.node.ID()
	case follower:
		f.node = pick(f.rand, s.cluster.Followers()...)
		f.name += " the follower " + f.node.ID()
	}
	s.logFault("%s", f.name)
	f.run(s, f)

	s.logFault("  repair")
	s.cluster.Heal()
	for _, n := range s.cluster.Nodes {
		if n.App == nil {
			n.Start()
		}
	}
}

func (s *simulation) logFault(format string, args ...any) {
	s.history.add(event{source: "FAULT", kind: injection, text: fmt.Sprintf(format, args...)})
}

// isolate separates a node from its peers, but not from its clients. The packets in flight are lost.
func isolate(s *simulation, f fault) {
	s.cluster.Isolate(f.node)
	time.Sleep(f.length)
	s.cluster.Cut(f.node)
}

// leaveBehind cuts a follower off, and writes so much that it needs a snapshot to catch up.
func leaveBehind(s *simulation, f fault) {
	s.cluster.Cut(f.node)
	c := s.cluster.Client(s.cluster.Running(f.node)...)
	defer c.Close()

	const writes = 3
	for range writes {
		_, err := c.KV().Put(wait.Context(s.t), "ballast", make([]byte, snapshotBytes))
		require.NoError(s.t, err)
		time.Sleep(f.length / writes)
	}
}

// partitionOneWay holds a node's packets to its peers, or theirs to it. They arrive after the repair.
func partitionOneWay(s *simulation, f fault) {
	inbound := pick(f.rand, true, false)
	for _, peer := range s.cluster.Running(f.node) {
		from, to := f.node.ID(), peer.ID()
		if inbound {
			from, to = to, from
		}
		s.logFault("  from %s to %s", from, to)
		s.cluster.Network().Drop(from, to)
	}
	time.Sleep(f.length)
}

// cutOneLink leaves two majorities that overlap in the third node.
func cutOneLink(s *simulation, f fault) {
	s.cluster.Network().Cut(s.cluster.Leader().ID(), f.node.ID())
	time.Sleep(f.length)
}

func partitionAll(s *simulation, f fault) {
	s.cluster.WaitReady()
	for _, n := range s.cluster.Nodes {
		s.cluster.Cut(n)
	}
	time.Sleep(f.length)
	for _, check := range s.withoutQuorum {
		check()
	}
}

// partitionClients outlasts the leases of workers and runtimes. Their requests arrive after the repair.
func partitionClients(s *simulation, f fault) {
	hosts := slices.DeleteFunc(slices.Clone(s.clientHosts), func(string) bool { return pick(f.rand, true, false) })
	s.logFault("  %s", hosts)
	eachLink(s.cluster.Nodes, hosts, s.dropBothWays)
	time.Sleep(4*time.Second + f.length/2)
}

// loseResponses lets requests take effect, and then resets the connections that hold their responses.
func loseResponses(s *simulation, f fault) {
	eachLink(s.cluster.Nodes, s.clientHosts, s.cluster.Network().Drop)
	time.Sleep(f.length)
	eachLink(s.cluster.Nodes, s.clientHosts, s.cluster.Network().Cut)
}

// withClockStepped sets one node's clock far ahead or behind during another fault, so that it takes no time of its own.
func withClockStepped(run func(*simulation, fault)) func(*simulation, fault) {
	return func(s *simulation, f fault) {
		s.setClocks(pick(f.rand, wrongBy, -wrongBy), f.node)
		run(s, f)
		s.setClocks(0, f.node)
	}
}

// withAllClocksStepped does so for all nodes, which the cluster follows there and back. The step is small,
// because schedules pause for as long as the time goes back.
func withAllClocksStepped(run func(*simulation, fault)) func(*simulation, fault) {
	const step = state.BackStep + 5*time.Second
	return func(s *simulation, f fault) {
		s.steppedFrom = time.Now()
		defer func() { s.steppedTo = time.Now().Add(step) }()
		s.setClocks(pick(f.rand, step, -step), s.cluster.Nodes...)
		run(s, f)
		s.setClocks(0, s.cluster.Nodes...)
		s.cluster.Heal()
		wait.For(s.t, "the replicated time is right again", func() bool { return replicatedOffset(s.t, s.cluster.Leader()) == 0 })
	}
}

func (s *simulation) setClocks(offset time.Duration, of ...*nodes.Node) {
	s.logFault("  clock offset %s", offset)
	for _, n := range of {
		n.SetClock(offset)
	}
}

func delay(s *simulation, f fault) {
	disk, links := between(f.rand, 0, 100*time.Millisecond), between(f.rand, 20*time.Millisecond, 300*time.Millisecond)
	s.logFault("  by %s and %s", disk, links)
	f.node.Disk.Delay(disk)
	s.cluster.Slow(f.node, links)
	time.Sleep(f.length)
	f.node.Disk.Delay(0)
}

// pause stalls a node's disk and holds all its traffic. Unlike under SIGSTOP, its timers still fire.
func pause(s *simulation, f fault) {
	resume := f.node.Disk.Stall()
	s.cluster.Isolate(f.node)
	eachLink([]*nodes.Node{f.node}, s.clientHosts, s.dropBothWays)
	time.Sleep(f.length)
	resume()
}

func stop(_ *simulation, f fault) {
	f.node.Stop()
	time.Sleep(f.length)
}

func kill(s *simulation, f fault) {
	s.killMidWrite(f.node)
	time.Sleep(f.length)
}

func killAll(s *simulation, f fault) {
	s.killMidWrite(s.cluster.Nodes...)
	time.Sleep(f.length)
}

// killMidWrite slows the links first, so that the nodes die with entries that are only partly replicated.
func (s *simulation) killMidWrite(victims ...*nodes.Node) {
	for _, n := range victims {
		s.cluster.Slow(n, 50*time.Millisecond)
	}
	time.Sleep(300 * time.Millisecond)
	for _, n := range victims {
		n.Kill()
	}
}

// replace adds a fourth voter, and then removes a node, which keeps running for a while.
func replace(s *simulation, f fault) {
	s.cluster.WaitReady()
	added := s.cluster.Add()
	s.logFault("  %s is a voter", added.ID())
	for i := range s.members {
		s.members[i].CompareAndSwap(f.node, added)
	}

	_, err := client.Call(wait.Context(s.t), s.admin, &api.RemoveMember, &api.RemoveRequest{ID: f.node.ID()})
	require.NoError(s.t, err)
	s.cluster.Nodes = s.cluster.Running(f.node)
	time.Sleep(f.length / 2)
	f.node.Kill()
}

func eachLink(from []*nodes.Node, hosts []string, apply func(node, host string)) {
	for _, n := range from {
		for _, host := range hosts {
			apply(n.ID(), host)
		}
	}
}

func (s *simulation) dropBothWays(a, b string) {
	s.cluster.Network().Drop(a, b)
	s.cluster.Network().Drop(b, a)
}

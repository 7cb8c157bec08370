package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"
)

// Fault is a kind of failure that is injected while clients use the cluster.
type Fault int

// The faults. PartitionClient cuts off the node that Schedule.Client selects.
const (
	KillLeader Fault = iota
	KillFollower
	PartitionLeader
	PartitionFollower
	PartitionClient
	MuteLeader   // the leader can receive, but not send
	DeafenLeader // the leader can send, but not receive
	SlowLeaderDisk
	SlowFollowerDisk
	SlowLinks
	RestartAll // all nodes crash at once
	numFaults
)

func (f Fault) String() string {
	return [...]string{
		"leader killed", "follower killed", "leader partitioned", "follower partitioned", "client's node partitioned",
		"leader muted", "leader deafened", "slow disk of the leader", "slow disk of a follower", "slow links of the leader",
		"all restarted at once",
	}[f]
}

// Every returns all faults.
func Every() []Fault {
	out := make([]Fault, numFaults)
	for i := range out {
		out[i] = Fault(i)
	}
	return out
}

// Schedule describes a sequence of faults. Each is healed before the next is injected.
type Schedule struct {
	// Seed determines the order, the targets and the durations of the faults.
	Seed uint64
	// Faults are injected in rounds, each in random order. The default is Every().
	Faults []Fault
	// Client is the index of the member that the clients are connected to, for PartitionClient.
	Client int
	// Least and Most are the minimum and maximum duration of a fault. If Most is 0 they are 300 ms and
	// 1,500 ms, so that some faults are shorter than an election and some longer.
	Least, Most time.Duration
	// For is the duration of the run. The first round always completes.
	For time.Duration
	// Progress waits until the clients have made progress. It is called after each fault is healed, so
	// that the next fault cannot mask a failure to recover.
	Progress func(f Fault)
}

// SoakTime returns the duration in NEKOQ_SOAK, or 0 if it is not set. It is meant for Schedule.For.
func SoakTime(tb testing.TB) time.Duration {
	tb.Helper()
	text := os.Getenv("NEKOQ_SOAK")
	if text == "" {
		return 0
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		tb.Fatalf("NEKOQ_SOAK: %v", err)
	}
	return d
}

// Run executes a schedule on the test's goroutine. It leaves the cluster healed, with all nodes running and a leader.
func (c *Cluster) Run(ctx context.Context, s Schedule) {
	c.tb.Helper()
	if s.Faults == nil {
		s.Faults = Every()
	}
	if s.Most == 0 {
		s.Least, s.Most = 300*time.Millisecond, 1500*time.Millisecond
	}

	rnd := rand.New(rand.NewPCG(s.Seed, 0))
	start := time.Now()
	for round := 0; round == 0 || time.Since(start) < s.For; round++ {
		for _, i := range rnd.Perm(len(s.Faults)) {
			if (round > 0 && time.Since(start) >= s.For) || ctx.Err() != nil {
				break
			}

			f := s.Faults[i]
			duration := s.Least + time.Duration(rnd.Int64N(int64(s.Most-s.Least)+1))
			pick := rnd.Uint64()

			target := c.inject(f, pick, s.Client)
			c.tb.Logf("%6.2fs %s (%s) for %s", time.Since(start).Seconds(), f, target, duration.Round(time.Millisecond))
			pause(ctx, duration)
			c.restore()
			if s.Progress != nil {
				s.Progress(f)
			}
		}
	}
}

// inject causes a fault, and returns the ID of the affected node or "all". pick selects the follower.
func (c *Cluster) inject(f Fault, pick uint64, client int) string {
	l := c.WaitLeader()
	others := c.Others(l)
	follower := others[pick%uint64(len(others))]

	switch f {
	case KillLeader:
		l.Kill()
	case KillFollower:
		follower.Kill()
		return follower.ID
	case PartitionLeader:
		c.Isolate(l)
	case PartitionFollower:
		c.Isolate(follower)
		return follower.ID
	case PartitionClient:
		c.Cut(c.Members[client])
		return c.Members[client].ID
	case MuteLeader:
		c.Mute(l)
	case DeafenLeader:
		c.Deafen(l)
	case SlowLeaderDisk:
		l.SlowDisk(diskDelay)
	case SlowFollowerDisk:
		follower.SlowDisk(diskDelay)
		return follower.ID
	case SlowLinks:
		c.Slow(l, linkDelay)
	case RestartAll:
		for _, m := range c.Members {
			m.Kill()
		}
		return "all"
	default:
		panic(fmt.Sprintf("cluster: there is no fault %d", f))
	}
	return l.ID
}

// A sync on a slow disk takes longer than the heartbeat interval, and less than the election timeout.
const (
	diskDelay = 100 * time.Millisecond
	linkDelay = 20 * time.Millisecond
)

// restore heals all faults, restarts stopped nodes and waits for a leader.
func (c *Cluster) restore() {
	c.Heal()
	for _, m := range c.Members {
		if !m.Up() {
			m.Start()
		}
	}
	c.WaitLeader()
}

// pause lets the clients run under a fault for d, or until ctx ends. It is not used for synchronisation.
func pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

package peer

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/clustertime"
	"nekoq/internal/wake"
	"nekoq/services/peer/api"
)

// LearnTime asks the other nodes for the time before Start, so that no service starts on a wrong clock if they are up.
func (s *Service) LearnTime(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	if s.attached.Raft.HasState() && s.formation.checkDataDir() == nil && s.listen() == nil { // Start returns these errors
		s.pinger.collectReports(ctx, s.roster.refresh())
	}
}

// clockSync keeps this node's time in line with the voters' clocks, and tells whose clock is wrong.
type clockSync struct {
	env
	attached *Attached
	roster   *roster
	health   *health

	mu         sync.Mutex  // serializes compare
	ownIsWrong atomic.Bool // this machine's clock disagrees with the cluster's time
}

func (c *clockSync) knowsTime() bool { return wake.IsClosed(c.time.Known) }

// offset returns how far a node's clock was ahead of the cluster's time at the latest ping.
func (c *clockSync) offset(id string) time.Duration {
	return c.health.get(id).machineClock.By - c.time.Measure(c.time.Now(), 0).By
}

// isFar reports whether a node's clock was too far from the cluster's time for it to lead.
func (c *clockSync) isFar(id string) bool {
	n := c.health.get(id)
	return n.report != nil && c.offset(id).Abs() > clustertime.Far+n.machineClock.Error
}

// compare sets the node's time from the latest pings, and from a report of its own.
func (c *clockSync) compare() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.health.recordReport(c.nodeID, api.Report{Now: clustertime.Machine(c.time).Now(), ClusterTime: c.time.Now(), KnowsTime: c.knowsTime()}, 0)
	voters := c.roster.voters()
	if len(voters) == 0 && len(c.roster.others()) > 0 { // Raft has no configuration yet
		voters = slices.DeleteFunc(append(c.roster.others(), c.nodeID), c.roster.isReplica)
	}

	var machines, inUse []clustertime.Offset
	for _, id := range voters {
		if n := c.health.get(id); c.clock.Now().Sub(n.reportedAt) < c.cfg.DeadAfter {
			machines = append(machines, n.machineClock)
			if n.report.KnowsTime {
				inUse = append(inUse, n.clusterTime)
			}
		}
	}
	view := c.attached.Store.View()
	if view == nil { // the state is closed
		return
	}
	defer view.Release()

	quorum := len(voters)/2 + 1
	confirmFor := c.cfg.PingInterval * 3 / 2
	wrong := c.time.Agree(machines, inUse, quorum, time.Unix(0, view.Time()), confirmFor)
	c.ownIsWrong.Store(wrong)
}

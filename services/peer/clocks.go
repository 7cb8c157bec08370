package peer

import (
	"context"
	"slices"
	"time"

	"nekoq/internal/clustertime"
	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/services/peer/api"
)

// LearnTime asks the other nodes for the time before Start, so that no service starts on a wrong clock if they are up.
func (s *Service) LearnTime(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	if s.attached.Raft.HasState() && s.checkDataDir() == nil && s.listen() == nil { // Start returns these errors
		s.collectReports(ctx, s.roster.refresh())
	}
}

func (s *Service) knowsTime() bool { return wake.IsClosed(s.time.Known) }

// clockOffset returns how far a node's clock was ahead of the cluster's time at the latest ping.
func (s *Service) clockOffset(id string) time.Duration {
	return s.health.get(id).machineClock.By - s.time.Measure(s.time.Now(), 0).By
}

func (s *Service) hasFarClock(id string) bool {
	n := s.health.get(id)
	return n.report != nil && s.clockOffset(id).Abs() > clustertime.Far+n.machineClock.Error
}

// compareClocks sets the node's time from the latest pings, and from a report of its own.
func (s *Service) compareClocks() {
	s.timeMu.Lock()
	defer s.timeMu.Unlock()
	s.recordReport(s.nodeID, api.Report{Now: clustertime.Machine(s.time).Now(), ClusterTime: s.time.Now(), KnowsTime: s.knowsTime()}, 0)
	voters := s.roster.voters()
	if len(voters) == 0 && len(s.roster.others()) > 0 { // Raft has no configuration yet
		voters = slices.DeleteFunc(append(s.roster.others(), s.nodeID), s.roster.isReplica)
	}

	var machines, inUse []clustertime.Offset
	for _, id := range voters {
		if n := s.health.get(id); s.clock.Now().Sub(n.reportedAt) < s.cfg.DeadAfter {
			machines = append(machines, n.machineClock)
			if n.report.KnowsTime {
				inUse = append(inUse, n.clusterTime)
			}
		}
	}
	view := s.attached.Store.View()
	if view == nil { // the state is closed
		return
	}
	defer view.Release()
	s.clockIsWrong.Store(s.time.Agree(machines, inUse, len(voters)/2+1, time.Unix(0, view.Time()), s.cfg.PingInterval*3/2))
}

// monitorClock runs on the leader, and transfers leadership while the machine's clock is wrong and a voter can take over.
func (s *Service) monitorClock(ctx context.Context) {
	for applied := uint64(0); sleep.On(ctx, s.clock, s.cfg.PingInterval); applied, _ = s.attached.Store.Applied() {
		if id, _ := s.successor(applied); id != "" && s.clockIsWrong.Load() { // the voters' reports are up to one interval old
			s.log.Warn("the leader's clock is far from the cluster's time; transferring leadership", "to", id)
			if s.attached.Raft.TransferLeadership(ctx, id) != nil {
				sleep.On(ctx, s.clock, diskTransferRetryDelay)
			}
		}
	}
}

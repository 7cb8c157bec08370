package peer

import (
	"fmt"
	"time"

	"nekoq/services/operation"
	"nekoq/services/peer/api"
	"nekoq/services/replica"
)

// LagMeter measures this node's lag. The pings supply it with the progress of the other nodes.
type LagMeter interface {
	Lag() replica.Lag
	// NoteProgress passes on the applied index and the lag with which a node responded to a ping.
	NoteProgress(sent time.Time, index uint64, lag replica.Lag)
}

// IsBehind reports whether this node has not caught up since it started, or lags by more than dead_after.
func (s *Service) IsBehind() bool { return s.attached.lag().Behind }

func (a *Attached) lag() replica.Lag {
	if a.Meter == nil {
		return replica.Lag{Known: true}
	}
	return a.Meter.Lag()
}

// isBehind reports whether node id was behind at its latest report.
func (h *health) isBehind(id string) bool {
	r := h.get(id).report
	return r != nil && r.Lag != nil && r.Lag.Behind
}

// noteProgress passes the response to a ping to the meter.
func (a *Attached) noteProgress(sent time.Time, r *api.Report) {
	if a.Meter != nil && r.Lag != nil {
		a.Meter.NoteProgress(sent, r.AppliedIndex, replica.Lag{Known: r.Lag.Known, Age: time.Duration(r.Lag.Age), Behind: r.Lag.Behind})
	}
}

func lagForReport(lag replica.Lag) *api.Lag {
	return &api.Lag{Age: operation.Duration(lag.Age), Known: lag.Known, Behind: lag.Behind}
}

// behindReason explains why a node that is behind is not ready.
func (s *Service) behindReason() string {
	if disk := s.monitor.diskStatus(); disk != nil && disk.Full {
		return disk.Reason
	}

	role := "node"
	if s.roster.selfIsReplica.Load() {
		role = "read replica"
	}
	return fmt.Sprintf("this %s is catching up; it is ready once it lags by less than %s (cluster.dead_after)", role, s.cfg.DeadAfter)
}

package peer

import (
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/peer/internal/table"
)

// renewStampAfter is how often a running node renews its stamp (see table.Stamp). A copy of a live data
// directory, such as a VM snapshot, is detected as stale after this time.
const renewStampAfter = time.Hour

// renewStamp writes the next stamp to the data directory if that is safe. It returns the current time if
// it did, and last otherwise.
func (s *Service) renewStamp(last time.Time) (time.Time, error) {
	if !s.identity.Get().Stamps.MayRenew(s.roster.current().Members[s.nodeID].Stamp) {
		return last, nil
	}
	if err := s.identity.RenewStamps(); err != nil {
		return last, err
	}
	return s.clock.Now(), nil
}

// stampLoop records this node's stamp in the member table, and renews it every renewStampAfter. renewed
// is the time of the last renewal. It fails the node if the table shows that the data directory is a
// stale copy.
func (s *Service) stampLoop(renewed time.Time) {
	wait := s.cfg.RedialMin
	for !s.roster.isRemoved() && sleep.UntilTick(s.tasks.ctx, s.clock, wait) {
		m, member := s.roster.refreshIfChanged().Members[s.nodeID]
		stamps := s.identity.Get().Stamps

		var err error
		switch {
		case !member || (!m.Incarnation.IsZero() && m.Incarnation != s.identity.Incarnation()):
			continue
		case stamps.IsStale(m.Stamp):
			s.fail(staleDataDirError(s.nodeID))
			return
		case stamps.Current != m.Stamp:
			err = s.cluster.propose(s.tasks.ctx, table.Observe(memberFromHello(s.hello(""))))
		case s.clock.Now().Sub(renewed) >= renewStampAfter:
			renewed, err = s.renewStamp(renewed)
		default:
			wait = s.cfg.PingInterval
		}
		if err != nil && s.logLimit.allow("stamp "+err.Error()) {
			s.log.Warn("cannot record the stamp of this node's data directory in the membership table yet", "error", err)
		}
	}
}

func staleDataDirError(id string) *errs.Error {
	return errs.New(errs.IdentityRefused,
		"the data directory of node %[1]s is an older copy: the node has run since, and the data and votes from that time are missing. "+
			"Restore its latest data directory, or run `nekoq cluster remove %[1]s` on a live node and rejoin with an empty data directory (`nekoq cluster invite %[1]s`)", id)
}

// handleStaleDataDir fails this node after a peer has rejected its data directory as a stale copy. If the
// stamp was renewed during the handshake, the next handshake decides instead.
func (s *Service) handleStaleDataDir(r *handshake.RejectedError) {
	if r.Own.Stamps == s.identity.Get().Stamps {
		s.fail(errs.New(r.Verdict.Code, "%s", r.Error()))
	}
}

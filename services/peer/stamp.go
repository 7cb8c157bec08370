package peer

import (
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/peer/internal/table"
)

// renewStampAfter is how long a running node keeps its stamp (see table.Stamp). A copy that
// was taken of a folder in use, as by a snapshot of the machine, shows after that time.
const renewStampAfter = time.Hour

// renewStamp writes the next stamp to the folder if that is safe. It gives the time when it
// did, or last.
func (s *Service) renewStamp(last time.Time) (time.Time, error) {
	if !s.id.Get().Stamps.MayRenew(s.members().Members[s.nodeID].Stamp) {
		return last, nil
	}
	if err := s.id.RenewStamps(); err != nil {
		return last, err
	}
	return s.clock.Now(), nil
}

// keepStamp brings this node's stamp into the member table, and renews it when renewed, the
// time of the last renewal, is long past.
func (s *Service) keepStamp(renewed time.Time) {
	wait := s.cfg.RedialMin
	for s.removed.Load() == nil && sleep.On(s.ctx, s.clock, wait) {
		m, member := s.look().Members[s.nodeID]
		stamps := s.id.Get().Stamps

		var err error
		switch {
		case !member || !m.Incarnation.IsZero() && m.Incarnation != s.id.Incarnation():
			continue
		case stamps.Lack(m.Stamp):
			s.fail(olderFolder(s.nodeID))
			return
		case stamps.Present != m.Stamp:
			err = s.propose(s.ctx, table.Observe(memberFromHello(s.hello(""))))
		case s.clock.Now().Sub(renewed) >= renewStampAfter:
			renewed, err = s.renewStamp(renewed)
		default:
			wait = s.cfg.PingInterval
		}
		if err != nil && s.health.shouldLog("stamp "+err.Error(), s.clock.Now()) {
			s.log.Warn("cannot record the stamp of this node's data directory in the membership table yet", "error", err)
		}
	}
}

func olderFolder(id string) *errs.Error {
	return errs.New(errs.IdentityRefused,
		"the data directory of node %[1]s is an older copy: the node has run since, and the data and votes from that time are missing. "+
			"Restore its latest data directory, or run `nekoq cluster remove %[1]s` on a live node and rejoin with an empty data directory (`nekoq cluster invite %[1]s`)", id)
}

// noteOlderFolder ends this node when another one has found its folder to be an older copy.
// When the stamp was renewed while the two shook hands, the next handshake says more.
func (s *Service) noteOlderFolder(r *handshake.Refused) {
	if r.Own.Stamps == s.id.Get().Stamps {
		s.fail(errs.New(r.Verdict.Code, "%s", r.Error()))
	}
}

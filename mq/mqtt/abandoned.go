package mqtt

import (
	"context"
	"time"

	"nekoq/internal/leader"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	// The pause between two sweeps is a fraction of mq.mqtt.session_expiry, within these bounds.
	sweepsPerLifetime = 10
	minSweepPause     = time.Second
	maxSweepPause     = 10 * time.Minute

	// The sessions that one step of a sweep reads, and those that it ends.
	maxSwept     = 10_000
	maxAbandoned = 100
)

// expireSessions ends the abandoned sessions of MQTT 3.1.1 while this node is the leader.
func (s *Service) expireSessions(ctx context.Context, _ uint64) {
	pause := min(max(s.cfg.SessionExpiry/sweepsPerLifetime, minSweepPause), maxSweepPause)

	// Clients cannot connect without a leader, so they get a moment for that.
	loop := leader.Loop{Clock: s.deps.Clock, First: leader.Sleep(min(s.cfg.SessionExpiry, mqtttable.OutageGrace))}
	from := ""
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		next, err := s.sweep(ctx, from)
		if err != nil {
			if ctx.Err() == nil {
				s.deps.Logger.Warn("mqtt: failed to delete abandoned sessions; will retry", "error", err)
			}
			return leader.Sleep(pause)
		}

		from = next
		if from == "" {
			return leader.Sleep(pause)
		}
		return leader.Again()
	})
}

// sweep ends some abandoned sessions from a client ID on. It returns where to continue, or "" at the end.
func (s *Service) sweep(ctx context.Context, from string) (next string, _ error) {
	abandoned := mqtttable.Abandoned{Lifetime: s.cfg.sessionLifetime()}
	err := s.read(ctx, replica.Stale, func(view *state.View) error {
		now := s.now(view)
		read := 0
		return statetable.Scan(view, mqtttable.Sessions, []byte(from), nil, func(id []byte, session mqtttable.Session) bool {
			if read == maxSwept || len(abandoned.ClientIDs) == maxAbandoned {
				next = string(id)
				return false
			}
			if session.AbandonedAt(view, abandoned.Lifetime, now) <= now {
				abandoned.ClientIDs = append(abandoned.ClientIDs, string(id))
			}
			read++
			return true
		})
	})
	if err != nil || len(abandoned.ClientIDs) == 0 {
		return next, err
	}

	maintain := mqtttable.Maintain{Limits: s.cfg.limits(), Shares: s.shares(), Abandoned: abandoned}
	_, err = replica.Submit(replica.AsNode(ctx, Name), s.deps.Replica, mqtttable.KindMaintain, record.Encode(&maintain))
	return abandoned.ClientIDs[0], err // the command may have stopped at its budget
}

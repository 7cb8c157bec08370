package mq

import (
	"context"
	"time"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/state"
)

// undecidedAfter is the age at which a prepared message has had its last check-back.
const undecidedAfter = queuetable.MaxAsked * queuetable.AskAfter * time.Millisecond

// undecidedNotices reports the topics with a prepared message that has outlasted its check-backs.
//
// The rule runs often, so it reads only as many of the oldest messages as one command may. The topics of later ones
// appear once those are decided.
func (s *Service) undecidedNotices(ctx context.Context) (notices []console.Notice) {
	view, err := s.view(ctx, true /* stale */)
	if err != nil {
		return nil
	}
	defer view.Release()

	topo := topology.Read(view)
	reported := map[string]bool{}
	rows := 0
	size := 0
	_ = queuetable.ScanPrepared(view, stored.ID{}, func(_ stored.ID, p queuetable.PreparedMessage) bool { // ListPrepared reports a damaged row
		prepared := fromUnixMillis(p.Time)
		isOverdue := s.clock.Now().Sub(prepared) > undecidedAfter
		if isOverdue && !reported[p.Topic] && p.IsAwaited(topo) {
			reported[p.Topic] = true
			notices = append(notices, undecidedNotice(p.Topic, prepared))
		}

		rows++
		size += len(p.Message)
		return rows < queuetable.MaxRowsPerCommand && size < state.CommandBudget
	})
	return notices
}

func undecidedNotice(topic string, oldest time.Time) console.Notice {
	return console.Notice{
		Code:     "prepared_undecided",
		Severity: console.Warn,
		Subject:  "topic " + topic,
		Since:    oldest.Truncate(time.Second),
		Text:     "The topic " + topic + " has prepared messages that their producer has neither committed nor rolled back",
		Remedy:   "Start the producer, or commit or roll back each message yourself",
		Link:     portalLink("topics", topic),
		Source:   auth.Resource{Service: "mq", Kind: "topic", Name: topic},
	}
}

package mq

import (
	"context"
	"fmt"
	"net/url"

	"nekoq/internal/bytesize"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/console"
)

// deadBudgetNotices reports the groups whose dead letters have used half of their budget, or all of it.
func (s *Service) deadBudgetNotices(ctx context.Context) (notices []console.Notice) {
	view, err := s.view(ctx, true /* stale */)
	if err != nil {
		return nil
	}
	defer view.Release()

	forEachNonEmptyGroup(view, func(g topology.NamedGroup, queue topology.Queue, count queuetable.Count) {
		usage := queuetable.DeadBudgetUsage(view, &queue, &g.Group, &count)
		if usage < queuetable.DeadBudgetWarning {
			return
		}

		subject := groupSubject(g.Queue, g.Name)
		budget := fmt.Sprintf("their budget of %s or %d messages", bytesize.Format(queuetable.DefaultDeadBytes), queuetable.DefaultDeadMessages)
		notice := console.Notice{
			Code:     "dead_letters_half_full",
			Severity: console.Warn,
			Subject:  subject,
			Text:     fmt.Sprintf("The dead letters of %s use %d%% of %s, at which it rejects publishes", subject, int(100*usage), budget),
			Remedy:   "Redrive or delete the dead letters, or set dead_max_messages and dead_max_bytes to drop the oldest",
			Link:     groupLink(g, url.Values{"show": {"dead"}}),
			Source:   queueSource(g.Queue),
		}
		if usage >= 1 {
			notice.Code = "dead_letters_full"
			notice.Severity = console.Bad
			notice.Text = fmt.Sprintf("The dead letters of %s have used up %s, and publishes routed to it are rejected", subject, budget)
		}
		notices = append(notices, notice)
	})
	return notices
}

// pinnedDeadLimitNotices reports the queues with dead letters whose limits no user has chosen.
func (s *Service) pinnedDeadLimitNotices(ctx context.Context) (notices []console.Notice) {
	reported := map[string]bool{}
	s.forEachNonEmptyGroup(ctx, func(g topology.NamedGroup, queue topology.Queue, count queuetable.Count) {
		if !queue.PinnedDeadLimits || count.Dead == 0 || reported[g.Queue] {
			return
		}
		reported[g.Queue] = true

		subject := groupSubject(g.Queue, "")
		notices = append(notices, console.Notice{
			Code:     "dead_limits_pinned",
			Severity: console.Warn,
			Subject:  subject,
			Text: "The " + subject + " still drops its oldest dead letters. They used over half of their budget at the upgrade, " +
				"which therefore made the previous default limits the queue's own settings",
			Remedy: "Redrive or delete the dead letters, then remove or change dead_max_messages, dead_max_bytes and dead_retention",
			Link:   portalLink("queues", g.Queue) + "?show=settings",
			Source: queueSource(g.Queue),
		})
	})
	return notices
}

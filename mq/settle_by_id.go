package mq

import (
	"context"
	"slices"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

// RetryByID makes retrying messages, delayed messages and dead letters ready.
func (s *Service) RetryByID(ctx context.Context, req *api.RetryRequest) (*api.SettledByID, error) {
	return s.settleByID(ctx, &queuetable.SettleByID{Queue: req.Queue, Group: req.Group}, req.IDs)
}

// RejectByID makes messages dead letters, unless a consumer has them.
func (s *Service) RejectByID(ctx context.Context, req *api.RejectRequest) (*api.SettledByID, error) {
	return s.settleByID(ctx, &queuetable.SettleByID{Queue: req.Queue, Group: req.Group, Reject: true, Reason: req.Reason}, req.IDs)
}

// settleByID lists the messages that it has skipped in the response. As in Settle, a request for one message fails instead.
func (s *Service) settleByID(ctx context.Context, settle *queuetable.SettleByID, rawIDs []string) (*api.SettledByID, error) {
	if len(rawIDs) == 0 {
		return nil, errs.Invalid("ids", 0, "1 to "+itoa(queuetable.MaxSettle)+" message IDs")
	}
	ids, err := parseIDs(rawIDs, queuetable.MaxSettle)
	if err != nil {
		return nil, err
	}

	settle.IDs = withoutRepeats(ids)
	outcomes, err := s.submitByID(ctx, *settle)
	if err != nil {
		return nil, err
	}
	blockers := s.findBlockers(ctx, settle, outcomes)

	resp := &api.SettledByID{}
	for i, outcome := range outcomes {
		id := formatID(settle.IDs[i])
		problem := explainOutcome(outcome, id, blockers[settle.IDs[i]])
		switch {
		case problem == nil:
			resp.Messages++
		case len(outcomes) == 1:
			return nil, problem.With(errs.Detail{Field: "ids", Value: id})
		default:
			resp.Skipped = append(resp.Skipped, api.SkippedMessage{ID: id, Code: string(problem.Code), Detail: problem.Message})
		}
	}
	return resp, nil
}

// submitByID returns the outcome for each ID. Large messages need several commands.
func (s *Service) submitByID(ctx context.Context, rest queuetable.SettleByID) (all queuetable.IDOutcomes, _ error) {
	for len(rest.IDs) > 0 {
		outcomes, _, err := replica.SubmitFor[queuetable.IDOutcomes](ctx, s.replica, queuetable.KindSettleByID, &rest)
		if err != nil {
			return nil, withProgress(err, uint64(len(all)), "handled", "repeat the request for the rest")
		}
		if end := slices.Index(outcomes, queuetable.IDOverBudget); end >= 0 {
			outcomes = outcomes[:end]
		}

		all = append(all, outcomes...)
		rest.IDs = rest.IDs[len(outcomes):]
		ctx = replica.Continued(ctx)
	}
	return all, nil
}

func withoutRepeats(ids []stored.ID) (distinct []stored.ID) {
	seen := map[stored.ID]bool{}
	for _, id := range ids {
		if !seen[id] {
			distinct = append(distinct, id)
		}
		seen[id] = true
	}
	return distinct
}

// findBlockers returns the ID of the blocker of each message that a retry has left unchanged because it is blocked.
// The applier cannot tell such a message from a ready one without reading all holds. The command has succeeded, so a
// failed read only leaves the response without that explanation.
func (s *Service) findBlockers(ctx context.Context, settle *queuetable.SettleByID, outcomes queuetable.IDOutcomes) map[stored.ID]string {
	if settle.Reject {
		return nil
	}
	view, err := s.view(ctx, true /* stale */)
	if err != nil {
		return nil
	}
	defer view.Release()

	group, err := findGroup(view, settle.Queue, settle.Group)
	if err != nil {
		return nil
	}
	statuses, err := queuetable.NewStatusReader(view, group.Number)
	if err != nil {
		return nil
	}

	blockers := map[stored.ID]string{}
	for i, outcome := range outcomes {
		if outcome != queuetable.IDUnchanged {
			continue
		}
		m, ok, _ := queuetable.GetQueued(view, group.Number, settle.IDs[i])
		if status := statuses.StatusOf(&m); ok && status.State == queuetable.Blocked {
			blockers[m.ID] = formatID(status.BlockedBy)
		}
	}
	return blockers
}

// explainOutcome returns why a message was skipped, or nil if it is where the user wants it.
func explainOutcome(outcome queuetable.IDOutcome, id, blocker string) *errs.Error {
	switch {
	case blocker != "":
		return errs.New(errs.FailedPrecond, "message %s is blocked by %s, which has the same ordering key; look at that message with peek", id, blocker)
	case outcome == queuetable.IDNotFound:
		return errs.New(errs.NotFound, "message %s not found: it was acknowledged or dropped, or never reached this consumer group", id)
	case outcome == queuetable.IDRunning:
		return errs.New(errs.FailedPrecond, "message %s is running; wait for its handler, or stop the consumer that has it", id)
	case outcome == queuetable.IDNoRoom:
		return errs.New(errs.QuotaExceeded, "the queue has no room for dead letter %s; consume messages, or raise its limit", id)
	}
	return nil
}

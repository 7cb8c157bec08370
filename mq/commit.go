package mq

import (
	"context"
	"slices"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// Finish commits or rolls back prepared messages. A commit above queuetable.MaxCommitBytes is split into
// several commands, in the order of the request's IDs.
func (s *Service) Finish(ctx context.Context, req *api.FinishRequest) (*api.Published, error) {
	if req.Outcome != "commit" && req.Outcome != "rollback" {
		return nil, errs.Invalid("outcome", req.Outcome, "commit or rollback")
	}
	ids, err := parseIDs(req.IDs, queuetable.MaxPublish)
	if err != nil {
		return nil, err
	}
	if len(ids) == 0 {
		return nil, errs.Invalid("ids", 0, "1 to "+itoa(queuetable.MaxPublish)+" ids")
	}
	if err := expectIDs(ctx, len(ids)); err != nil {
		return nil, err
	}

	distinct, index := queuetable.Distinct(ids)
	finish := queuetable.Finish{Topic: req.Topic, Commit: req.Outcome == "commit", IDs: distinct}
	if !finish.Commit {
		return s.finish(ctx, &finish)
	}

	committed, err := s.commit(ctx, &finish)
	if err != nil || len(distinct) == len(ids) {
		return committed, err
	}
	return expandDuplicates(committed, index), nil
}

// expandDuplicates converts the result for the distinct IDs into the response for a request that repeats
// some IDs. Each repetition is reported as a duplicate. index is the mapping from queuetable.Distinct.
func expandDuplicates(distinct *api.Published, index []int) *api.Published {
	resp, next := &api.Published{Revision: distinct.Revision, Unrouted: distinct.Unrouted}, 0
	for i, at := range index {
		resp.IDs = append(resp.IDs, distinct.IDs[at])
		first := at == next
		if first {
			next++
		}

		if !first || slices.Contains(distinct.DuplicatesAt, at) {
			resp.DuplicatesAt = append(resp.DuplicatesAt, i)
		} else if slices.Contains(distinct.UnroutedAt, at) {
			resp.UnroutedAt = append(resp.UnroutedAt, i)
		}
	}
	resp.Duplicates = len(resp.DuplicatesAt)
	return resp
}

// commit submits a commit, in parts if it is too large. A step of a transaction is never split.
func (s *Service) commit(ctx context.Context, f *queuetable.Finish) (*api.Published, error) {
	if len(f.IDs) == 1 || replica.IsStep(ctx) {
		return s.finish(ctx, f)
	}

	view, err := s.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	parts := queuetable.SplitCommit(view, f)
	view.Release()
	if len(parts) == 1 {
		return s.finish(ctx, f)
	}
	return s.commitParts(ctx, f.Topic, parts)
}

func (s *Service) finish(ctx context.Context, f *queuetable.Finish) (*api.Published, error) {
	res, err := replica.Submit(ctx, s.replica, queuetable.KindFinish, record.Encode(f))
	if err != nil {
		return nil, err
	}

	messages := 0
	if f.Commit {
		messages = len(f.IDs)
	}
	return decodePublishResult(res.Data, messages)
}

// commitParts commits the parts in order. No command carries the request ID, because none has the
// complete result. A retry therefore gets an error that names a message that is no longer prepared.
func (s *Service) commitParts(ctx context.Context, topic string, parts [][]stored.ID) (*api.Published, error) {
	ctx = replica.Continued(ctx)
	resp := &api.Published{}
	for _, ids := range parts {
		done := len(resp.IDs)
		part, err := s.finish(ctx, &queuetable.Finish{Topic: topic, Commit: true, IDs: ids})
		if err != nil {
			return nil, withProgress(err, uint64(done), "committed", "the first ones of the request")
		}

		resp.IDs, resp.Revision = append(resp.IDs, part.IDs...), part.Revision
		resp.Unrouted += part.Unrouted
		resp.Duplicates += part.Duplicates
		for _, at := range part.UnroutedAt {
			resp.UnroutedAt = append(resp.UnroutedAt, done+at)
		}
		for _, at := range part.DuplicatesAt {
			resp.DuplicatesAt = append(resp.DuplicatesAt, done+at)
		}
	}
	return resp, nil
}

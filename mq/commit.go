package mq

import (
	"context"
	"slices"

	"nekoq/mq/api"
	"nekoq/mq/internal/table"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// Finish commits prepared messages or rolls them back. A commit above table.MaxCommitBytes takes
// several commands, in the order of the IDs.
func (s *Service) Finish(ctx context.Context, r *api.FinishRequest) (*api.Published, error) {
	if r.Outcome != "commit" && r.Outcome != "rollback" {
		return nil, errs.Invalid("outcome", r.Outcome, "commit or rollback")
	}
	ids, err := parseIDs(r.IDs, table.MaxPublish)
	if err != nil {
		return nil, err
	}
	if len(ids) == 0 {
		return nil, errs.Invalid("ids", 0, "1 to "+text(table.MaxPublish)+" ids")
	}
	if err := expectIDs(ctx, len(ids)); err != nil {
		return nil, err
	}

	distinct, index := table.Distinct(ids)
	finish := table.Finish{Topic: r.Topic, Commit: r.Outcome == "commit", IDs: distinct}
	if !finish.Commit {
		return s.finish(ctx, &finish)
	}

	committed, err := s.commit(ctx, &finish)
	if err != nil || len(distinct) == len(ids) {
		return committed, err
	}
	return withRepeats(committed, index), nil
}

// withRepeats returns the response for a request that names IDs several times: each repetition is a
// duplicate. index is that of table.Distinct.
func withRepeats(distinct *api.Published, index []int) *api.Published {
	all, next := &api.Published{Revision: distinct.Revision, Unrouted: distinct.Unrouted}, 0
	for place, at := range index {
		all.IDs = append(all.IDs, distinct.IDs[at])
		first := at == next
		if first {
			next++
		}

		if !first || slices.Contains(distinct.DuplicatesAt, at) {
			all.DuplicatesAt = append(all.DuplicatesAt, place)
		} else if slices.Contains(distinct.UnroutedAt, at) {
			all.UnroutedAt = append(all.UnroutedAt, place)
		}
	}
	all.Duplicates = len(all.DuplicatesAt)
	return all
}

func (s *Service) commit(ctx context.Context, f *table.Finish) (*api.Published, error) {
	if len(f.IDs) == 1 || replica.IsStep(ctx) {
		return s.finish(ctx, f)
	}

	view, err := s.view(ctx, false)
	if err != nil {
		return nil, err
	}
	parts := table.SplitCommit(view, f)
	view.Release()
	if len(parts) == 1 {
		return s.finish(ctx, f)
	}
	return s.commitParts(ctx, f.Topic, parts)
}

func (s *Service) finish(ctx context.Context, f *table.Finish) (*api.Published, error) {
	res, err := replica.Submit(ctx, s.replica, table.KindFinish, record.Encode(f))
	if err != nil {
		return nil, err
	}

	messages := 0
	if f.Commit {
		messages = len(f.IDs)
	}
	return shownPublished(res.Data, messages)
}

// commitParts commits one part after the other. No part has the request ID, since no part has the
// whole result: a retry is told which message is no longer prepared.
func (s *Service) commitParts(ctx context.Context, topic string, parts [][]table.ID) (*api.Published, error) {
	ctx = replica.Continued(ctx)
	all := &api.Published{}
	for _, ids := range parts {
		done := len(all.IDs)
		part, err := s.finish(ctx, &table.Finish{Topic: topic, Commit: true, IDs: ids})
		if err != nil {
			return nil, afterProgress(err, uint64(done), "committed", "the first ones of the request")
		}

		all.IDs, all.Revision = append(all.IDs, part.IDs...), part.Revision
		all.Unrouted += part.Unrouted
		all.Duplicates += part.Duplicates
		for _, at := range part.UnroutedAt {
			all.UnroutedAt = append(all.UnroutedAt, done+at)
		}
		for _, at := range part.DuplicatesAt {
			all.DuplicatesAt = append(all.DuplicatesAt, done+at)
		}
	}
	return all, nil
}

package config

import (
	"cmp"
	"context"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// PublishDrafts atomically publishes the drafts of several items, or schedules them if req.At is set.
func (s *Service) PublishDrafts(ctx context.Context, req api.PublishDraftsRequest) (*api.Outcome, error) {
	if n := len(req.Items); n == 0 || n > api.MaxTogether {
		return nil, errs.Invalid("items", n, "1 to "+itoa(api.MaxTogether)+" items")
	}
	if err := checkText("comment", req.Comment); err != nil {
		return nil, err
	}
	verb := table.DoPublish
	if req.At != nil {
		if err := s.checkScheduleTime(*req.At); err != nil {
			return nil, err
		}
		verb = table.DoSchedule
	}

	ops := make([]table.Op, len(req.Items))
	for i := range req.Items {
		item := &req.Items[i]
		if err := item.Check(); err != nil {
			return nil, err
		}
		ops[i] = table.Op{Verb: verb, Address: item.Address, At: req.At, IfRevision: &item.Revision, Comment: req.Comment}
	}

	// A draft may be missing because this request is a retry, and its first attempt published the draft.
	// Propose such a request anyway, so that its request ID returns the first result.
	warnings := map[api.Address]string{}
	checkErr := s.checkDrafts(ctx, ops, warnings)
	missing := errs.Has(checkErr, errs.NotFound) || errs.Has(checkErr, errs.FailedPrecond)
	if checkErr != nil && (!missing || command.RequestIDFrom(ctx) == (command.RequestID{})) {
		return nil, checkErr
	}
	written, revision, err := s.write(ctx, ops...)
	if err != nil {
		return nil, err
	}

	out := &api.Outcome{Revision: revision}
	for i := range ops {
		action := "same"
		if i < len(written.Changed) && written.Changed[i] {
			action = "change"
		}
		out.Steps = append(out.Steps, api.Step{Address: ops[i].Address, Did: action, Warning: warnings[ops[i].Address]})
	}
	return out, nil
}

// checkDrafts validates each draft as if all the others were already published. It adds the stale ones to warnings.
func (s *Service) checkDrafts(ctx context.Context, ops []table.Op, warnings map[api.Address]string) error {
	v, err := s.view(ctx, false /* stale */)
	if err != nil {
		return err
	}
	defer v.Release()

	drafts, future := candidates{}, checkNotFuture(v, ops...)
	for i := range ops {
		addr := ops[i].Address
		row, err := existingRow(v, addr)
		if err != nil {
			return cmp.Or(future, err)
		}
		c, b, err := draftOf(v, &row)
		if err == nil && c.Secret { // decrypting makes one copy
			err = memory.Reserve(ctx, len(b)/memory.Copies)
		}
		if err == nil {
			b, err = decryptContent(s.keys, addr, &c, b)
		}
		if err != nil {
			return cmp.Or(future, err)
		}
		drafts[addr] = &selection{address: addr, content: c, bytes: b}
		if w, isStale := staleWarning(v, &row, whichDraft); isStale {
			warnings[addr] = w.Message
		}
	}

	for addr, draft := range drafts {
		if err := s.checkContent(ctx, v, addr, draft.content, draft.bytes, drafts); err != nil {
			return itemError(&api.Archived{Address: addr}, err)
		}
	}
	return future
}

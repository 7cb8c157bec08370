package config

import (
	"cmp"
	"context"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/state"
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
	ctx, err := withForce(ctx, req.Force)
	if err != nil {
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
	steps := make([]api.Step, len(ops))
	for i := range ops {
		steps[i] = api.Step{Address: ops[i].Address, Did: "same"}
	}
	checkErr := s.checkDrafts(ctx, ops, steps, req.AsSeen)
	missing := errs.Has(checkErr, errs.NotFound) || errs.Has(checkErr, errs.FailedPrecond)
	if checkErr != nil && (!missing || command.RequestIDFrom(ctx) == (command.RequestID{})) {
		return nil, checkErr
	}
	w, err := s.write(ctx, ops...)
	if err != nil {
		return nil, err
	}

	for i := range steps {
		if i < len(w.Changed) && w.Changed[i] {
			steps[i].Did = "change"
		}
	}
	return &api.Outcome{Revision: w.revision, Steps: steps, Problems: w.problems}, nil
}

// maxStepDiffs limits the diffs in an Outcome.
const maxStepDiffs = 64

// warnOfDrafts adds to the steps which releases the drafts undo, and which other contents become stale.
func (r staleReporter) warnOfDrafts(v *state.View, ops []table.Op, steps []api.Step) {
	diffs := 0
	for i := range ops {
		row, ok := indexOf(v).Item(ops[i].Address)
		if !ok {
			continue
		}
		w, isStale := staleWarning(v, row, table.WhichDraft)
		if !isStale {
			continue
		}

		if ops[i].Verb == table.DoPublish {
			w = asPublished(w)
		}
		steps[i].Warning = w.Message
		if diffs < maxStepDiffs && r.mayRead(row.Address) {
			steps[i].Diff = r.diffSince(v, row, w.Base)
			diffs++
		}
	}
	warnOfStaleAfter(v, ops, steps)
}

// checkDrafts validates each draft as if all the others were already published. It adds the warnings to steps.
func (s *Service) checkDrafts(ctx context.Context, ops []table.Op, steps []api.Step, asSeen bool) error {
	v, err := s.view(ctx, false /* stale */)
	if err != nil {
		return err
	}
	defer v.Release()

	drafts, future := candidates{}, checkNotFuture(v, ops...)
	rows := make([]*table.Row, len(ops))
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
		rows[i] = &row
	}

	reviews := newReviewSet(s, v)
	if asSeen {
		if err := checkAsSeen(ctx, reviews, rows...); err != nil {
			return err
		}
		if err := checkNoneMissing(ctx, reviews, rows); err != nil {
			return err
		}
	}

	for addr, draft := range drafts {
		if err := s.checkContent(ctx, v, addr, draft.content, draft.bytes, drafts); err != nil {
			return itemError(&api.Archived{Address: addr}, err)
		}
	}
	staleReporter{ctx, s}.warnOfDrafts(v, ops, steps)
	return future
}

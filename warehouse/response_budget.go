package warehouse

import (
	"context"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/warehouse/internal/table"
)

// responseBudget tracks the memory of one response while it is being built.
type responseBudget struct {
	s       *Service
	ctx     context.Context
	account *memory.Account // holds the memory until the response is sent
	used    int64
	shared  int64 // bytes counted in userShares.responseBytes
}

func (s *Service) newResponseBudget(ctx context.Context) responseBudget {
	return responseBudget{s: s, ctx: ctx, account: memory.FromContext(ctx)}
}

// budgetStep is the unit in which responses draw on the node's shared budget. A response no larger than
// this does not draw on it.
const budgetStep = 1 << 20

// reserve accounts for n more bytes, or releases bytes if n is negative. It fails if this response would
// exceed MaxAnswerBytes, if all responses together would exceed twice that and the user's are not small,
// or if the request's memory account rejects it.
func (b *responseBudget) reserve(n int64) error {
	b.used += n
	limit := b.s.cfg.Load().MaxAnswerBytes
	if b.used > limit {
		b.used -= n
		return errs.New(errs.TooLarge,
			"response exceeds the limit of %d bytes (warehouse.max_answer_bytes); request fewer keys, set a limit, or request keys only", limit).
			With(errs.Detail{Field: errs.ResponseField, Limit: itoa(limit) + " bytes"})
	}

	if err := b.account.Reserve(b.ctx, n); err != nil {
		b.used -= n
		return err
	}

	if b.used <= b.shared+budgetStep {
		return nil
	}
	more := (b.used - b.shared) / budgetStep * budgetStep
	if total := b.s.shares.responseLimit(); !b.s.shares.responseBytes.Acquire(total.Max, b.user(), more) {
		b.used -= n
		return errs.New(errs.TooManyRequests,
			"too many large responses in progress: %s (twice warehouse.max_answer_bytes); try again, or request fewer keys",
			b.s.shares.responseBytes.Usage(total))
	}
	b.shared += more
	return nil
}

// release returns the response's part of the shared budget.
func (b *responseBudget) release() {
	if b.shared > 0 {
		b.s.shares.responseBytes.Release(b.user(), b.shared)
	}
}

func (b *responseBudget) user() string { return auth.FromContext(b.ctx).Name }

// query returns a table.Query on the view, restricted to the keys that the caller may list.
func (v *view) query(ctx context.Context) table.Query {
	q := table.Query{R: v.View, Meta: v.meta, Counts: table.FrozenCounts(v.View)}
	if visible := auth.SightOf(ctx, "warehouse", "kv"); visible != nil {
		q.Readable = make([]table.Bounds, len(visible.Names))
		for i, n := range visible.Names {
			q.Readable[i].Start = []byte(n.From)
			if n.To != "" {
				q.Readable[i].End = []byte(n.To)
			}
		}
	}
	return q
}

// scanErr returns the context's error if the context passed to Until cut a scan short, and err otherwise.
// An interrupted scan returns no error itself, so its partial result would look complete.
func (v *view) scanErr(err error) error {
	if ctxErr := v.Cut(); ctxErr != nil {
		return errs.From(ctxErr)
	}
	return err
}

package upload

import (
	"context"
	"slices"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// pruner deletes what no moment within keep_for needs. It puts nothing and waits for no upload, so it also works
// in a full store.
type pruner struct {
	*term
	retry backoff
	swept string // the name of the oldest full backup when everything before it was gone
}

func newPruner(t *term) *pruner {
	return &pruner{term: t, retry: backoff{minDelay: roundInterval}} // each attempt lists the store
}

func (p *pruner) step(ctx context.Context) error {
	return p.retry.do(func() error { return p.prune(ctx) })
}

func (p *pruner) prune(ctx context.Context) error {
	if !p.health.hasWorked(listing) {
		return errNotTried
	}
	if _, isDue := p.plan(ctx); !isDue {
		return nil
	}
	if p.isOnProbation() && !p.health.uploadsFail() {
		return errNotTried
	}

	// The plan must not rely on a full backup that was lost since the last check.
	if p.checker.checkNow(ctx) != nil {
		return errNotTried
	}
	plan, isDue := p.plan(ctx)
	if !isDue {
		return nil
	}

	for _, b := range plan.expired {
		if err := p.checker.expire(ctx, b); err != nil {
			_ = p.checker.checkNow(ctx) // to offer it again
			return err
		}
	}
	p.checker.expireBefore(plan.oldest)

	inUse, err := p.packages.recent(ctx)
	if err != nil {
		return err
	}
	if err := p.repo.Prune(ctx, plan.oldest, inUse); err != nil {
		return err
	}
	p.swept = plan.oldest.Name()
	return nil
}

// prunePlan says which full backups go, and which is then the oldest.
type prunePlan struct {
	expired []backuprepo.Base
	oldest  backuprepo.Base
}

// plan reports whether there is anything to do. Each term also looks once for what an interrupted prune has left.
func (p *pruner) plan(ctx context.Context) (_ prunePlan, isDue bool) {
	if v := p.judgeForks(); v.isOpen || v.isActive || p.mode(ctx) != state.SiteActive {
		return prunePlan{}, false
	}
	now := p.Clock.Now()
	cutoff := replica.RetentionTime(ctx, p.Replica, now).Add(-p.Policy().KeepFor)
	plan, ok := planPrune(p.catalog.survey(), cutoff, now)
	return plan, ok && (len(plan.expired) > 0 || plan.oldest.Name() != p.swept)
}

// planPrune returns false while no usable full backup is older than cutoff. What precedes the oldest one may then
// belong to a lost backup, which can return.
func planPrune(s survey, cutoff, now time.Time) (plan prunePlan, ok bool) {
	usable := s.restorable().Bases
	if len(usable) == 0 {
		return plan, false
	}

	// The first backup that stays may lack streams, which then come from older ones.
	first := backuprepo.Expired(usable, cutoff, now)
	_, oldest := s.searchStreams(usable[:first+1])
	plan.oldest = usable[oldest]
	for _, b := range slices.Concat(s.intact.Bases, s.unusable) {
		if b.Name() < plan.oldest.Name() {
			plan.expired = append(plan.expired, b)
		}
	}
	return plan, !plan.oldest.Time.After(cutoff)
}

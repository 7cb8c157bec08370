package upload

import (
	"context"
	"slices"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/leader"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

// Listing costs money. The end of the log is listed every pollInterval while it grows. A round also lists the
// packages and a few earlier pages of the log, so its cost does not grow with the log.
const (
	roundInterval = 30 * time.Second
	// requestTimeout is how long a request for the status waits for a round.
	requestTimeout = 3 * time.Second
	// requestPause is how long a round answers such requests, for each page that it has listed.
	requestPause = 500 * time.Millisecond
	// maxSurveyAge is how long the periods are offered while a check hangs.
	maxSurveyAge = 2 * time.Minute
)

// checker compares the store with what was uploaded to it. It reads only objects that are new or have changed,
// and that this leader has not put.
type checker struct {
	*term
	requests chan chan struct{} // each is closed after a round
	wake     leader.Signal
	tried    chan struct{} // is closed after the first check

	busy      clock.Mutex // guards the fields below
	bases     baseInventory
	pages     logInventory
	files     packageInventory
	losses    lossLedger
	foreignAt time.Time
	checkedAt time.Time
	checked   uint64 // the end of the log at checkedAt
	roundAt   time.Time
	freshFor  time.Duration // after roundAt
	err       error         // of the last check
}

// maxWaitingRequests limits the requests that wait for a round. Further ones get the last survey.
const maxWaitingRequests = 64

func newChecker(t *term) *checker {
	return &checker{term: t, requests: make(chan chan struct{}, maxWaitingRequests), wake: leader.NewSignal(), tried: make(chan struct{})}
}

// run checks the store until ctx ends.
func (c *checker) run(ctx context.Context) {
	c.step(ctx, false /* isRequested */)
	close(c.tried)

	loop := leader.Loop{Clock: c.Clock, Interval: uploadInterval, Signal: c.wake}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		var waiting []chan struct{}
		for range len(c.requests) {
			waiting = append(waiting, <-c.requests)
		}

		c.step(ctx, len(waiting) > 0)
		for _, done := range waiting {
			close(done)
		}
		return leader.Wait()
	})
}

// awaitFirst returns once the first check has ended, in any way.
func (c *checker) awaitFirst(ctx context.Context) {
	select {
	case <-c.tried:
	case <-ctx.Done():
	}
}

// Check brings the status up to date, unless that was just done or takes too long.
func (u *Uploader) Check(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	t, err := u.leading(ctx)
	if err != nil {
		return
	}

	done := make(chan struct{})
	select {
	case t.checker.requests <- done:
		t.checker.wake.Notify()
	default:
		return
	}

	select {
	case <-done:
	case <-ctx.Done():
	}
}

// step makes the check that is due, if any.
func (c *checker) step(ctx context.Context, isRequested bool) {
	c.busy.Lock()
	defer c.busy.Unlock()
	sinceRound := time.Since(c.roundAt)
	hasWork := c.err != nil || c.isOnProbation() || c.catalog.survey().logEnd != c.checked

	switch {
	case sinceRound >= roundInterval, isRequested && sinceRound >= c.freshFor:
		c.check(ctx, true /* round */)
	case hasWork && time.Since(c.checkedAt) >= pollInterval:
		c.check(ctx, c.err != nil)
	}
}

// checkNow lists the full backups and the end of the log, before a step that must not rely on an older listing.
func (c *checker) checkNow(ctx context.Context) error {
	c.busy.Lock()
	defer c.busy.Unlock()
	c.check(ctx, c.err != nil || c.roundAt.IsZero())
	return c.err
}

// check surveys the store and publishes the result. The caller holds busy.
func (c *checker) check(ctx context.Context, isRound bool) {
	start := time.Now()
	in := &inspector{term: c.term}
	c.err = c.survey(ctx, in, isRound)
	c.health.record(ctx, listing, c.err)

	c.checkedAt = time.Now()
	if isRound {
		c.roundAt = start
		c.freshFor = min(time.Duration(max(in.pages, 1))*requestPause, roundInterval)
	}
}

func (c *checker) survey(ctx context.Context, in *inspector, isRound bool) error {
	expected := c.catalog.beginCheck()
	now := c.Clock.Now()

	// A full backup is uploaded after its log and its packages, so they are listed after it.
	if err := c.bases.list(ctx, in, expected.intact.Bases); err != nil {
		return err
	}
	found := c.bases.survey()
	if err := c.pages.list(ctx, in, c.checked, found.intact.Newest().Index, isRound); err != nil {
		return err
	}
	if isRound {
		if err := c.files.list(ctx, in, c.bases.packages(), found.intact.Bases); err != nil {
			return err
		}
	}
	switch isFirst := expected.finishedAt.IsZero(); {
	case isFirst && len(found.intact.Bases) > 0:
		c.losses.floor = found.intact.Bases[0].Index
	case !isFirst && in.foundForeign:
		c.foreignAt = time.Now()
	}

	found.hasLog = c.Log != nil
	found.intact.Runs = c.pages.runs()
	found.logEnd = max(expected.logEnd, found.intact.Runs.End())
	found.checkedAt = c.pages.listedSince(now)
	found.foreignAt = c.foreignAt
	marked, err := c.repo.Forks(ctx)
	if err != nil {
		return err
	}
	seen := append(c.bases.forks(), c.pages.forks()...).Merged()
	found.forks = slices.Concat(seen, marked).Merged()

	lost, err := c.findLosses(ctx, in, expected, found)
	if err != nil {
		return err
	}

	found.finishedAt = time.Now()
	c.checked = found.logEnd
	c.catalog.finishCheck(found)
	verdict := c.judgeForks()
	c.health.setFindings(lost, verdict.describe(c.repo.Cluster))
	if len(seen) > 0 && verdict.isIncumbent {
		c.markForks(ctx, found.forks, marked)
	}
	return nil
}

// expire deletes a full backup. No check runs meanwhile, since it would report a loss.
func (c *checker) expire(ctx context.Context, b backuprepo.Base) error {
	c.busy.Lock()
	defer c.busy.Unlock()

	// A failed request may have deleted it all the same. Otherwise the next check finds it again.
	c.catalog.dropBase(b)
	c.bases.forget(b)
	return c.Store.Delete(ctx, c.repo.Path(b.Name()))
}

// expireBefore stops expecting what only the full backups before oldest needed.
func (c *checker) expireBefore(oldest backuprepo.Base) {
	c.busy.Lock()
	defer c.busy.Unlock()
	c.bases.forgetMissingBefore(oldest)
	c.pages.forgetBefore(oldest.Index)
	c.losses.floor = max(c.losses.floor, oldest.Index)
	c.gaps.forgetExpired(oldest, c.Clock.Now().Add(-c.Policy().KeepFor))
}

// isUnusable reports whether an object is missing, damaged, or encrypted with a key that this node lacks.
func isUnusable(err error) bool {
	return errs.Has(err, errs.Corrupt) || errs.Has(err, errs.NotFound) || errs.Has(err, errs.FailedPrecond)
}

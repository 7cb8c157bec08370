package recovery

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"nekoq/internal/backup/objectstore"
	"nekoq/services/errs"
)

const (
	// retryLimit is how long a store may fail without any progress.
	retryLimit = 5 * time.Minute
	// promotionRetryLimit is shorter, because the site is down meanwhile.
	promotionRetryLimit = 30 * time.Second
	// retryWarningInterval keeps a store that fails often from flooding the output.
	retryWarningInterval = 10 * time.Second
	// minOutage is how long a standby retries before its status says so.
	minOutage = time.Second
)

// OpenStore opens the store at a URL for a command. It outlasts temporary failures, and reports them.
func (t *Tool) OpenStore(url string) (objectstore.Store, error) {
	store, err := objectstore.Open(url, nil)
	if err != nil {
		return nil, err
	}
	return objectstore.WithRetries(store, objectstore.Retry{Limit: retryLimit, Notify: t.retryWarner()}), nil
}

// retryWhileFollowing makes the standby outlast failures of its store, which its status shows meanwhile.
func (s *standby) retryWhileFollowing(ctx context.Context) {
	notify := func(err error, failingFor time.Duration) {
		if err == nil || failingFor >= minOutage {
			_ = s.report(ctx, &s.storeErr, err) // the loops report a status that cannot be saved
		}
	}
	s.repo.Store = objectstore.WithRetries(s.repo.Store, objectstore.Retry{Limit: retryLimit, Notify: notify})
}

// retryWhilePromoting makes a promotion outlast brief failures of the store.
func (s *standby) retryWhilePromoting() {
	s.repo.Store = objectstore.WithRetries(s.repo.Store, objectstore.Retry{Limit: promotionRetryLimit, Notify: s.retryWarner()})
}

// retryWarner returns an objectstore.Retry.Notify that tells the user.
func (t *Tool) retryWarner() func(error, time.Duration) {
	warnings := rate.Sometimes{Interval: retryWarningInterval}
	warned := false
	return func(err error, failingFor time.Duration) {
		if err == nil {
			if warned {
				t.Warnf("the store works again")
			}
			warned = false
			return
		}

		warnings.Do(func() {
			warned = true
			if failingFor < time.Second {
				t.Warnf("retrying: %s", errs.From(err).Message)
			} else {
				t.Warnf("still retrying after %s: %s", failingFor.Round(time.Second), errs.From(err).Message)
			}
		})
	}
}

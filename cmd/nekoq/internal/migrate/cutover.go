package migrate

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/migration/api"
)

// cutOver moves the writes from the source to NekoQ, or leaves them with the source if it fails.
func (r *Run) cutOver(ctx context.Context, s Source) error {
	if r.phase() == api.Copying {
		if err := r.prepareFreeze(ctx, s); err != nil {
			return withAdvice(err, adviceResume)
		}
	}

	start := time.Now()
	if err := r.whileOwner(ctx, func(ctx context.Context, r *Run) error { return r.freezeAndVerify(ctx, s) }); err != nil {
		return r.thaw(ctx, s, err)
	}
	if err := r.SetPhase(ctx, api.Opening); err != nil {
		return r.thaw(ctx, s, err)
	}

	if err := r.open(ctx, s); err != nil {
		return err
	}
	r.Pause = time.Since(start)
	r.Notef("NekoQ is open after a pause of %s; switch the clients to it now", r.Pause.Round(time.Millisecond))
	return r.linger(ctx, s)
}

// prepareFreeze catches up, which keeps the pause short, and enters the phase Frozen if the report allows it.
func (r *Run) prepareFreeze(ctx context.Context, s Source) error {
	if err := r.whileOwner(ctx, s.Sync); err != nil {
		return err
	}
	if err := r.checkLeft(); err != nil {
		return err
	}
	if err := r.CheckRisks(); err != nil {
		return err
	}
	return r.SetPhase(ctx, api.Frozen)
}

func (r *Run) freezeAndVerify(ctx context.Context, s Source) error {
	r.Notef("freezing the source")
	if err := s.Freeze(ctx, r); err != nil {
		return err
	}
	if err := s.Sync(ctx, r); err != nil {
		return err
	}

	r.Notef("verifying the copy")
	if err := r.verify(ctx, s); err != nil {
		return err
	}
	return r.checkLeft()
}

// thaw returns the writes to the source after a failed cut-over, and returns the failure with advice. It waits
// for a source that is down. Each attempt needs NekoQ's confirmation, since another process may open it meanwhile.
func (r *Run) thaw(ctx context.Context, s Source, failure error) error {
	if errs.Has(failure, errs.StaleToken) {
		return failure
	}
	ctx = context.WithoutCancel(ctx) // the failure may be an interrupt

	var unconfirmed error
	announce := sync.OnceFunc(func() { r.Notef("thawing the source") })
	err := r.Retry(ctx, func() error {
		if unconfirmed = r.confirmFrozen(ctx); unconfirmed != nil {
			return unconfirmed
		}
		announce()
		return r.whileOwner(ctx, s.Thaw)
	})

	switch {
	case errs.Has(err, errs.StaleToken):
		return errTakenOver
	case unconfirmed != nil:
		return withAdvice(failure, "the source stays frozen, because NekoQ has not confirmed that it takes no writes; "+
			"once it responds, run --cut-over again or --abort")
	case err != nil:
		return withAdvice(failure, "the thaw failed too (%s), so %s", errs.From(err).Message, adviceFrozen)
	case r.SetPhase(ctx, api.Copying) != nil:
		return withAdvice(failure, "the source is thawed and takes writes; once NekoQ responds, run --cut-over again or --abort")
	}
	return withAdvice(failure, "the source is thawed and takes writes")
}

// confirmFrozen proves that no other process has taken over, and that a lost request to open cannot take effect.
func (r *Run) confirmFrozen(ctx context.Context) error { return r.SetPhase(ctx, api.Frozen) }

func (r *Run) open(ctx context.Context, s Source) error {
	accepted := len(r.Report.Left)
	err := r.Retry(ctx, func() error { return s.Open(ctx, r) })
	if err == nil {
		err = r.SetPhase(ctx, api.Open)
	}
	if err != nil {
		return withAdvice(err, "the copy is complete and the source stays frozen; run --cut-over again to open NekoQ")
	}

	if n := len(r.Report.Left) - accepted; n > 0 {
		return errs.New(errs.FailedPrecond, "NekoQ is open, but has lost a part of the verified copy, which the report names (%d); restore it from the source", n)
	}
	return nil
}

// resumeOpen finishes a cut-over that is past the point of no return.
func (r *Run) resumeOpen(ctx context.Context, s Source) error {
	if r.phase() == api.Opening {
		if err := r.open(ctx, s); err != nil {
			return err
		}
	}
	r.Notef("NekoQ is open; switch the clients to it now")
	if _, ok := s.(Lingerer); !ok {
		return nil
	}

	switch stopped, err := r.awaitSource(ctx, s); {
	case err != nil:
		return withAdvice(err, adviceLinger)
	case stopped:
		r.Notef("the source at %s has stopped", r.Address)
		return nil
	}
	return r.linger(ctx, s)
}

// awaitSource waits until the source responds or has stopped. Only refused connections prove the latter
// here, since a command that has never reached the source may just lack its CA or a route to it.
func (r *Run) awaitSource(ctx context.Context, s Source) (stopped bool, err error) {
	for start, refusedSince := time.Now(), time.Now(); ; {
		switch err = r.CheckSource(ctx, s); {
		case !errs.Has(err, errs.Unavailable):
			return false, err
		case errors.Is(err, syscall.ECONNREFUSED):
			if time.Since(refusedSince) >= refusedPeriod {
				return true, nil
			}
		case time.Since(start) >= r.Patience:
			return false, err
		default:
			refusedSince = time.Now()
		}

		r.Progress("retrying: %s", errs.From(err).Message)
		if !sleep.For(ctx, followPause) {
			return false, ctx.Err()
		}
	}
}

// CheckSource connects again, and fails if another source than the migration's has the address by now.
func (r *Run) CheckSource(ctx context.Context, s Copier) error {
	source, err := s.Identify(ctx, r)
	if err == nil && source != r.Record.Source {
		return errs.New(errs.FailedPrecond, "%s is the source %q, and not the migration's %q", r.Address, source, r.Record.Source)
	}
	return err
}

const adviceLinger = "NekoQ is open, but no longer renews the leases of the source's clients; unless the source has stopped, run --cut-over again"

func (r *Run) linger(ctx context.Context, s Source) error {
	lingerer, ok := s.(Lingerer)
	if !ok {
		return nil
	}

	r.ShowReport()
	r.Notef("stop the source once its clients have switched; until then this command renews their leases in NekoQ")
	if err := lingerer.Linger(ctx, r); err != nil {
		return withAdvice(err, adviceLinger)
	}
	return withAdvice(r.checkEqual(), "NekoQ is open, and lacks these late writes to the source")
}

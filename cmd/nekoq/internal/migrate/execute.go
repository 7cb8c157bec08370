package migrate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"nekoq/client"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/migration/api"
)

const (
	followPause       = 100 * time.Millisecond
	takeoverInterval  = time.Second
	ownerCheckTimeout = 5 * time.Second
)

var errTakenOver = errs.New(errs.StaleToken, "another command has taken over the migration")

// Execute does what the mode says.
func (r *Run) Execute(ctx context.Context, s Source) error {
	record, err := r.ReadRecord(ctx)
	if err == nil {
		err = r.use(ctx, record)
	}
	if err != nil {
		return err
	}

	// These work without the source, which may be gone.
	switch {
	case r.Mode == Abort:
		return r.abort(ctx, s)
	case r.Mode == CutOver && r.phase() == api.Opening:
		if err := r.Begin(ctx, r.Record.Source); err != nil {
			return err
		}
		return r.resumeOpen(ctx, s)
	}

	r.Source, err = r.identify(ctx, s)
	switch {
	case r.Mode == CutOver && r.phase() == api.Open && (err == nil || (errs.Has(err, errs.Unavailable) && r.Address == r.Record.Address)):
		return r.resumeOpen(ctx, s)
	case err != nil && r.phase() == api.Frozen:
		return withAdvice(err, adviceFrozen)
	case err != nil:
		return err
	case r.Mode == Verify:
		return r.verify(ctx, s)
	}
	return r.copy(ctx, s)
}

// identify connects to the source, and checks that it is the one of a migration in progress.
func (r *Run) identify(ctx context.Context, s Source) (string, error) {
	source, err := s.Identify(ctx, r)
	switch {
	case err != nil || r.Record == nil || r.Record.Source == source:
		return source, err
	case r.phase() == api.Open:
		return source, r.use(ctx, nil)
	}
	return "", errs.New(errs.FailedPrecond, "%s is the source %q, but the migration from %q at %s is in progress; finish that with --cut-over or --abort",
		r.Address, source, r.Record.Source, r.Record.Address)
}

// copy runs the modes that begin with an inspection. It writes nothing unless that succeeds.
func (r *Run) copy(ctx context.Context, s Source) error {
	if err := r.checkPhase(); err != nil {
		return err
	}
	err := s.Inspect(ctx, r)
	if err == nil {
		err = r.inspectCertificates(ctx)
	}
	if err == nil {
		err = r.inspectListener(ctx)
	}
	if err == nil && r.Mode == CutOver {
		err = r.checkLeft()
	}
	if err == nil && (r.Mode == Follow || r.Mode == CutOver) {
		err = r.CheckRisks()
	}
	if err != nil && r.phase() == api.Frozen {
		return withAdvice(err, adviceFrozen)
	}
	if err != nil || r.Mode == DryRun {
		return err
	}

	if err := r.Begin(ctx, r.Source); err != nil {
		return err
	}
	if err := r.checkPhase(); err != nil { // another process may have changed it
		return err
	}

	switch r.Mode {
	case CutOver:
		return r.cutOver(ctx, s)
	case Follow:
		return r.follow(ctx, s)
	}
	return withAdvice(r.whileOwner(ctx, s.Sync), adviceResume)
}

func (r *Run) checkPhase() error {
	switch phase := r.phase(); {
	case phase == api.Frozen && (r.Mode == Copy || r.Mode == Follow):
		return errs.New(errs.FailedPrecond, "a cut-over has begun; %s", adviceFrozen)
	case phase == api.Aborting && r.Mode != Abort:
		return errs.New(errs.FailedPrecond, "the copy is partly deleted; finish that with --abort")
	case phase == api.Opening:
		return errs.New(errs.FailedPrecond, "the cut-over is opening NekoQ, and cannot be undone; finish it with --cut-over")
	case phase == api.Open:
		return errs.New(errs.FailedPrecond, "the cut-over from %s is done, and the source is stale; docs/migrate/migrate-%s.md describes the way back. "+
			"To migrate it again, first run `nekoq migrate forget %s`", r.Record.Address, r.System, r.System)
	}
	return nil
}

// follow syncs until it is interrupted or another process takes over. It outlasts outages of both sides.
func (r *Run) follow(ctx context.Context, s Source) error {
	err := r.whileOwner(ctx, func(ctx context.Context, r *Run) (err error) {
		for err == nil {
			r.ShowReport()
			if err = s.Sync(ctx, r); isOutage(err) && ctx.Err() == nil {
				err = r.reconnect(ctx, s, err)
			}
			if !sleep.For(ctx, followPause) {
				return ctx.Err()
			}
		}
		return err
	})

	switch {
	case errs.Has(err, errs.StaleToken):
		r.Notef("%s", errTakenOver.Message)
		return nil
	case ctx.Err() != nil:
		return nil
	}
	return withAdvice(err, adviceResume)
}

// reconnect waits for the source after an outage. Another one may have its address by then.
func (r *Run) reconnect(ctx context.Context, s Source, outage error) error {
	sleep.For(ctx, time.Second)
	r.Progress("retrying: %s", errs.From(outage).Message)

	return r.Retry(ctx, func() error {
		_, err := r.identify(ctx, s)
		return err
	})
}

// whileOwner runs a step, and cancels it when another process takes over or access ends. Its writes are
// rejected anyway, but an idle step would not notice.
func (r *Run) whileOwner(ctx context.Context, step func(context.Context, *Run) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	token := r.Record.Token
	checkOwner := func() {
		ctx, stop := context.WithTimeout(ctx, ownerCheckTimeout)
		defer stop()
		switch record, err := r.ReadRecord(ctx); {
		case client.IsDenied(err):
			cancel(err)
		case err == nil && (record == nil || record.Token != token):
			cancel(errTakenOver)
		}
	}
	go func() {
		for sleep.For(ctx, takeoverInterval) {
			checkOwner()
		}
	}()

	err := step(ctx, r)
	if err != nil && r.phase() == api.Copying { // the cause may be a successor's freeze
		checkOwner()
	}
	if cause := context.Cause(ctx); err != nil && (errors.Is(cause, errTakenOver) || client.IsDenied(cause)) {
		return cause
	}
	return err
}

func (r *Run) verify(ctx context.Context, s Source) error {
	if err := s.Verify(ctx, r); err != nil {
		return err
	}
	return r.checkEqual()
}

func (r *Run) checkEqual() error {
	if n := len(r.Report.Differences); n > 0 {
		return errs.New(errs.FailedPrecond, "the source and NekoQ differ; the report names each difference (%d)", n)
	}
	return nil
}

func (r *Run) checkLeft() error {
	if n := len(r.Report.Left); n > 0 && !r.AllowPartial {
		return errs.New(errs.FailedPrecond, "the report names what would be left behind (%d); resolve that, or accept it with --allow-partial", n)
	}
	return nil
}

// CheckRisks fails if the report has risks that the operator has not accepted.
func (r *Run) CheckRisks() error {
	if n := len(r.Report.Risks); n > 0 && !r.AllowRisk {
		return errs.New(errs.FailedPrecond, "the report names risks (%d); resolve them, or accept them with --allow-risk", n)
	}
	return nil
}

// abort thaws the source, and deletes the copy and the record.
func (r *Run) abort(ctx context.Context, s Source) error {
	if r.Record == nil {
		r.Notef("no migration from %s is in progress", r.System)
		return nil
	}
	if err := r.checkPhase(); err != nil {
		return err
	}
	if err := r.Begin(ctx, r.Record.Source); err != nil {
		return err
	}

	if r.phase() == api.Frozen {
		if err := r.thawToAbort(ctx, s); err != nil {
			return err
		}
	}

	err := r.SetPhase(ctx, api.Aborting)
	if err == nil {
		err = r.discard(ctx, s)
	}
	if err == nil {
		_, err = client.Call(ctx, r.Client, &api.Delete, &api.DeleteRequest{System: r.System, Token: r.Record.Token})
	}
	if err != nil {
		return withAdvice(err, "run --abort again")
	}
	return r.use(ctx, nil)
}

// discard deletes the copy. A failure that every retry would repeat must not keep the migration in progress for good.
func (r *Run) discard(ctx context.Context, s Source) error {
	err := r.whileOwner(ctx, s.Discard)
	switch {
	case err == nil, isOutage(err), errs.Has(err, errs.StaleToken), ctx.Err() != nil:
		return err
	case !r.AllowPartial:
		return withAdvice(err, "--allow-partial keeps what cannot be deleted")
	}

	r.Report.Leave("copy", "", "a part of it stays in NekoQ, possibly with its users; delete it there: %s", errs.From(err).Message)
	return nil
}

func (r *Run) thawToAbort(ctx context.Context, s Source) error {
	_, err := r.identify(ctx, s)
	if err == nil {
		if err := r.confirmFrozen(ctx); err != nil {
			return withAdvice(err, adviceFrozen)
		}
		err = r.whileOwner(ctx, s.Thaw)
	}

	if err != nil && !r.AllowPartial {
		return withAdvice(err, "the source may still be frozen; run --abort again, or add --allow-partial to delete the copy without a thaw")
	}
	if err != nil {
		r.Notef("the source may still be frozen: %s", errs.From(err).Message)
	}
	return r.SetPhase(ctx, api.Copying)
}

// What an operator can do after a failure.
const (
	adviceResume = "the source still takes writes; run the command again to continue, or --abort to delete the copy"
	adviceFrozen = "the source may be frozen; run --cut-over again, or --abort to thaw it"
)

// withAdvice adds to an error how the two sides stand. A process that was replaced does not know that.
func withAdvice(err error, advice string, args ...any) error {
	if err == nil || errs.Has(err, errs.StaleToken) {
		return err
	}

	cause, ok := errors.AsType[*errs.Error](err)
	if errors.Is(err, context.Canceled) {
		cause = errs.New(errs.Canceled, "interrupted")
	} else if !ok {
		cause = errs.New(errs.CodeOf(err), "%v", err)
	}
	return errs.New(cause.Code, "%s; %s", cause.Message, fmt.Sprintf(advice, args...))
}

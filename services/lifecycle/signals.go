package lifecycle

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"

	"nekoq/services/errs"
)

// ErrForced is returned by Run if a second signal interrupted the shutdown. Components may still be
// running, so the caller should exit immediately.
var ErrForced = errs.New(errs.Canceled, "forced to stop by a second signal; components may not have shut down cleanly")

// RunSignals is Run with SIGTERM and SIGINT.
func RunSignals(ctx context.Context, g *Graph) error {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, os.Interrupt)
	defer signal.Stop(signals)
	return g.Run(ctx, signals)
}

// duplicateSignalWindow is the time within which a second signal is ignored as a duplicate. Supervisors
// and shells signal a process and then its group.
const duplicateSignalWindow = 250 * time.Millisecond

// Run starts the graph, waits for a signal, the end of ctx or a failure, and then drains and stops it. A
// second signal makes it return ErrForced immediately. Otherwise it returns the first failure or, if
// there was none, the result of Stop.
func (g *Graph) Run(ctx context.Context, signals <-chan os.Signal) error {
	runCtx, cancelRun := context.WithCancel(ctx)
	defer cancelRun()
	stopCtx, force := context.WithCancel(context.WithoutCancel(ctx))
	defer force()
	finished := make(chan error, 1)

	go func() {
		err := g.Start(runCtx)
		if err == nil {
			select {
			case <-runCtx.Done():
			case <-g.watchCtx.Done(): // a component failed, and shutdown has begun
			}
		}
		stopErr := g.Stop(stopCtx)
		switch {
		case err != nil && !(errs.Has(err, errs.Canceled) && runCtx.Err() != nil):
			finished <- err
		case g.componentFailure() != nil:
			finished <- g.componentFailure()
		default:
			finished <- stopErr
		}
	}()

	// The first signal starts a graceful shutdown, and the second aborts it.
	var firstSignalAt time.Time
	for {
		select {
		case err := <-finished:
			return err
		case s := <-signals:
			if !firstSignalAt.IsZero() && time.Since(firstSignalAt) < duplicateSignalWindow {
				continue
			}
			if !firstSignalAt.IsZero() {
				g.opts.Logger.Warn("second signal: stopping immediately", "signal", s.String())
				force()
				return ErrForced
			}
			firstSignalAt = time.Now()
			g.opts.Logger.Info("shutting down; a second signal forces an immediate stop", "signal", s.String())
			cancelRun()
		}
	}
}

// componentFailure returns Cause if it is a component's *Failure, and nil otherwise.
func (g *Graph) componentFailure() error {
	if f, ok := errors.AsType[*Failure](g.Cause()); ok {
		return f
	}
	return nil
}

package server

import (
	"errors"
	"os"
	"os/signal"
	"syscall"

	"nekoq/configs"
	"nekoq/services/errs"
)

// followHangups reads the settings again at each SIGHUP, until the function that it gives
// is called. A terminal that is closed sends it too: the node goes on.
func (a *App) followHangups() (stop func()) {
	signals, done := make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(signals, syscall.SIGHUP)
	go func() {
		defer close(done)
		for range signals {
			a.readSettings()
		}
	}()
	return func() {
		signal.Stop(signals)
		close(signals)
		<-done
	}
}

// readSettings takes over what it can, and tells the log.
func (a *App) readSettings() {
	a.tls.Reload()
	if a.deps.Settings == nil {
		return
	}
	next, err := a.deps.Settings()
	if err == nil {
		var taken, restart []string
		if taken, restart, err = a.reload(next); err == nil {
			a.refreshKeys(&next.Config)
			a.log.Info("SIGHUP: settings reloaded", "taken_over", taken, "need_a_restart", restart)
			return
		}
	}
	a.log.Error("SIGHUP: invalid settings, nothing was changed: " + describe(err))
}

func describe(err error) string {
	if problems, ok := errors.AsType[configs.Problems](err); ok {
		return problems.Error()
	}
	return errs.From(err).Message
}

// Reload takes over the settings that need no restart, and names the others that differ
// from those in force. On an error nothing has changed.
func (a *App) Reload(next configs.Config) (taken, restart []string, err error) {
	return a.reload(&configs.Loaded{Config: next})
}

func (a *App) reload(next *configs.Loaded) (taken, restart []string, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	settings, taken, restart := a.settings.TakeOver(next)
	if err := settings.Validate(); err != nil { // together with what needs a restart
		return nil, nil, err
	}
	if err := a.tele.SetLevel(settings.Telemetry.LogLevel); err != nil {
		return nil, nil, err
	}

	a.settings = settings
	a.http.SetConfig(settings.HTTP)
	a.outgoing.SetConfig(settings.Outgoing)
	a.doors.Rates.SetConfig(settings.Limits)
	for _, reload := range a.reloads {
		reload(&settings.Config)
	}
	return taken, restart, nil
}

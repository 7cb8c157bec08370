package api

import (
	"slices"
	"strings"
	"time"

	"nekoq/services/errs"
	"nekoq/services/operation"
)

// StopSpec says how the processes of an app are stopped.
type StopSpec struct {
	Signal string             `json:"signal,omitempty" maxBytes:"16" doc:"Signal that asks the processes of the app to end: SIGTERM (the default), SIGINT, SIGQUIT, SIGHUP, SIGUSR1, SIGUSR2, SIGWINCH or SIGKILL. The prefix SIG is optional."`
	Grace  operation.Duration `json:"grace,omitempty" doc:"Time between that signal and SIGKILL, 1ms to 24h. Defaults to 10s."`

	MainFirst bool `json:"main_first,omitempty" doc:"Signal no other process while the main process runs. Use it for a shell script that keeps its program running for a while after the signal."`
}

var stopSignals = []string{"SIGTERM", "SIGINT", "SIGQUIT", "SIGHUP", "SIGUSR1", "SIGUSR2", "SIGWINCH", "SIGKILL"}

// SignalName returns the full name of the signal, such as SIGTERM.
func (s StopSpec) SignalName() string {
	if s.Signal == "" {
		return "SIGTERM"
	}
	return "SIG" + strings.TrimPrefix(strings.ToUpper(s.Signal), "SIG")
}

func (s *AppSpec) validateStop() error {
	switch {
	case len(s.Command) == 0 && s.Stop != StopSpec{}:
		return errs.Invalid("command", "", "a program to run: stop needs one")
	case !slices.Contains(stopSignals, s.Stop.SignalName()):
		return errs.Invalid("stop.signal", s.Stop.Signal, "one of "+strings.Join(stopSignals, ", "))
	case s.Stop.Grace == 0:
		return nil
	}
	return checkDuration("stop.grace", s.Stop.Grace, time.Millisecond, 24*time.Hour)
}

package api

import (
	"cmp"
	"time"

	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Limits of the output of a before_release command.
const (
	MaxHookOutputBytes = 4 << 10  // that a release keeps
	MaxHookReportBytes = 64 << 10 // that an agent sends; more, so that a secret at the cut is recognised
)

// HookSpec is a command that runs once for each release, on one host, before any host changes.
type HookSpec struct {
	Command []string           `json:"command" maxCount:"256" maxBytes:"4096" maxTotalBytes:"65536" doc:"Program and arguments. It runs with the package, environment and user of the new release."`
	Timeout operation.Duration `json:"timeout,omitempty" doc:"Time limit, 1s to 24h. Defaults to 10m."`
}

func (h *HookSpec) withDefaults() *HookSpec {
	if h == nil {
		return nil
	}
	return &HookSpec{Command: h.Command, Timeout: cmp.Or(h.Timeout, operation.Duration(10*time.Minute))}
}

func (s *AppSpec) validateHook() error {
	hook := s.BeforeRelease
	switch {
	case hook == nil:
		return nil
	case len(s.Command) == 0:
		return errs.Invalid("command", "", "a program to run: before_release needs one")
	case len(hook.Command) == 0:
		return errs.Invalid("before_release.command", "", "a program and its arguments")
	}

	if err := s.validateCommand("before_release.command", hook.Command); err != nil {
		return err
	}
	return checkDuration("before_release.timeout", hook.Timeout, time.Second, 24*time.Hour)
}

// HookRun is the run of a release's before_release command.
type HookRun struct {
	State    string    `json:"state" enum:"queued,running,ok,failed,timed_out,lost,skipped" doc:"Progress or outcome. A lost command may have taken effect; a skipped one did not begin."`
	Host     string    `json:"host,omitempty" doc:"Host that was chosen for it."`
	Started  time.Time `json:"started,omitzero" doc:"When it was sent to the host."`
	Finished time.Time `json:"finished,omitzero" doc:"When its outcome was recorded."`
	Error    string    `json:"error,omitempty" doc:"Explanation of an outcome other than ok."`
	Output   string    `json:"output,omitempty" doc:"Last 4 KiB of its output, with secrets hidden. The app's log on the host has all of it."`
}

// HookReport claims a before_release command, or with an outcome ends it.
type HookReport struct {
	AppRef
	Incarnation uint64 `json:"incarnation" doc:"That of the task."`
	Release     uint64 `json:"release" doc:"Number of the release."`
	Claim       string `json:"claim" maxBytes:"64" doc:"Random token of one attempt to start the command. Only the first is accepted."`
	Outcome     string `json:"outcome,omitempty" maxBytes:"16" doc:"One of ok, failed, timed_out and lost."`
	Error       string `json:"error,omitempty" maxBytes:"1024" doc:"Explanation of an outcome other than ok."`
	Output      []byte `json:"output,omitempty" maxBytes:"65536" doc:"The end of the output."`
}

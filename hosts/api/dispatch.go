package api

import (
	"slices"
	"strings"
	"time"

	"nekoq/services/errs"
)

// Validate checks everything about a request that does not depend on the hosts.
func (r *DispatchRequest) Validate() error {
	// Each level of a tree takes time off the timeout.
	minTimeout := time.Second
	if len(r.Path) > 0 {
		minTimeout = 100 * time.Millisecond
	}
	if err := r.Selector.validate(); err != nil {
		return err
	}
	if err := r.Message.validate(); err != nil {
		return err
	}
	return r.Pacing.validate(minTimeout)
}

func (s *Selector) validate() error {
	narrowed := len(s.Hosts) > 0 || len(s.Labels) > 0
	switch {
	case !s.All && !narrowed:
		return errs.New(errs.InvalidArgument, "no hosts are selected; set all, hosts or labels").With(errs.Detail{Field: "hosts"})
	case s.All && narrowed:
		return errs.Invalid("all", true, "either all, or hosts and labels")
	}
	if err := checkNames("hosts", s.Hosts); err != nil {
		return err
	}
	return CheckLabels("labels", s.Labels)
}

func (m *Message) validate() error {
	if !m.IsCommand() {
		if m.Command != "" || len(m.Args) > 0 {
			return errs.Invalid("type", m.Type, "the type command when command or args are set; a processor takes input")
		}
		return CheckName("type", m.Type)
	}

	if len(m.Input) > 0 {
		return errs.New(errs.InvalidArgument, "input: a command takes no input; set args, or the type of a processor").
			With(errs.Detail{Field: "input"})
	}
	if i := slices.IndexFunc(m.Args, func(arg string) bool { return strings.Contains(arg, "\x00") }); i >= 0 {
		return errs.Invalid("args", m.Args[i], "text without NUL bytes")
	}
	return CheckName("command", m.Command)
}

func (p *Pacing) validate(minTimeout time.Duration) error {
	switch timeout, expire := time.Duration(p.Timeout), time.Duration(p.Expire); {
	case timeout != 0 && (timeout < minTimeout || timeout > MaxTimeout):
		return errs.Invalid("timeout", timeout, "1s to 24h")
	case expire < 0 || expire > MaxExpire:
		return errs.Invalid("expire", expire, "0 to 72h")
	case p.MaxFailed != nil && *p.MaxFailed < 0:
		return errs.Invalid("max_failed", *p.MaxFailed, "0 or more")
	case p.MaxFailed != nil && p.Batch == "":
		return errs.New(errs.InvalidArgument, "max_failed works only together with batch: without batches all hosts start at once").
			With(errs.Detail{Field: "max_failed"})
	case p.Batch == "":
		return nil
	}
	_, err := BatchSize("batch", p.Batch, 1)
	return err
}

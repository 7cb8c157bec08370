package table

import (
	"fmt"

	"nekoq/hosts/api"
	"nekoq/services/operation"
)

// The decisions about commands are pure functions. Appliers store their texts, which must not change.

// HaltReason returns why no further host may begin a command, or "".
func HaltReason(c *Command, spec *Spec) string {
	if c.Cancelled == "" && spec.MaxFailed >= 0 && c.failed() > spec.MaxFailed {
		return fmt.Sprintf("more than max_failed = %d hosts did not succeed", spec.MaxFailed)
	}
	return c.Cancelled
}

// failed returns the number of hosts that count towards Spec.MaxFailed.
func (m *Command) failed() int { return m.Done - m.Outcomes[api.OK] + m.ExtraFailures }

// decideTurn returns the next state of a result whose turn has come. host is nil if it was removed,
// and has open unfinished commands.
func decideTurn(res *Result, host *Host, open int, expired bool) Outcome {
	switch {
	case host == nil || host.Ref() != res.Host:
		return unreported(res, api.Skipped, "the host was removed or moved to another area")
	case res.Started == 0 && res.State == api.Queued && open >= maxOpenPerHost:
		why := fmt.Sprintf("the host has %d unfinished commands, which is the maximum", open)
		return Outcome{State: api.Refused, Code: api.CodeNotStarted, Error: why}
	case res.Started == 0 && host.Maintenance:
		return Outcome{State: api.Refused, Code: api.CodeMaintenance, Error: inMaintenance(host)}
	case host.Online:
		return Outcome{State: api.Running}
	case !expired:
		return Outcome{State: api.Waiting}
	}
	return unreported(res, api.Offline, "the host is offline")
}

// decideReturn returns the next state of a waiting result whose host has come online.
func decideReturn(c *Command, spec *Spec, expired bool) string {
	switch {
	case expired:
		return api.Offline
	case c.Running >= spec.BatchSize || HaltReason(c, spec) != "":
		return api.Queued
	case c.Running > 0 && spec.batchesClusters(): // it, or what runs, may be a cluster
		return api.Queued
	}
	return api.Running
}

// DecideBegin returns whether a host that was sent a command may begin it at a time.
func DecideBegin(c *Command, spec *Spec, res *Result, host *Host, now int64) api.Permit {
	left := spec.endsAt(res.Started) - now
	if spec.Paces(host) {
		left = spec.endsAt(now) - now
	}
	halt := HaltReason(c, spec)
	switch {
	case api.IsFinal(res.State):
		return api.Permit{Refusal: "the command has ended as " + res.State}
	case halt != "":
		return api.Permit{Refusal: halt}
	case host.Ref() != res.Host:
		return api.Permit{Refusal: "the host was moved to another area"}
	case host.Maintenance:
		return api.Permit{Refusal: inMaintenance(host)}
	case res.State != api.Running:
		return api.Permit{Wait: true}
	case missesStart(c, spec, now):
		return api.Permit{Refusal: MissedStart}
	case left <= 0:
		return api.Permit{Refusal: "the command reached the host after its deadline"}
	}
	return api.Permit{TimeLeft: operation.Duration(left)}
}

// MissedStart is the refusal for a host that asks to begin after Spec.StartBy.
const MissedStart = "the job's start_within has passed"

// missesStart reports whether it is too late to begin a command.
func missesStart(c *Command, spec *Spec, now int64) bool {
	return hasStartLimit(c, spec) && now > spec.StartBy
}

// hasStartLimit reports whether Spec.StartBy applies. Batches continue once a host may have executed the command.
func hasStartLimit(c *Command, spec *Spec) bool {
	executed := c.Done - c.Outcomes[api.Refused] - c.Outcomes[api.Offline] - c.Outcomes[api.Skipped]
	isUnderWay := spec.Batch != "" && executed > 0
	return spec.StartBy != 0 && !isUnderWay
}

// unreported returns an outcome without a report. If the command was sent to the host, it is lost instead.
func unreported(res *Result, outcome, why string) Outcome {
	if res.Started != 0 {
		outcome = api.Lost
		why += "; the command may have been executed"
	}
	return Outcome{State: outcome, Error: why}
}

func inMaintenance(host *Host) string {
	return "the host is in maintenance mode; end it with `nekoq host maintenance off " + host.Name + "`"
}

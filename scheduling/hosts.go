package scheduling

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"nekoq/internal/sleep"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Hosts is the part of the hosts service that jobs with a "hosts" target use.
type Hosts interface {
	// Check validates a target without dispatching it.
	Check(t *api.HostsTarget) error
	// AreasBelow returns the other areas that a target with this area reaches.
	AreasBelow(area string) []string
	// Dispatch starts a command for a rendered target and returns its ID. It is idempotent for a key.
	Dispatch(ctx context.Context, key string, t *api.HostsTarget) (command uint64, err error)
	// Follow calls fn with each host's result, including earlier results, and returns when every host has one.
	Follow(ctx context.Context, command uint64, fn func(HostResult)) error
	// Cancel skips the hosts that have not started the command.
	Cancel(ctx context.Context, command uint64) error
}

// HostResult is the outcome of a command on one host.
type HostResult struct {
	Host    string
	OK      bool
	Outcome string
	Error   string
	Output  string
	Late    bool // it has replaced an assumed outcome
	Missed  bool // the host was not ready to begin by HostAttempt.StartBy
}

// logText returns the lines for the run's log.
func (r HostResult) logText() string {
	outcome := r.Outcome
	if r.Late {
		outcome += ", reported late"
	}

	var text strings.Builder
	fmt.Fprintln(&text, strings.TrimSuffix(r.Host+": "+outcome+": "+r.Error, ": "))
	for line := range strings.Lines(r.Output) {
		fmt.Fprintf(&text, "%s| %s\n", r.Host, strings.TrimSuffix(line, "\n"))
	}
	return text.String()
}

const maxHostTimeout = 24 * time.Hour

var errHostsDisabled = errs.New(errs.ServiceOff, "service hosts is disabled on this node (services.hosts)")

// checkHostsTarget validates and authorizes a job's "hosts" target, if it has one.
func (s *Service) checkHostsTarget(ctx context.Context, r state.Reader, spec *api.JobSpec) error {
	t := spec.Target.Hosts
	invalid := func(field, text string) error {
		return errs.New(errs.InvalidArgument, "%s: %s", field, text).With(errs.Detail{Field: field})
	}

	switch {
	case t == nil:
		return nil
	case s.outside.Hosts == nil:
		return errHostsDisabled
	case (t.Command == "") == (t.Type == ""):
		return invalid("target.hosts", "specify either command or type")
	case spec.Routing != api.Routing{} && spec.Routing != api.Routing{Mode: "any"}:
		return invalid("routing", "not supported with the target hosts; choose hosts with its all, names or labels")
	case t.Area != "" && s.hasArea != nil && !s.hasArea(r, t.Area):
		return errs.Invalid("target.hosts.area", t.Area, "an existing area")
	}

	if err := s.outside.Hosts.Check(t); err != nil {
		return err
	}
	return s.authorizeTarget(ctx, &spec.Target)
}

// authorizeTarget checks that the caller has the permissions that a target needs.
func (s *Service) authorizeTarget(ctx context.Context, t *api.Target) error {
	return auth.Ask(ctx, s.auth, s.targetDemands(t))
}

// targetDemands returns the permissions that a target needs. Hosts are checked in each area that the
// job reaches, because a deny rule may name one below the target's.
func (s *Service) targetDemands(t *api.Target) []auth.Demand {
	needs := api.NeedsOfTarget(t)
	if t.Hosts != nil && t.Hosts.Area != "" && s.outside.Hosts != nil {
		below := *t.Hosts
		for _, below.Area = range s.outside.Hosts.AreasBelow(t.Hosts.Area) {
			needs = append(needs, api.NeedsOfTarget(&api.Target{Hosts: &below})...)
		}
	}
	return needs
}

// authorizeHostsBackfill requires the target's permissions for backfilling a job that runs on hosts,
// because a backfill chooses .Due, which may become an argument of the command.
func (s *Service) authorizeHostsBackfill(ctx context.Context, v *state.View, job uint32, head *table.Head) error {
	_, spec, err := readSpec(v, job, head.Version)
	if err != nil || spec.Target.Hosts == nil {
		return err
	}
	return s.authorizeTarget(ctx, &spec.Target)
}

// hostRules are the limits of an attempt on hosts that its definition does not tell.
type hostRules struct {
	isStrict     bool           // table.Head.StrictDefaults, for a definition that lacks bound_to_run
	startBy      table.Deadline // for hosts that were sent the command
	offlineUntil table.Deadline // ends the wait for offline hosts
}

func readHostRules(v *state.View, k table.RunKey, run *table.Run) (rules hostRules, err error) {
	head, _, err := table.ReadHead(v, k.Job)
	if err != nil {
		return rules, err
	}

	rules = hostRules{isStrict: head.StrictDefaults, startBy: table.Deadline{At: table.Never}}
	if run.Attempt-run.Losses == 1 { // retries have no deadline
		rules.startBy = head.Rules.StartWithinDeadline(run)
	}
	rules.offlineUntil, err = hostDeadline(v, k, run)
	return rules, err
}

// runOnHosts dispatches the command of a run and waits for its results.
func (ex *executor) runOnHosts(ctx context.Context, a *assignment, texts *rendered, timeout time.Duration) table.AttemptResult {
	hosts := ex.outside.Hosts
	if hosts == nil {
		return endingFromError(errHostsDisabled)
	}

	target := *a.spec.Target.Hosts
	target.Args, target.Input = texts.args, texts.body
	target.Timeout = cmp.Or(target.Timeout, operation.Duration(min(max(timeout, time.Second), maxHostTimeout)))
	expire, isShortened := limitExpire(time.Duration(target.Expire), a.hostRules.offlineUntil, millis(ex.clock.Now()))
	target.Expire = operation.Duration(expire)

	asJob := func(ctx context.Context) context.Context {
		return replica.AsNode(owner.NewContext(ctx, a.owner), "job/"+a.vars.Area+"/"+a.vars.Job)
	}

	// Cancelling the run does not interrupt these calls: a command whose ID is unknown cannot be cancelled.
	detached := func(call func(ctx context.Context) error) error {
		ctx, stop := context.WithTimeout(asJob(ex.ctx), leaderWaitTimeout)
		defer stop()
		return ex.retryTransient(ctx, func() error { return call(ctx) })
	}

	var command uint64
	err := detached(func(ctx context.Context) (err error) {
		command, err = ex.commandFor(ctx, a, &target, timeout)
		return err
	})
	switch {
	case err != nil && (isTransient(err) || ex.ctx.Err() != nil):
		return table.AttemptResult{Outcome: table.Lost, Reason: reasonOf(err)}
	case err != nil:
		return endingFromError(err)
	}

	log := &lineWriter{bytesLeft: ex.cfg.Load().MaxAnswer, write: func(text string) { ex.appendLog(a.key, a.run.Attempt, text) }}
	defer log.flush()
	fmt.Fprintf(log, "command %d\n", command)

	var results hostResults
	follow := func() error {
		return hosts.Follow(asJob(ctx), command, func(r HostResult) {
			if results.add(r) {
				fmt.Fprint(log, r.logText())
			}
		})
	}
	err = ex.retryTransient(ctx, follow)
	if err == nil && len(results.failed()) > 0 { // a host may have reported late, while others were still running
		err = ex.retryTransient(ctx, follow)
	}

	end := results.ending(command)
	if err == nil && isShortened && results.allOffline() {
		end.Outcome, end.Reason = table.Skipped, a.hostRules.offlineUntil.Reason()
	}
	if err == nil && results.missedStart() {
		end.Outcome, end.Reason = table.Skipped, a.hostRules.startBy.Reason()
	}
	if err == nil {
		return end
	}

	// If only this node is stopping, the command continues and another node follows it.
	if errors.Is(context.Cause(ctx), errRunCancelled) || errors.Is(ctx.Err(), context.DeadlineExceeded) {
		if err := detached(func(ctx context.Context) error { return hosts.Cancel(ctx, command) }); err != nil {
			fmt.Fprintf(log, "failed to cancel command %d: %s\n", command, reasonOf(err))
		}
	}
	end.Outcome, end.Reason = table.Lost, reasonOf(err)
	return end
}

// retryTransient retries an idempotent call until it has a definite result or ctx ends.
func (ex *executor) retryTransient(ctx context.Context, call func() error) error {
	for {
		err := call()
		if err == nil || !isTransient(err) {
			return err
		}
		if !sleep.On(ctx, ex.clock, retryDelay) {
			return err
		}
	}
}

func isTransient(err error) bool {
	return errs.From(err).Retryable() || errs.Has(err, errs.OutcomeUnknown) || errs.Has(err, errs.DeadlineExceeded)
}

// hostResults collects the latest result of each host, without its output.
type hostResults struct {
	latest map[string]HostResult
	order  []string
}

// add reports whether a result is news.
func (h *hostResults) add(r HostResult) bool {
	old, isKnown := h.latest[r.Host]
	if isKnown && old.Late == r.Late {
		return false
	}
	if h.latest == nil {
		h.latest = map[string]HostResult{}
	}
	if !isKnown {
		h.order = append(h.order, r.Host)
	}

	r.Output = ""
	h.latest[r.Host] = r
	return true
}

// Outcomes of hosts.
const (
	hostOffline = "offline" // it was never sent the command
	hostSkipped = "skipped" // it was not allowed to begin the command
	hostFailed  = "failed"  // it has executed the command
)

func (h *hostResults) allOffline() bool {
	wasOnline := func(host string) bool { return h.latest[host].Outcome != hostOffline }
	return len(h.order) > 0 && !slices.ContainsFunc(h.order, wasOnline)
}

// missedStart reports whether no host has begun the command, and some because it was too late.
func (h *hostResults) missedStart() (missed bool) {
	for _, r := range h.latest {
		if r.Outcome != hostSkipped && r.Outcome != hostOffline {
			return false
		}
		missed = missed || r.Missed
	}
	return missed
}

// failed names the hosts that are not ok, with their outcomes.
func (h *hostResults) failed() (failed []string) {
	for _, host := range h.order {
		if r := h.latest[host]; !r.OK {
			failed = append(failed, host+" ("+r.Outcome+")")
		}
	}
	return failed
}

// ending summarises the results. Its reason names as many failed hosts as fit. Attached clusters may
// succeed without any matching host, which fails the run.
func (h *hostResults) ending(command uint64) table.AttemptResult {
	failed := h.failed()
	end := table.AttemptResult{
		Outcome: table.Succeeded,
		Output:  fmt.Sprintf("command %d: %d of %d hosts ok", command, len(h.order)-len(failed), len(h.order)),
	}
	if len(h.order) == 0 {
		end.Outcome, end.Reason = table.Failed, fmt.Sprintf("no host matched command %d", command)
	}
	if len(failed) == 0 {
		return end
	}

	end.Outcome, end.Reason = table.Failed, fmt.Sprintf("command %d did not succeed on %s", command, failed[0])
	for i, host := range failed[1:] {
		if len(end.Reason)+len(host) > table.MaxOutput-len(", and 5000 more")-len(", ") {
			end.Reason += fmt.Sprintf(", and %d more", len(failed)-1-i)
			break
		}
		end.Reason += ", " + host
	}
	return end
}

package table

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The commands that run commands on hosts.
const (
	KindDispatch command.Kind = 0x6010 // Dispatch; the result is the Command
	KindResult   command.Kind = 0x6011 // Report
	KindExpire   command.Kind = 0x6012 // Deadline
	KindCancel   command.Kind = 0x6013 // Cancel; the result is the Command
	KindPrune    command.Kind = 0x6014 // CommandRef
)

// Limits that keep the appliers' work bounded.
const (
	// maxOpenPerHost bounds the commands that one change of a host starts or ends.
	maxOpenPerHost = 100
	// bytesPerWeight is the size of a result with both tails.
	bytesPerWeight = 2 * api.MaxTailBytes
	maxNoteBytes   = 220
)

// Dispatch starts a command.
type Dispatch struct {
	Spec  Spec
	Hosts []HostRef // in the order of their names
}

// Fields is the stored form.
func (d *Dispatch) Fields(c *record.Codec) {
	d.Spec.fieldsWithoutOwner(c)
	record.List(c, &d.Hosts, record.Struct[HostRef])
	if c.Since(clusterversion.Owners, !d.Spec.Owner.IsZero() || d.Spec.isAttempt()) {
		d.Spec.Owner.Fields(c)
	}
	if c.Since(clusterversion.LateResults, d.Spec.isAttempt()) {
		d.Spec.attemptFields(c)
	}
	d.Spec.taggedFields(c)
}

// Report is the outcome of a command on a host.
type Report struct {
	Command uint64
	Host    string
	Outcome Outcome

	// ExtraFailures is how many hosts of a paced cluster have failed besides the one that its Outcome counts as.
	ExtraFailures int
}

// Fields is the stored form.
func (r *Report) Fields(c *record.Codec) {
	c.Uint(&r.Command)
	c.String(&r.Host)
	r.Outcome.Fields(c)
	record.Tagged(c, 452, clusterversion.PacedClusters, &r.ExtraFailures, record.Int[int])
}

// CommandRef names a command.
type CommandRef struct{ ID uint64 }

// Fields is the stored form.
func (r *CommandRef) Fields(c *record.Codec) { c.Uint(&r.ID) }

// Cancel skips the hosts that have not started a command.
type Cancel struct {
	ID     uint64
	Reason string // empty if a user has asked for it
}

// Fields is the stored form.
func (p *Cancel) Fields(c *record.Codec) {
	c.Uint(&p.ID)
	if c.Since(clusterversion.Owners, p.Reason != "") {
		c.String(&p.Reason)
	}
}

func registerCommands(reg *state.Registry) {
	reg.Table(Specs, "host_command_specs")
	reg.Table(Commands, "host_commands")
	reg.Table(Results, "host_results")
	reg.Table(Outcomes, "host_outcomes")
	reg.Table(Open, "host_open_results")
	reg.Table(CommandKeys, "host_command_keys")
	reg.Table(CommandLoad, "host_command_load")
	reg.Table(Assumptions, "host_assumptions")
	reg.Table(Successes, "host_successes")

	reg.Handle(KindDispatch, "host_dispatch", clusterversion.Hosts, statetable.Decoded(applyDispatch))
	reg.Handle(KindResult, "host_result", clusterversion.Hosts, statetable.Decoded(applyResult))
	reg.Handle(KindExpire, "host_result_expire", clusterversion.Hosts, statetable.Decoded(applyExpire))
	reg.Handle(KindCancel, "host_command_cancel", clusterversion.Hosts, statetable.Decoded(applyCancel))
	reg.Handle(KindPrune, "host_command_prune", clusterversion.Hosts, statetable.Decoded(applyPrune))
	state.Payload[Dispatch](reg, KindDispatch)
	state.Payload[Report](reg, KindResult)
	state.Payload[Cancel](reg, KindCancel)
	reg.Audited(KindDispatch, KindCancel)
	reg.Essential(KindExpire, KindCancel, KindPrune)
	reg.Unaudited("the results of a command are its record, and the applier records a late one explicitly", KindResult, KindExpire, KindPrune)
	reg.OnRestored(endUnfinished)
	reg.OnClockBack(rewindDeadlines)
}

func applyDispatch(tx *state.Tx, p Dispatch) ([]byte, error) {
	if earlier, err := FindCommand(tx, p.Spec.DedupeKey); err != nil {
		return nil, err
	} else if earlier != nil {
		return record.Encode(earlier), nil
	}

	spec := record.Encode(&p.Spec)
	user, weight := chargedUser(tx, &p.Spec), len(p.Hosts)+len(spec)/bytesPerWeight
	if err := checkLoad(tx, user, weight); err != nil {
		return nil, err
	}

	e := execution{tx: tx, spec: &p.Spec, Command: &Command{
		ID: tx.Next(), Name: p.Spec.Message.Name(), Created: tx.Time(), Total: len(p.Hosts), Queued: len(p.Hosts), User: user,
	}}
	tx.Put(Specs, CommandKey(e.ID), spec)
	if p.Spec.DedupeKey != "" {
		tx.Put(CommandKeys, []byte(p.Spec.DedupeKey), CommandKey(e.ID))
	}
	for _, host := range p.Hosts {
		e.put(&Result{Host: host, Outcome: Outcome{State: api.Queued}})
	}
	e.addWeight(weight)

	noteDispatch(tx, e.Command, &p)
	return e.advance()
}

// chargedUser returns the value of Command.User. The command of a job counts for the job's owner.
func chargedUser(tx *state.Tx, spec *Spec) string {
	if !tx.AtLeastVersion(clusterversion.LimitShares) {
		return ""
	}
	return cmp.Or(spec.Owner.User, spec.Actor, auth.Anonymous)
}

// noteDispatch audits the command with its arguments, and each host that it goes to.
func noteDispatch(tx *state.Tx, c *Command, p *Dispatch) {
	id := "command " + strconv.FormatUint(c.ID, 10)
	what := fmt.Sprintf("arguments %+q", p.Spec.Message.Args)
	if !p.Spec.Message.IsCommand() {
		what = fmt.Sprintf("%d bytes of input", len(p.Spec.Message.Input))
	}

	// The audit log shortens long details, so long arguments take several records.
	for part := range slices.Chunk([]byte(what), maxNoteBytes) {
		tx.Note(state.Note{Kind: "command", Name: []byte(c.Name), Action: "run", Detail: id + ": " + string(part)})
	}
	for _, host := range p.Hosts {
		noteHost(tx, host.Area, host.Name, "run", id+" ("+c.Name+")")
	}
}

func applyResult(tx *state.Tx, p Report) ([]byte, error) {
	e, res, err := loadOpen(tx, p.Command, p.Host)
	switch {
	case err != nil:
		return nil, err
	case res == nil:
		return nil, applyLateResult(tx, &p)
	case !Accepts(res):
		return nil, nil
	}
	outcome, err := e.reported(&p)
	if err != nil {
		return nil, err
	}

	e.finish(res, outcome)
	e.ExtraFailures += p.ExtraFailures
	if e.spec.Origin != 0 { // no retry selects a host that the first command has succeeded on in time
		e.recordSuccess(res)
	}
	e.addWeight(len(outcome.Children) / bytesPerWeight)
	_, err = e.advance()
	return nil, err
}

// Accepts reports whether a host may still report on a result: it is not final, and was sent.
func Accepts(res *Result) bool { return !api.IsFinal(res.State) && res.Started != 0 }

// applyExpire handles a deadline that the leader saw pass, unless the result has moved on since.
func applyExpire(tx *state.Tx, p Deadline) ([]byte, error) {
	current, err := statetable.Get[Deadline](tx, Open, hostKey(p.Host, p.Command))
	if err != nil || current == nil || *current != p {
		return nil, err
	}
	e, res, err := loadOpen(tx, p.Command, p.Host)
	if err != nil {
		return nil, err
	}
	host, err := GetHost(tx, p.Host)
	if err != nil {
		return nil, err
	}

	switch renewed := e.spec.endsAt(tx.Time()); {
	case p.Running && host.Online && e.spec.Paces(host) && renewed > tx.Time():
		// The cluster enforces the timeout on each of its hosts, and then reports.
		e.open(res, api.Running, renewed)
		e.Running++
	case p.Running && host.Online:
		e.assume(res, Outcome{State: api.TimedOut, Error: "the host sent no result by the deadline"})
	case p.Running && !e.expired():
		e.wait(res) // the host's journal prevents a second execution
	default:
		e.giveUp(res, api.Offline, "the host is offline")
	}
	_, err = e.advance()
	return nil, err
}

func applyCancel(tx *state.Tx, p Cancel) ([]byte, error) {
	e, err := loadExecution(tx, p.ID)
	if err != nil {
		return nil, err
	}

	why := cmp.Or(p.Reason, "the command was cancelled")
	if e.Running > 0 && e.Cancelled == "" && upgraded(tx) {
		e.Cancelled = why // a host that was sent the command may not have begun it
	} else if e.Done+e.Running == e.Total {
		return record.Encode(e.Command), nil
	}

	if err := e.skipRest(why); err != nil {
		return nil, err
	}
	tx.Note(state.Note{Kind: "command", Name: []byte(e.Name), Action: "cancel", Detail: "command " + strconv.FormatUint(e.ID, 10)})
	return e.advance()
}

// resumeResults continues the commands that waited for a host.
func resumeResults(tx *state.Tx, host string) error {
	return eachOpenResult(tx, host, func(e *execution, res *Result) error {
		if res.State != api.Waiting {
			return nil
		}
		return e.resume(res)
	})
}

// abandonResults ends the commands of a host that was removed.
func abandonResults(tx *state.Tx, host string) error {
	err := eachOpenResult(tx, host, func(e *execution, res *Result) error {
		e.giveUp(res, api.Skipped, "the host was removed")
		return nil
	})
	if err != nil {
		return err
	}
	return abandonAssumptions(tx, host)
}

func eachOpenResult(tx *state.Tx, host string, fn func(*execution, *Result) error) error {
	var ids []uint64
	if err := ScanOpen(tx, host, func(d *Deadline) {
		ids = append(ids, d.Command)
	}); err != nil {
		return err
	}

	for _, id := range ids {
		e, res, err := loadOpen(tx, id, host)
		if err != nil {
			return err
		}
		if err := fn(e, res); err != nil {
			return err
		}
		if _, err := e.advance(); err != nil {
			return err
		}
	}
	return nil
}

// endUnfinished keeps a restored cluster from continuing the commands in its backup, which may be
// older than the journals of the hosts.
func endUnfinished(tx *state.Tx, r *state.Restoration) error {
	if r.Lossless {
		return nil
	}

	var ids []uint64
	err := ScanCommands(tx, nil, func(c *Command) bool {
		if c.Finished == 0 {
			ids = append(ids, c.ID)
		}
		return true
	})
	if err != nil {
		return err
	}

	lost := Outcome{State: api.Lost, Error: "the cluster was restored from a backup; the command may have been executed"}
	for _, id := range ids {
		e, err := loadExecution(tx, id)
		if err != nil {
			return err
		}
		err = ScanResults(tx, id, "", func(res *Result) bool {
			switch {
			case api.IsFinal(res.State):
			case tx.Time()-e.Created < int64(api.KeepCommands):
				e.assume(res, lost)
			default: // the host's journal may have forgotten the command, so it is not asked
				e.finish(res, lost)
			}
			return true
		})
		if err != nil {
			return err
		}
		if _, err := e.advance(); err != nil {
			return err
		}
	}
	return nil
}

// OldestFinished returns the finished command that expires next, or nil.
func OldestFinished(r state.Reader) (oldest *Command, err error) {
	return oldestFinishedExcept(r, nil)
}

func oldestFinishedExcept(r state.Reader, spared map[string]bool) (oldest *Command, err error) {
	err = statetable.Scan(r, Commands, nil, nil, func(_ []byte, c Command) bool {
		if c.Finished != 0 && !spared[c.User] {
			oldest = &c
		}
		return oldest == nil
	})
	return oldest, err
}

// applyPrune deletes a finished command.
func applyPrune(tx *state.Tx, p CommandRef) ([]byte, error) {
	e, err := loadExecution(tx, p.ID)
	if err != nil || e.Finished == 0 {
		return nil, err
	}

	if err := e.pruneAssumptions(); err != nil {
		return nil, err
	}
	for _, t := range []state.TableID{Specs, Commands, Results, Outcomes, Successes} {
		statetable.DeleteRange(tx, t, CommandKey(p.ID), CommandKey(p.ID+1))
	}
	if e.spec.DedupeKey != "" {
		tx.Delete(CommandKeys, []byte(e.spec.DedupeKey))
	}
	addLoad(tx, e.User, -e.Weight)
	return nil, nil
}

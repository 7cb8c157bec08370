package table

import (
	"fmt"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A host that stays silent gets the outcome timed_out or lost. That is an assumption, which the host's
// report replaces whenever it arrives. A command and its retries share an origin, the ID of the first of
// them. None of them begins on a host while another is running or has an assumed outcome there, or after its success.

// The tables of late results.
const (
	Assumptions state.TableID = 0x18a // hostKey(host, ID) → Assumption
	Successes   state.TableID = 0x18b // origin, host → Success
)

// Assumption is a row of Assumptions: a command whose outcome on a host is not the host's own report.
type Assumption struct{ Command, Origin uint64 }

// Fields is the stored form.
func (a *Assumption) Fields(c *record.Codec) {
	c.Uint(&a.Command)
	c.Uint(&a.Origin)
}

// Success is a row of Successes: a command that has succeeded on a host late, or as a retry.
type Success struct {
	Command uint64
	Late    bool
}

// Fields is the stored form.
func (s *Success) Fields(c *record.Codec) {
	c.Uint(&s.Command)
	c.Bool(&s.Late)
}

// ScanAssumptions calls fn for the assumed outcomes of a host, oldest first.
func ScanAssumptions(r state.Reader, host string, fn func(*Assumption)) error {
	start, end := ownedRange(host)
	return statetable.Each(r, Assumptions, start, end, fn)
}

func isAssumed(r state.Reader, id uint64, host string) bool {
	_, ok := r.Get(Assumptions, hostKey(host, id))
	return ok
}

// isUnknown reports whether an outcome leaves open what the command has done.
func (o *Outcome) isUnknown() bool {
	return (o.State == api.TimedOut || o.State == api.Lost) && o.ExitStatus == nil
}

// AcceptsLate reports whether a host's report of an outcome replaces a final result.
func AcceptsLate(r state.Reader, id uint64, res *Result, host *Host, outcome string) bool {
	switch {
	case r.ClusterVersion() < clusterversion.LateResults || !res.isUnknown():
		return false
	case host.Revision != res.Host.Revision: // another machine may have the name now
		return false
	case outcome == api.OK || outcome == api.Failed: // Assumptions lacks the outcomes from before the upgrade
		return true
	}
	return isAssumed(r, id, host.Name)
}

// assume ends a result without a report, and expects one if the host may have executed the command.
func (e *execution) assume(res *Result, outcome Outcome) {
	e.finish(res, outcome)
	if !outcome.isUnknown() || !e.tx.AtLeastVersion(clusterversion.LateResults) {
		return
	}
	host, _ := statetable.Get[Host](e.tx, Hosts, []byte(res.Host.Name)) // its other readers report a corrupt row
	if host == nil || host.Revision != res.Host.Revision {
		return
	}

	assumption := Assumption{Command: e.ID, Origin: e.spec.OriginOf(e.ID)}
	e.tx.Put(Assumptions, hostKey(res.Host.Name, e.ID), record.Encode(&assumption))
	e.Assumed++
	WakeAgent(e.tx, res.Host.Name)
}

// dropAssumption stops expecting a host's report.
func (e *execution) dropAssumption(host string) {
	if isAssumed(e.tx, e.ID, host) {
		e.tx.Delete(Assumptions, hostKey(host, e.ID))
		e.Assumed--
	}
}

// applyLateResult handles a report on a result that is final already.
func applyLateResult(tx *state.Tx, p *Report) error {
	res, err := statetable.Get[Result](tx, Results, resultKey(p.Command, p.Host))
	if err != nil || res == nil {
		return err
	}
	host, err := statetable.Get[Host](tx, Hosts, []byte(p.Host))
	if err != nil || host == nil || !AcceptsLate(tx, p.Command, res, host, p.Outcome.State) {
		return err
	}
	e, err := loadExecution(tx, p.Command)
	if err != nil {
		return err
	}
	outcome, err := e.reported(p)
	if err != nil {
		return err
	}

	detail := fmt.Sprintf("command %d (%s): %s replaces %s", e.ID, e.Name, outcome.State, res.State)
	noteHost(tx, host.Area, host.Name, "revise", detail)
	e.replace(res, outcome)
	e.ExtraFailures += p.ExtraFailures
	_, err = e.advance()
	return err
}

// replace gives a final result another outcome.
func (e *execution) replace(res *Result, outcome Outcome) {
	e.Outcomes[res.State]--
	if e.Outcomes[res.State] == 0 {
		delete(e.Outcomes, res.State)
	}
	e.Outcomes[outcome.State]++

	res.Outcome = outcome
	res.Finished = e.tx.Time()
	res.Late = true
	e.put(res)
	e.dropAssumption(res.Host.Name)
	e.addWeight(len(outcome.Children) / bytesPerWeight)
	e.recordSuccess(res)
}

// recordSuccess keeps later retries from a host, if its result is a success.
func (e *execution) recordSuccess(res *Result) {
	origin := e.spec.OriginOf(e.ID)
	_, isKept := e.tx.Get(Commands, CommandKey(origin)) // the row is pruned with the origin
	if isKept && res.State == api.OK && res.Code != api.CodeAlreadySucceeded {
		e.tx.Put(Successes, resultKey(origin, res.Host.Name), record.Encode(&Success{Command: e.ID, Late: res.Late}))
	}
}

// reported returns the outcome for a report. A host that has not begun a needless retry counts as ok.
func (e *execution) reported(p *Report) (Outcome, error) {
	if p.Outcome.State != api.Refused {
		return p.Outcome, nil
	}
	earlier, err := EarlierAttemptsOn(e.tx, p.Host, e.spec)
	if err != nil || earlier.Succeeded == 0 {
		return p.Outcome, err
	}
	return earlier.outcome(), nil
}

// EarlierAttempts is what a host has done with the commands that a retry repeats.
type EarlierAttempts struct {
	Succeeded uint64 // the command whose success must not be repeated, or 0
	Assumed   bool   // the host has yet to report on one of them
}

// EarlierAttemptsOn returns the zero value for a command that is no retry.
func EarlierAttemptsOn(r state.Reader, host string, spec *Spec) (earlier EarlierAttempts, err error) {
	if spec.Origin == 0 {
		return earlier, nil
	}
	success, _, err := statetable.Read[Success](r, Successes, resultKey(spec.Origin, host))
	if err != nil {
		return earlier, err
	}

	if success.Late || !spec.RepeatsSuccesses {
		earlier.Succeeded = success.Command
	}
	err = ScanAssumptions(r, host, func(a *Assumption) {
		earlier.Assumed = earlier.Assumed || a.Origin == spec.Origin
	})
	return earlier, err
}

// outcome is that of a retry after a success.
func (a EarlierAttempts) outcome() Outcome {
	why := fmt.Sprintf("not executed again, because command %d has succeeded on this host", a.Succeeded)
	return Outcome{State: api.OK, Code: api.CodeAlreadySucceeded, Error: why}
}

// Restrict returns the permit of a retry, given the one that it would have as a first attempt.
func (a EarlierAttempts) Restrict(permit api.Permit) api.Permit {
	switch {
	case a.Succeeded != 0:
		return api.Permit{Refusal: a.outcome().Error}
	case a.Assumed && permit.Refusal == "":
		return api.Permit{Wait: true}
	}
	return permit
}

// FollowsRunning reports whether a host is still running an earlier command with the same origin or series.
func FollowsRunning(r state.Reader, id uint64, spec *Spec, host string) (bool, error) {
	if spec.Origin == 0 && spec.Series == "" {
		return false, nil
	}
	var running []uint64
	err := ScanOpen(r, host, func(d *Deadline) {
		if d.Running && d.Command < id {
			running = append(running, d.Command)
		}
	})
	if err != nil {
		return false, err
	}

	for _, other := range running {
		earlier, err := GetSpec(r, other)
		if err != nil {
			return false, err
		}
		sameSeries := spec.Series != "" && earlier.Series == spec.Series
		if sameSeries || earlier.OriginOf(other) == spec.Origin {
			return true, nil
		}
	}
	return false, nil
}

// abandonAssumptions makes the assumed outcomes of a removed host final.
func abandonAssumptions(tx *state.Tx, host string) error {
	var ids []uint64
	err := ScanAssumptions(tx, host, func(a *Assumption) {
		ids = append(ids, a.Command)
	})
	if err != nil {
		return err
	}

	for _, id := range ids {
		c, err := GetCommand(tx, id)
		if err != nil {
			return err
		}
		e := execution{Command: c, tx: tx}
		e.dropAssumption(host)
		tx.Put(Commands, CommandKey(id), record.Encode(c))
	}
	return nil
}

// pruneAssumptions deletes the rows of Assumptions of a command.
func (e *execution) pruneAssumptions() error {
	return ScanResults(e.tx, e.ID, "", func(res *Result) bool {
		e.dropAssumption(res.Host.Name)
		return e.Assumed > 0
	})
}

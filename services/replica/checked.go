package replica

import (
	"context"
	"slices"

	"nekoq/services/command"
	"nekoq/services/state"
)

// Checker enforces a rule that is too costly for an applier, and that only the end of an atomic change must
// satisfy. Its values must be comparable.
type Checker interface {
	// Check reads the current state, and rejects steps whose joint result would break the rule. isRetry means
	// that an earlier check of the change was outdated, so this one should be quick.
	Check(ctx context.Context, steps []state.Step, isRetry bool) (Checked, error)
}

// Checked is a change that a Checker has accepted.
type Checked struct {
	// Steps are those to submit, in their positions and perhaps followed by others. They must be rejected with
	// state.ErrCheckOutdated if the state that the check has read changes before they are applied.
	Steps    []state.Step
	Warnings []string // for the caller
}

// maxChecks limits how often a change is checked and submitted. Each repetition means that another change has succeeded.
const maxChecks = 1000

// SubmitChecked is Submit for a command that c must accept, unless c is nil. It also returns c's warnings.
//
// Inside Together or a draft, c gets all commands of the change at once. The warnings then go to the first
// checked step, or to whoever commits the draft.
func SubmitChecked(ctx context.Context, p Proposer, c Checker, kind command.Kind, payload []byte) (Result, []string, error) {
	if c == nil {
		res, err := Submit(ctx, p, kind, payload)
		return res, nil, err
	}
	if d := DraftOf(ctx); d != nil {
		d.Checkers.add(c)
		res, err := Submit(ctx, p, kind, payload)
		return res, nil, err
	}
	if s, _ := ctx.Value(stepKey{}).(*runningStep); s != nil {
		s.checks.checkers.add(c)
		res, err := Submit(ctx, p, kind, payload)
		return res, s.checks.takeWarnings(), err
	}

	return Checkers{c}.submit(ctx, []state.Step{{Kind: kind, Payload: payload}}, func(steps []state.Step) (Result, error) {
		return submitFirstOf(ctx, p, steps)
	})
}

// submitFirstOf submits steps atomically, and returns the data of the first.
func submitFirstOf(ctx context.Context, p Proposer, steps []state.Step) (Result, error) {
	if len(steps) == 1 {
		return Submit(ctx, p, steps[0].Kind, steps[0].Payload)
	}

	res, err := Submit(ctx, p, state.KindSteps, state.Steps(steps))
	if err != nil {
		return Result{}, withoutStepNumber(err)
	}
	results, err := state.StepResults(res.Data)
	if err == nil && len(results) == len(steps) { // an attempt from before an upgrade had only the first
		res.Data = results[0].Data
	}
	return res, nil
}

// Checkers are those of the commands of one atomic change.
type Checkers []Checker

func (cs *Checkers) add(c Checker) {
	if !slices.Contains(*cs, c) {
		*cs = append(*cs, c)
	}
}

// Check passes the steps through each Checker. ctx must not belong to a draft.
func (cs Checkers) Check(ctx context.Context, steps []state.Step, isRetry bool) (Checked, error) {
	all := Checked{Steps: steps}
	for _, c := range cs {
		checked, err := c.Check(ctx, all.Steps, isRetry)
		if err != nil {
			return Checked{}, err
		}
		all.Steps = checked.Steps
		all.Warnings = append(all.Warnings, checked.Warnings...)
	}
	return all, nil
}

// submit checks steps and passes them to propose, until no concurrent change outdates the check. All attempts
// have the same request ID, so at most one takes effect.
func (cs Checkers) submit(ctx context.Context, steps []state.Step, propose func([]state.Step) (Result, error)) (Result, []string, error) {
	for attempt := 1; ; attempt++ {
		checked, err := cs.Check(ctx, steps, attempt > 1)
		if err != nil {
			return Result{}, nil, err
		}
		res, err := propose(checked.Steps)
		if !state.IsCheckOutdated(err) || attempt == maxChecks {
			return res, checked.Warnings, err
		}
	}
}

// transactionChecks is shared by the steps of one transaction.
type transactionChecks struct {
	checkers Checkers
	warnings []string
}

func (t *transactionChecks) submit(ctx context.Context, p Proposer, steps []state.Step) (res Result, err error) {
	res, t.warnings, err = t.checkers.submit(ctx, steps, func(checked []state.Step) (Result, error) {
		return Submit(ctx, p, state.KindSteps, state.Steps(checked))
	})
	return res, err
}

func (t *transactionChecks) takeWarnings() []string {
	warnings := t.warnings
	t.warnings = nil
	return warnings
}

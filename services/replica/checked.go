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
	// Check reads the current state, and rejects steps whose joint result would break the rule. It returns the
	// steps to submit, in their positions and perhaps followed by others. They must be rejected with
	// state.ErrCheckOutdated if the state that it has read changes before they are applied.
	Check(ctx context.Context, steps []state.Step) ([]state.Step, error)
}

// maxChecks limits how often a change is checked and submitted. Each repetition means that another change has succeeded.
const maxChecks = 100

// SubmitChecked is Submit for a command that c must accept, unless c is nil. Inside Together or a draft, c gets
// all commands of the change at once.
//
// A command on its own is repeated without its request ID after state.ErrCheckOutdated, so applying it twice must be harmless.
func SubmitChecked(ctx context.Context, p Proposer, c Checker, kind command.Kind, payload []byte) (Result, error) {
	if c == nil {
		return Submit(ctx, p, kind, payload)
	}
	if d := DraftOf(ctx); d != nil {
		d.Checkers.add(c)
		return Submit(ctx, p, kind, payload)
	}
	if s, _ := ctx.Value(stepKey{}).(*runningStep); s != nil {
		s.checkers.add(c)
		return Submit(ctx, p, kind, payload)
	}

	for attempt := 1; ; attempt++ {
		steps, err := c.Check(ctx, []state.Step{{Kind: kind, Payload: payload}})
		if err != nil {
			return Result{}, err
		}
		res, err := submitFirstOf(ctx, p, steps)
		if !state.IsCheckOutdated(err) || attempt == maxChecks {
			return res, err
		}
		ctx = command.NewContext(ctx, command.RequestID{}) // the ID would only return this rejection
	}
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
	if err != nil || len(results) == 0 {
		return Result{}, errOtherSteps.Wrap(err)
	}
	res.Data = results[0].Data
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
func (cs Checkers) Check(ctx context.Context, steps []state.Step) (checked []state.Step, err error) {
	for _, c := range cs {
		if steps, err = c.Check(ctx, steps); err != nil {
			return nil, err
		}
	}
	return steps, nil
}

// submit checks the steps of a transaction and submits them. A transaction must not be applied twice, so one
// that has a request ID is not repeated without it.
func (cs Checkers) submit(ctx context.Context, p Proposer, steps []state.Step) (Result, error) {
	mayRepeat := command.RequestIDFrom(ctx) == command.RequestID{}
	for attempt := 1; ; attempt++ {
		checked, err := cs.Check(ctx, steps)
		if err != nil {
			return Result{}, err
		}
		res, err := Submit(ctx, p, state.KindSteps, state.Steps(checked))
		if !state.IsCheckOutdated(err) || !mayRepeat || attempt == maxChecks {
			return res, err
		}
	}
}

package replica

import (
	"context"
	"iter"
	"strings"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Together runs several operations and applies their commands atomically.
//
// Each step is an ordinary operation that submits one command with the context it is given. Its Submit
// call blocks until all steps have submitted and the combined command is applied, and then returns that
// step's result. The steps are coroutines and never run concurrently. A step that submits nothing, such
// as a read, finishes before the command is proposed and gets no revision.
//
// A rejection names the step that caused it. Nothing was written in that case, unless the error is outcome_unknown.
func Together(ctx context.Context, p Proposer, steps []func(ctx context.Context) error) (Result, error) {
	if IsStep(ctx) { // the state machine does not support nested steps
		return Result{}, errs.New(errs.Internal, "internal error: a transaction step began another transaction")
	}

	running := make([]*runningStep, 0, len(steps))
	defer func() {
		for _, s := range running {
			s.stop()
		}
	}()

	// Run each step until it submits its command.
	var commands []state.Step
	var checks transactionChecks
	for i, do := range steps {
		s := newRunningStep(ctx, do)
		s.checks = &checks
		running = append(running, s)
		cmd, submitted := s.next()
		if !submitted && s.err != nil {
			return Result{}, state.StepRefused(i, errs.From(s.err))
		}
		if submitted {
			s.position = len(commands)
			commands = append(commands, state.Step{Kind: cmd.Kind, Payload: cmd.Payload})
		}
	}
	if len(commands) == 0 {
		return Result{}, nil
	}

	res, err := checks.submit(ctx, p, commands)
	if err != nil {
		return Result{}, err
	}

	// A retry gets the result of its first attempt, which may have had other steps.
	results, err := state.StepResults(res.Data)
	if err != nil || len(results) < len(commands) {
		return Result{}, errOtherSteps.Wrap(err)
	}

	// Resume each step with its result, so that it can build its response.
	for i, s := range running {
		if s.position < 0 {
			continue
		}
		r := results[s.position]
		s.result, s.submitErr = Result{Index: res.Index, Revision: r.Revision, Changed: r.Changed, Data: r.Data}, nil
		s.next()
		if s.err != nil {
			return Result{}, errs.New(errs.Internal, "the transaction was committed, but the response of step %d cannot be built", i+1).Wrap(s.err)
		}
	}
	return res, nil
}

var errOtherSteps = errs.New(errs.Conflict, "an earlier attempt of this request has taken effect with other steps; read the current state")

// Atomically is Together for the commands of a single operation. The client is unaware of the steps, so
// errors do not mention them.
func Atomically(ctx context.Context, p Proposer, steps ...func(ctx context.Context) error) error {
	if len(steps) == 1 {
		return steps[0](ctx)
	}
	_, err := Together(ctx, p, steps)
	if err == nil {
		return nil
	}
	return withoutStepNumber(err)
}

// withoutStepNumber undoes state.StepRefused.
func withoutStepNumber(err error) error {
	plain := *errs.From(err)
	if last := len(plain.Details) - 1; last >= 0 && plain.Details[last].Field == "steps" {
		if message, named := strings.CutPrefix(plain.Message, "step "+plain.Details[last].Value+": "); named {
			plain.Message, plain.Details = message, plain.Details[:last:last]
		}
	}
	return &plain
}

// Step returns a step for Atomically that submits a command and ignores its result.
func Step(p Proposer, kind command.Kind, payload record.Fields) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := Submit(ctx, p, kind, record.Encode(payload))
		return err
	}
}

// IsStep reports whether ctx belongs to a step of Together. If the transaction is rejected, side effects
// other than the step's command are not rolled back.
func IsStep(ctx context.Context) bool {
	s, _ := ctx.Value(stepKey{}).(*runningStep)
	return s != nil
}

type stepKey struct{}

// runningStep is the coroutine that executes one step of Together.
type runningStep struct {
	next func() (command.Command, bool) // resumes the step until it submits or returns
	stop func()

	yield     func(command.Command) bool
	checks    *transactionChecks
	position  int // index in the combined command; -1 if it submitted nothing
	submitted bool
	result    Result
	submitErr error // returned to the step by Submit
	err       error // returned by the step
}

// errStepAborted is returned by Submit to the suspended steps when the transaction fails.
var errStepAborted = errs.New(errs.Canceled, "another step of the transaction was rejected")

func newRunningStep(ctx context.Context, do func(ctx context.Context) error) *runningStep {
	s := &runningStep{position: -1, submitErr: errStepAborted}
	s.next, s.stop = iter.Pull(func(yield func(command.Command) bool) {
		s.yield = yield
		s.err = do(context.WithValue(ctx, stepKey{}, s))
	})
	return s
}

// submit yields the command to Together and returns its outcome once the step is resumed.
func (s *runningStep) submit(kind command.Kind, payload []byte) (Result, error) {
	if !s.submitted {
		s.submitted = true
		s.yield(command.Command{Kind: kind, Payload: payload})
		return s.result, s.submitErr
	}
	if s.submitErr != nil {
		return Result{}, s.submitErr
	}
	return Result{}, errs.New(errs.Internal, "internal error: a transaction step submitted two commands")
}

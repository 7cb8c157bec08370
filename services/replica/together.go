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

// Together runs several operations whose commands take effect as one: all of them, or none.
// Each function is an operation as it always is, and submits one command with the context that
// it is given. There it waits until all have, and the outcome of its part is its answer. The
// functions take turns and never run side by side. One that submits nothing, such as a read,
// has its answer before; its result has no revision.
//
// An error names the step that was refused; nothing has happened then, but for outcome_unknown.
func Together(ctx context.Context, p Proposer, steps []func(ctx context.Context) error) (Result, error) {
	if IsStep(ctx) { // the state cannot apply steps within steps
		return Result{}, errs.New(errs.Internal, "internal error: a transaction step began another transaction")
	}

	all := make([]*part, 0, len(steps))
	defer func() {
		for _, s := range all {
			s.stop()
		}
	}()

	// Each goes as far as its command.
	var commands []state.Step
	for i, do := range steps {
		s := newPart(ctx, do)
		all = append(all, s)
		cmd, submitted := s.next()
		if !submitted && s.err != nil {
			return Result{}, state.StepRefused(i, errs.From(s.err))
		}
		if submitted {
			s.place = len(commands)
			commands = append(commands, state.Step{Kind: cmd.Kind, Payload: cmd.Payload})
		}
	}
	if len(commands) == 0 {
		return Result{}, nil
	}

	res, err := Submit(ctx, p, state.KindSteps, state.Steps(commands))
	if err != nil {
		return Result{}, err
	}

	// A retry gets the result of its first attempt, which may have had other steps.
	results, err := state.StepResults(res.Data)
	if err != nil || len(results) < len(commands) {
		return Result{}, errs.New(errs.Conflict, "an earlier attempt of this request has taken effect with other steps; read the current state").Wrap(err)
	}

	// Each makes its answer of its result.
	for i, s := range all {
		if s.place < 0 {
			continue
		}
		r := results[s.place]
		s.result, s.outcome = Result{Index: res.Index, Revision: r.Revision, Changed: r.Changed, Data: r.Data}, nil
		s.next()
		if s.err != nil {
			return Result{}, errs.New(errs.Internal, "the transaction was committed, but the response of step %d cannot be built", i+1).Wrap(s.err)
		}
	}
	return res, nil
}

// Atomically is Together for the commands of one operation. Its caller knows of no steps, so an
// error names none.
func Atomically(ctx context.Context, p Proposer, steps ...func(ctx context.Context) error) error {
	if len(steps) == 1 {
		return steps[0](ctx)
	}
	_, err := Together(ctx, p, steps)
	if err == nil {
		return nil
	}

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

// IsStep tells an operation that its command takes effect together with others. What it does
// beside its command would not be taken back with them.
func IsStep(ctx context.Context) bool {
	s, _ := ctx.Value(partKey{}).(*part)
	return s != nil
}

type partKey struct{}

// part is one operation under way.
type part struct {
	next func() (command.Command, bool) // runs it up to its command, or to its end
	stop func()

	hand      func(command.Command) bool
	place     int // of its command among all; -1 for none
	submitted bool
	result    Result
	outcome   error // of its command
	err       error // of the operation
}

// errGivenUp ends operations that wait when a later one was refused.
var errGivenUp = errs.New(errs.Canceled, "another step of the transaction was rejected")

func newPart(ctx context.Context, do func(ctx context.Context) error) *part {
	s := &part{place: -1, outcome: errGivenUp}
	s.next, s.stop = iter.Pull(func(yield func(command.Command) bool) {
		s.hand = yield
		s.err = do(context.WithValue(ctx, partKey{}, s))
	})
	return s
}

// submit hands the command over and waits for its outcome.
func (s *part) submit(kind command.Kind, payload []byte) (Result, error) {
	if !s.submitted {
		s.submitted = true
		s.hand(command.Command{Kind: kind, Payload: payload})
		return s.result, s.outcome
	}
	if s.outcome != nil {
		return Result{}, s.outcome
	}
	return Result{}, errs.New(errs.Internal, "internal error: a transaction step submitted two commands")
}

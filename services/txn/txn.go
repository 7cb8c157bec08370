// Package txn runs operations of several services as one atomic change, which can span keys,
// configuration, areas, IDs and messages.
//
// It contains no service logic. An operation declares that it may be a step (operation.Call.Joins), and
// its handler runs as usual until it submits its command. replica.Together then combines the commands
// into one.
package txn

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/txn/api"
	"nekoq/services/wire"
)

// Config holds the settings of the [txn] section.
type Config struct {
	MaxSteps int `koanf:"max_steps" doc:"Maximum number of steps in a cross-service transaction."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config { return Config{MaxSteps: 128} }

// Validate returns an error for each invalid field, named relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	problems.Number("max_steps", int64(c.MaxSteps), 1, state.MaxSteps, "")
	return problems
}

// Deps holds the dependencies of a Service.
type Deps struct {
	Replica replica.Proposer
	Gate    *operation.Gate
	// Operations returns the operations of all services. It is called once, at the first transaction,
	// when all services have started.
	Operations func() []*operation.Operation
	// Members returns a variant of op that takes the same JSON fields as over HTTP. It may return op
	// itself if those are the fields of its request type.
	Members func(g *operation.Gate, op *operation.Operation) *operation.Operation
}

// Service runs cross-service transactions. It is safe for concurrent use.
type Service struct {
	deps           Deps
	cfg            Config
	stepOperations func() map[string]stepOperation
}

// stepOperation is an operation that may be a step, in its variants for the client port and for JSON.
type stepOperation struct{ binaryOp, jsonOp *operation.Operation }

// New validates cfg and returns a Service.
func New(d Deps, cfg Config) (*Service, error) {
	if problems := cfg.Validate(); len(problems) > 0 {
		return nil, errors.Join(problems...)
	}
	s := &Service{deps: d, cfg: cfg}
	s.stepOperations = sync.OnceValue(func() map[string]stepOperation {
		all := map[string]stepOperation{}
		for _, op := range d.Operations() {
			if op.Joins {
				all[op.Name] = stepOperation{binaryOp: op, jsonOp: d.Members(d.Gate, op)}
			}
		}
		return all
	})
	return s, nil
}

// Transact runs the steps atomically: either all take effect, or none.
func (s *Service) Transact(ctx context.Context, req *api.Request) (*api.Answer, error) {
	if len(req.Steps) == 0 || len(req.Steps) > s.cfg.MaxSteps {
		return nil, errs.Invalid("steps", len(req.Steps), "1 to txn.max_steps = "+strconv.Itoa(s.cfg.MaxSteps)+" steps")
	}

	resp := &api.Answer{Answers: make([]json.RawMessage, len(req.Steps))}
	steps := make([]func(context.Context) error, len(req.Steps))
	sizeLimit := operation.NewResponseLimit(state.MaxStepAnswer, req.Steps[0].Native)

	// A step's failure is held back until all steps are authorized, so that a false condition hides no denial.
	var failure error
	authorized := false
	for i := range req.Steps {
		steps[i] = func(ctx context.Context) (err error) {
			resp.Answers[i], err = s.runStep(ctx, &req.Steps[i])
			switch {
			case err == nil:
				return sizeLimit.Add(len(resp.Answers[i])) // a step without a command responds before the commit
			case authorized, errs.Has(err, errs.Forbidden), errs.Has(err, errs.Unauthenticated):
				return err
			}
			if failure == nil {
				failure = state.StepRefused(i, errs.From(err))
			}
			return nil
		}
	}

	// This extra step submits no command. It runs once every other step has submitted its command or returned.
	steps = append(steps, func(context.Context) error {
		sizeLimit.Finish()
		authorized = true
		return failure
	})

	res, err := replica.Together(sizeLimit.NewContext(ctx), s.deps.Replica, steps)
	if authorized && failure != nil {
		return nil, failure
	}
	if err != nil {
		return nil, err
	}
	resp.Revision = res.Revision
	return resp, nil
}

// runStep runs one step through the gate, which authorizes it, and returns the encoded response.
func (s *Service) runStep(ctx context.Context, step *api.Step) ([]byte, error) {
	op, ok := s.stepOperations()[step.Do]
	if !ok {
		return nil, s.unknownStepError(step.Do)
	}

	if step.Native {
		req, err := op.binaryOp.DecodeRequest(step.With)
		if err != nil {
			return nil, err
		}
		resp, err := s.deps.Gate.Do(ctx, op.binaryOp, req)
		if err != nil {
			return nil, err
		}
		return operation.Encode(nil, resp)
	}

	req := op.jsonOp.NewRequest()
	if err := wire.DecodeJSON(step.With, req); err != nil {
		return nil, err
	}
	resp, err := s.deps.Gate.Do(ctx, op.jsonOp, req)
	if err != nil {
		return nil, err
	}
	return operation.ResponseJSON(resp)
}

func (s *Service) unknownStepError(name string) error {
	names := strings.Join(slices.Sorted(maps.Keys(s.stepOperations())), ", ")
	return errs.New(errs.InvalidArgument, "do: %.100q cannot be a transaction step; supported operations: %s", name, names).
		With(errs.Detail{Field: "do", Value: name, Limit: names})
}

package steps

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/quota"
	"nekoq/services/sandbox"
)

// pass is one run of a stage other than a plug-in.
type pass struct {
	steps  []step
	local  local
	remote *remote // of an isolated step

	claim      *quota.Claim
	inputBytes int
	output     tally
	aborted    bool // a step has exceeded its time or memory

	current, next []connector.Record // the input and the output of a step
}

// run advances results in place, and returns those that fit into a batch.
func (p *pass) run(ctx context.Context, originals []connector.Record, results []Result) (_ []Result, err error) {
	defer p.local.leave()
	if p.steps[0].isolated {
		p.remote = &remote{step: &p.steps[0], records: recordsOf(results)}
	}

	for i := range results {
		if len(results[i].Records) > 0 {
			if results[i], err = p.runRecord(ctx, &originals[i], results[i].Records); err != nil {
				return nil, err
			}
		}
		p.output.add(results[i].Records)
		if p.output.fillsBatch() || p.aborted {
			return results[:i+1], ctx.Err()
		}
	}
	return results, ctx.Err()
}

// runRecord passes the records that stem from one record of the source through the steps.
func (p *pass) runRecord(ctx context.Context, original *connector.Record, records []connector.Record) (Result, error) {
	clear(p.current)
	p.current, p.local.loaded = append(p.current[:0], records...), false

	var before tally
	for i := range p.steps {
		s := &p.steps[i]
		clear(p.next)
		p.next = p.next[:0]

		var after tally
		for j := range p.current {
			o, err := p.evaluate(ctx, s, &p.current[j])
			if err != nil {
				return Result{}, fmt.Errorf("%s: %w", s.field, err)
			}

			first := len(p.next)
			if o.err == nil {
				p.next = s.appendResults(p.next, &p.current[j], original, o)
				o.err = after.addResults(p.next[first:])
			}
			if o.err != nil {
				return p.reject(s, o.err, len(p.current)-j-1), nil
			}
			if err := p.claim.Cover(p.inputBytes + p.output.footprint() + before.footprint() + after.footprint()); err != nil {
				return Result{}, err
			}
		}

		if len(p.next) == 0 {
			return Result{}, nil
		}
		p.local.loaded = s.selects() && len(p.current) == 1
		p.current, p.next, before = p.next, p.current, after
	}
	return Result{Records: slices.Clone(p.current)}, nil
}

// evaluate runs a step's program on a record, in the place that can bound its cost.
func (p *pass) evaluate(ctx context.Context, s *step, r *connector.Record) (*outcome, error) {
	switch {
	case s.source == "":
		return &outcome{}, nil
	case s.isolated:
		return p.remote.next(ctx)
	case r.Size() > maxLocalRecordBytes:
		p.local.leave()
		return (&remote{step: s, records: []connector.Record{*r}}).next(ctx)
	}
	return p.local.evaluate(ctx, s, r)
}

// reject makes a record bad, and skips the remaining records that stem from it.
func (p *pass) reject(s *step, err error, remaining int) Result {
	if s.isolated {
		p.remote.skip(remaining)
	}

	result := s.reject(err)
	if _, p.aborted = errors.AsType[*sandbox.Failure](err); p.aborted {
		result.Err = limitError{result.Err}
	}
	return result
}

type limitError struct{ error }

// ExceededLimit reports whether a record is bad because a step ran out of time or memory on it.
func ExceededLimit(err error) bool { return errors.As(err, &limitError{}) }

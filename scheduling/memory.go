package scheduling

import (
	"context"

	"nekoq/scheduling/internal/table"
	"nekoq/services/memory"
	"nekoq/services/state"
)

// A node has thousands of slots, so the per-run budget alone does not bound its memory. Runs within the
// small budget are limited only by the slots. Larger runs share largeRunBytes through a semaphore.
const (
	largeRunBytes = 64 << 20
	// renderBytes is what a large run reserves until its size is known.
	renderBytes = maxWorkBytes + 2*maxOutputBytes
	// smallDefinitionBytes is the largest definition that a run keeps in memory while it waits.
	smallDefinitionBytes = 32 << 10
)

// renderRun renders the texts of a run. The caller calls release when it no longer needs them.
func (s *Service) renderRun(ctx context.Context, a *assignment) (texts *rendered, release func(), err error) {
	if a.definition != nil {
		small := smallBudget()
		texts, err := a.renderAll(small)
		if small.exceeded == nil {
			return texts, func() {}, err
		}
	}

	if err := s.largeRuns.Acquire(ctx, renderBytes); err != nil {
		return nil, func() {}, err
	}
	b, size := runBudget(), 0
	if err = s.reloadDefinition(ctx, a); err == nil {
		texts, err = a.renderAll(b)
		size = min(a.bytes+2*b.output, renderBytes) // a request has a copy of the texts
	}

	s.largeRuns.Release(int64(renderBytes - size))
	return texts, func() { s.largeRuns.Release(int64(size)) }, err
}

// renderForWorker renders a run for a worker, and returns the budget that it used. Any number of workers
// may poll at once, and a run must not fail for lack of memory, so large runs are rendered one at a time.
func (s *Service) renderForWorker(a *assignment) (*rendered, *budget, error) {
	b := smallBudget()
	texts, err := a.renderAll(b)
	if b.exceeded == nil {
		return texts, b, err
	}

	s.largeInputs.Lock()
	defer s.largeInputs.Unlock()
	b = runBudget()
	texts, err = a.renderAll(b)
	return texts, b, err
}

// renderSample renders the texts of a sample run within the memory of the request, and returns the work
// that this took.
func (a *assignment) renderSample(ctx context.Context) (work int, err error) {
	b := smallBudget()
	_, err = a.renderAll(b)
	if b.exceeded == nil {
		return b.work + b.output, err
	}

	scratch := memory.NewScratch(ctx)
	defer scratch.Release()
	if a.texts.bytes > 0 { // plain texts are not copied
		if err := scratch.Grow(2 * renderBytes); err != nil { // a function's result exists before it is counted
			return 0, err
		}
	}

	b = runBudget()
	_, err = a.renderAll(b)
	return b.work + b.output, err
}

// dropLargeDefinition releases a large definition while the run waits. renderRun loads it again.
func (a *assignment) dropLargeDefinition() {
	if a.bytes > smallDefinitionBytes {
		a.definition = nil
	}
}

func (s *Service) reloadDefinition(ctx context.Context, a *assignment) error {
	if a.definition != nil {
		return nil
	}
	return s.withView(ctx, func(v *state.View) (err error) {
		a.definition, err = s.loadDefinition(v, a.key.Job, &table.Head{Area: a.vars.Area, Name: a.vars.Job}, a.run.Version)
		return err
	})
}

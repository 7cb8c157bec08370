package steps

import (
	"context"
	"runtime"
	"sync"

	"nekoq/pipelines/connector"
	"nekoq/pipelines/steps/internal/event"
	"nekoq/services/memory"
	"nekoq/services/sandbox"
)

// Patterns and plain templates take memory in proportion to their text and to the record. Up to these sizes
// they run in this process, and beyond them in a worker.
const (
	maxLocalSourceBytes = 128 << 10 // of all steps of a pipeline
	maxLocalRecordBytes = 1 << 20
	// localSlotBytes estimates the worst case at those sizes: programs, indexes, selections and the result.
	localSlotBytes = 64 << 20
)

// turnWork is the work, as event.Event counts it, after which others get a turn. It takes tens of milliseconds.
const turnWork = 8 << 20

var (
	// localGate keeps all programs that run in this process within an eighth of its memory.
	localGate = sync.OnceValue(func() *sandbox.Gate {
		return sandbox.NewGate(min(int(memory.Detect().Usable()/8/localSlotBytes), runtime.GOMAXPROCS(0)+1))
	})
	localPrograms = programCache{programs: map[string]program{}}
	events        = sync.Pool{New: func() any { return new(event.Event) }}
)

// local runs programs in this process. It has programs and an event only while it holds a slot of localGate,
// so a task that waits takes no memory for them.
type local struct {
	freeSlot func()
	event    *event.Event // nil without a slot
	programs []program    // by the index of the step
	loaded   bool         // the event already shows the next record
	work     int          // in this turn
	outcome  outcome
}

// evaluate returns an outcome that is valid until the next call. The caller must call leave in the end.
func (l *local) evaluate(ctx context.Context, s *step, r *connector.Record) (_ *outcome, err error) {
	if l.work > turnWork {
		l.leave()
	}
	if l.event == nil {
		if l.freeSlot, err = localGate().Enter(ctx); err != nil {
			return nil, err
		}
		l.event, l.loaded = events.Get().(*event.Event), false
	}
	if l.programs[s.index] == nil {
		if l.programs[s.index], err = localPrograms.get(s.source); err != nil {
			return nil, err
		}
	}

	if !l.loaded {
		l.event.Load(r)
	}
	l.outcome = outcome{data: l.outcome.data[:0]}
	l.outcome.err = l.programs[s.index](l.event, &l.outcome)
	l.work += len(r.Data) + len(s.source) + l.event.Work()
	return &l.outcome, nil
}

// leave returns the slot, if there is one.
func (l *local) leave() {
	if l.event == nil {
		return
	}
	l.event.Load(&connector.Record{})
	events.Put(l.event)
	clear(l.programs)
	l.freeSlot()
	*l = local{programs: l.programs}
}

// checkLocally compiles a step. The first result is the step's own error.
func checkLocally(ctx context.Context, s *step) (rejected, err error) {
	leave, err := localGate().Enter(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()

	_, rejected = localPrograms.get(s.source)
	return rejected, nil
}

package console

import (
	"context"
	"sync/atomic"
)

// Progress tracks the progress of a long operation. It is safe for concurrent use.
type Progress struct{ done, total atomic.Int64 }

// Get returns the completed and total units of work. A total of 0 means unknown.
func (p *Progress) Get() (done, total int64) { return p.done.Load(), p.total.Load() }

// finish marks all work as completed.
func (p *Progress) finish() { p.done.Store(max(p.done.Load(), p.total.Load())) }

type progressKey struct{}

// WithProgress returns a context in which Report and ReportSize update p.
func WithProgress(ctx context.Context, p *Progress) context.Context {
	return context.WithValue(ctx, progressKey{}, p)
}

// Report records that done of total units of work, such as keys, are completed. A total of 0 means
// unknown. It does nothing if ctx has no Progress.
func Report(ctx context.Context, done, total int64) {
	if p, ok := ctx.Value(progressKey{}).(*Progress); ok {
		p.done.Store(done)
		p.total.Store(total)
	}
}

// ReportSize records the total for work that completes in one step, such as deleting a range of keys. It
// calls count only if ctx has a Progress.
func ReportSize(ctx context.Context, count func() int64) {
	if p, ok := ctx.Value(progressKey{}).(*Progress); ok {
		p.total.Store(count())
	}
}

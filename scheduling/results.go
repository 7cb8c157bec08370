package scheduling

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/internal/leader"
	"nekoq/internal/wake"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// resultBatcher combines the results from this node and its workers into as few commands as possible.
type resultBatcher struct {
	replica replica.Proposer
	metrics *metrics
	stopped context.Context

	mu      sync.Mutex
	waiting []*pendingResults
	wake    leader.Signal
}

// pendingResults holds the results of one caller. done is closed once statuses or err is set.
type pendingResults struct {
	items    []table.AttemptResult
	statuses []byte // such as table.Accepted
	err      error
	done     chan struct{}
}

var errReportElsewhere = errs.New(errs.ShuttingDown, "this node is shutting down; report to another node")

// resultBatchDelay is the pause between commands under load, which lets batches grow.
const resultBatchDelay = 10 * time.Millisecond

// newResultBatcher returns a batcher that works until stopped ends. The caller starts run.
func newResultBatcher(stopped context.Context, to replica.Proposer, m *metrics) *resultBatcher {
	return &resultBatcher{replica: to, metrics: m, stopped: stopped, wake: leader.NewSignal()}
}

// submit commits the results of attempts, and returns a status such as table.Accepted for each.
func (b *resultBatcher) submit(ctx context.Context, items []table.AttemptResult) ([]byte, error) {
	var statuses []byte
	for chunk := range slices.Chunk(items, table.MaxEnd) {
		r := &pendingResults{items: chunk, done: make(chan struct{})}
		b.mu.Lock()
		b.waiting = append(b.waiting, r)
		b.mu.Unlock()
		b.wake.Notify()

		select {
		case <-r.done:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-b.stopped.Done():
			return nil, errReportElsewhere
		}
		if r.err != nil {
			return nil, r.err
		}
		statuses = append(statuses, r.statuses...)
	}
	return statuses, nil
}

func (b *resultBatcher) run() {
	for wake.Wait(b.stopped, b.wake) {
		for batch := b.nextBatch(); len(batch) > 0; batch = b.nextBatch() {
			b.propose(batch)
			if len(batch) > 1 {
				time.Sleep(resultBatchDelay)
			}
		}
	}
}

// nextBatch dequeues as many results as fit into one command.
func (b *resultBatcher) nextBatch() (batch []*pendingResults) {
	b.mu.Lock()
	defer b.mu.Unlock()
	items := 0
	for len(b.waiting) > 0 && (items == 0 || items+len(b.waiting[0].items) <= table.MaxEnd) {
		items += len(b.waiting[0].items)
		batch = append(batch, b.waiting[0])
		b.waiting = b.waiting[1:]
	}
	return batch
}

func (b *resultBatcher) propose(batch []*pendingResults) {
	var items []table.AttemptResult
	for _, r := range batch {
		items = append(items, r.items...)
	}
	statuses, err := b.commit(items)

	for _, r := range batch {
		r.err = err
		if err == nil {
			r.statuses = statuses[:len(r.items)]
			statuses = statuses[len(r.items):]
		}
		close(r.done)
	}
}

// commit stores results. If a command runs out of budget, the remaining results go into another one.
func (b *resultBatcher) commit(items []table.AttemptResult) (statuses []byte, err error) {
	for len(items) > 0 {
		ctx, stop := context.WithTimeout(replica.AsNode(context.Background(), "jobs"), 10*time.Second)
		res, err := replica.Submit(ctx, b.replica, table.KindEnd, record.Encode(&table.End{Items: firstBatch(items)}))
		stop()
		if err != nil {
			return nil, err
		}

		done := len(res.Data)
		b.metrics.countResults(items[:done], res.Data)
		statuses = append(statuses, res.Data...)
		items = items[done:]
	}
	return statuses, nil
}

// maxBatchBytes is the size of long results at which a command is full. table.MaxEnd of them would be too large for one.
const maxBatchBytes = 1 << 20

// firstBatch returns the first results that fit into one command.
func firstBatch(items []table.AttemptResult) []table.AttemptResult {
	size := 0
	for i := range items {
		if size += len(items[i].Long.Text); size > maxBatchBytes {
			return items[:i]
		}
	}
	return items
}

// rejectionOf explains why a result with this status was rejected, or returns nil if it was accepted.
func rejectionOf(run string, status byte) *api.RefusedRun {
	switch status {
	case table.Stale:
		return &api.RefusedRun{
			Run:     run,
			Code:    string(errs.StaleToken),
			Message: "the token is outdated: the run was reassigned or has already ended",
		}
	case table.Unknown:
		return &api.RefusedRun{Run: run, Code: string(errs.NotFound), Message: "run not found: it was deleted or has left the history"}
	}
	return nil
}

// maxReasonBytes limits the error that a run's history keeps.
const maxReasonBytes = 1024

// fitReason returns an error's text as valid UTF-8, for storing in a row. A text over the limit loses its
// middle, because its start says what failed and its end says why.
func fitReason(text string) string {
	const gap = " […] "
	const half = (maxReasonBytes - len(gap)) / 2

	text = strings.TrimSpace(text)
	if len(text) > maxReasonBytes {
		text = text[:half] + gap + text[len(text)-half:]
	}
	return strings.ToValidUTF8(text, "")
}

// outputTail returns at most the last table.MaxOutput bytes of output as valid UTF-8, for storing in a row.
func outputTail(output string) string {
	output = strings.TrimSpace(output)
	output = output[max(0, len(output)-table.MaxOutput):]
	return strings.ToValidUTF8(output, "")
}

package scheduling

import (
	"context"
	"fmt"
	"sync"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
)

// A response can get lost, so a poll redelivers each assigned run that the worker does not list. Without
// a limit, a worker that cannot report would repeat such a run until its timeout.
const (
	maxDeliveries     = 3      // per attempt and node
	maxCountedWorkers = 10_000 // above this, all counts are reset
)

// attemptKey identifies one attempt of a run.
type attemptKey struct {
	run   string
	token uint64
}

// deliveryCounter counts how many consecutive polls have returned an attempt to its worker.
type deliveryCounter struct {
	mu       sync.Mutex
	byWorker map[uint64]map[attemptKey]int
}

// count records the runs of one response, and returns the count of each.
func (d *deliveryCounter) count(worker uint64, runs []api.Assignment) map[attemptKey]int {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(runs) == 0 {
		delete(d.byWorker, worker)
		return nil
	}

	counts := make(map[attemptKey]int, len(runs))
	for i := range runs {
		key := attemptKey{runs[i].Run, runs[i].Token}
		counts[key] = d.byWorker[worker][key] + 1
	}
	if d.byWorker == nil || len(d.byWorker) > maxCountedWorkers {
		d.byWorker = map[uint64]map[attemptKey]int{}
	}
	d.byWorker[worker] = counts
	return counts
}

// limitRedelivery returns the runs that a poll may deliver. It notes each repetition in the run's log,
// and ends an attempt as lost after maxDeliveries, so that the job's on_lost applies.
func (s *Service) limitRedelivery(ctx context.Context, worker uint64, runs []api.Assignment) (deliver []api.Assignment, err error) {
	counts := s.deliveries.count(worker, runs)

	var lost []table.AttemptResult
	for _, run := range runs {
		k, _, err := parseRunID(run.Run)
		if err != nil {
			return nil, err
		}

		n := counts[attemptKey{run.Run, run.Token}]
		if n > maxDeliveries {
			reason := fmt.Sprintf("the worker received the run %d times but never reported it as running or done", maxDeliveries)
			lost = append(lost, table.AttemptResult{Key: k, Token: run.Token, Outcome: table.Lost, Reason: reason})
			continue
		}
		isRecheck := n == 2 && run.StartWithin > 0 // a long poll may have left the deadline in doubt
		if n > 1 && !isRecheck {
			s.appendLog(k, run.Attempt, fmt.Sprintf("nekoq: delivery %d of %d: the worker's poll did not list this run\n", n, maxDeliveries))
		}
		deliver = append(deliver, run)
	}

	_, err = s.results.submit(ctx, lost)
	return deliver, err
}

package pipelines

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/table"
)

// minLossMemory is how long the leader remembers that a task has lost a runtime, unless leases are long.
const minLossMemory = 10 * time.Minute

// maxLosses is how many losses of a task the leader remembers.
const maxLosses = 100

// losses are the runtimes whose leases expired while they held a task, with short gaps between them.
//
// The task still moves on, since the leader cannot tell it from the tasks beside it. Nor can it tell a crash from a
// partition, until the process polls again or another takes its name.
type losses struct {
	runtimes []loss // oldest first; never empty
	until    time.Time
}

type loss struct {
	table.Holder
	lastPoll time.Time
	// early is set if the runtime fell silent just after it had begun the task, as when a record ends it each time.
	early bool
}

// lossKey uses the ID, so that a pipeline inherits nothing from a deleted one of its name.
type lossKey struct {
	pipelineID string
	index      int
}

// noteLoss counts an expired runtime against its tasks. The caller holds mu.
func (l *coordinator) noteLoss(r *runtime, now time.Time) {
	maps.DeleteFunc(l.losses, func(_ lossKey, lost losses) bool { return now.After(lost.until) })

	until := now.Add(max(minLossMemory, 4*l.cfg.Lease))
	for i := range r.tasks {
		t := &r.tasks[i]
		if t.Stopped {
			continue
		}

		last := r.reports[taskID{t.Pipeline, t.Index}]
		early := last.Token == t.Token && isBusy(last.Status.State) && r.lastPoll.Sub(last.Since) < l.cfg.HeartbeatInterval
		key := lossKey{t.ID, t.Index}
		runtimes := append(l.losses[key].runtimes, loss{table.Holder{Runtime: r.Name, Instance: r.Instance}, r.lastPoll, early})
		l.losses[key] = losses{runtimes: runtimes[max(len(runtimes)-maxLosses, 0):], until: until}
	}
}

// forgetLosses clears a process that polls again: it was cut off or paused, and nothing has ended it. The caller holds mu.
func (l *coordinator) forgetLosses(holder table.Holder) {
	for key, lost := range l.losses {
		lost.runtimes = slices.DeleteFunc(lost.runtimes, func(x loss) bool { return x.Holder == holder })
		if len(lost.runtimes) == 0 {
			delete(l.losses, key)
		} else {
			l.losses[key] = lost
		}
	}
}

// wasRestarted reports whether another process has taken the name of a lost runtime. The caller holds mu.
func (l *coordinator) wasRestarted(lost loss) bool {
	for holder, r := range l.runtimes {
		if holder.Runtime == lost.Runtime && r.firstPoll.After(lost.lastPoll) {
			return true
		}
	}
	return false
}

// describeLosses reports a task that has lost more than one runtime. It suspects a record only if the last of them
// has ended just after it began the task, and the task has not run for longer since.
func (s *Service) describeLosses(_ context.Context, d *described) (text, remedy string) {
	l := s.leader.Load()
	if l == nil || d.Desired == api.Stopped || d.State == api.Complete {
		return "", ""
	}
	l.mu.Lock()
	defer l.mu.Unlock()

	now := s.deps.Clock.Now()
	hasRecovered := d.State == api.Running && now.Sub(d.runningSince) >= s.cfg.Lease
	for i := range d.rows {
		lost := l.losses[lossKey{d.ID, i}]
		if len(lost.runtimes) < 2 || !now.Before(lost.until) {
			continue
		}

		last := lost.runtimes[len(lost.runtimes)-1]
		text = fmt.Sprintf("keeps losing runtimes. Task %d has lost %d runtimes in a row, most recently %s", i, len(lost.runtimes), last.Runtime)
		if last.early && l.wasRestarted(last) && !hasRecovered {
			return text + ", which ended just after it had begun the task; unless its machine has failed, a record may be ending them",
				"Read the log of that runtime. If it ran out of memory, stop the pipeline, and upgrade the runtimes or give them more memory"
		}
		return text + ", which stopped sending heartbeats",
			"Check that runtime's machine and its network connection to the cluster. If its process has ended, its log says why"
	}
	return "", ""
}

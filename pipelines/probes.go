package pipelines

import (
	"context"
	"slices"
	"time"

	"nekoq/internal/share"
	"nekoq/pipelines/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

const (
	maxProbes     = 64
	maxProbeBytes = 6 << 20 // of all probes, which may go to one runtime beside its tasks
)

var (
	probeLimit     = share.Limit{Max: maxProbes, Holders: share.User}
	probeByteLimit = share.Limit{Max: maxProbeBytes, Holders: share.User, InBytes: true}
)

// probe is a request that waits for a runtime. It ends with the request or the leader's term.
type probe struct {
	api.Probe
	user    string
	needs   needs
	bytes   int
	runtime *runtime // nil until one is chosen; belongs to coordinator.mu
	result  chan *api.ProbeResult
}

func (p *probe) finish(result *api.ProbeResult) {
	select {
	case p.result <- result:
	default: // a retry
	}
}

type probeRequest struct {
	Probe api.Probe     `json:"probe"`
	Wait  time.Duration `json:"wait"` // for a suitable runtime
	User  string        `json:"user,omitempty"`
}

func (l *coordinator) runProbe(ctx context.Context, q *probeRequest) (*api.ProbeResult, error) {
	p := &probe{Probe: q.Probe, user: q.User, bytes: sizeOf(q.Probe), result: make(chan *api.ProbeResult, 1)}
	if p.Task != nil {
		p.needs = needsOf(&p.Task.Spec)
	}
	if p.Kind == api.ProbeCleanup {
		p.needs = needs{labels: p.needs.labels} // it only connects to the source
	}
	if err := l.addProbe(p); err != nil {
		return nil, err
	}
	defer l.removeProbe(p)

	// A task that is still running would create its replication slot again.
	if p.Kind == api.ProbeCleanup {
		if err := l.await(ctx, q.Wait/2, func() bool { return !l.isActive(p.Task.Pipeline) }); err != nil {
			return nil, err
		}
	}

	placed := false
	err := l.await(ctx, shareOfDeadline(ctx, q.Wait), func() bool {
		placed = l.placeProbe(p)
		return placed
	})
	if err != nil {
		return nil, err
	}
	if !placed {
		return nil, errs.New(errs.FailedPrecond, "%s", p.needs.unmet(l.deps.BuiltIn))
	}

	select {
	case result := <-p.result:
		return result, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (l *coordinator) addProbe(p *probe) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	counts, bytes := l.measureProbes()
	if !allowsProbe(probeLimit, counts, p.user, 1) {
		return errTooManyProbes(share.Measure(probeLimit, counts))
	}
	if !allowsProbe(probeByteLimit, bytes, p.user, int64(p.bytes)) {
		return errTooManyProbes(share.Measure(probeByteLimit, bytes))
	}

	l.probes = append(l.probes, p)
	return nil
}

// measureProbes returns the number and the bytes of each user's probes. The caller holds mu.
func (l *coordinator) measureProbes() (counts, bytes map[string]int64) {
	counts = map[string]int64{}
	bytes = map[string]int64{}
	for _, p := range l.probes {
		counts[p.user]++
		bytes[p.user] += int64(p.bytes)
	}
	return counts, bytes
}

func allowsProbe(limit share.Limit, holdings map[string]int64, user string, amount int64) bool {
	return share.Allows(limit.Max, share.Measure(limit, holdings).Used, holdings[user], amount)
}

func errTooManyProbes(usage share.Usage) error {
	return errs.New(errs.TooManyRequests, "the requests that wait for runtimes have reached their limit of %d, or %d MiB: %s; try again later",
		maxProbes, maxProbeBytes>>20, usage)
}

// probeUsage returns the usage of the limit of probes. The caller holds mu.
func (l *coordinator) probeUsage() share.Usage {
	counts, _ := l.measureProbes()
	return share.Measure(probeLimit, counts)
}

func (l *coordinator) removeProbe(p *probe) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.probes = slices.DeleteFunc(l.probes, func(other *probe) bool { return other == p })
	l.changed.Notify()
}

// isActive reports whether a runtime may be reading the source of a pipeline. The caller holds mu.
func (l *coordinator) isActive(pipeline string) bool {
	for _, r := range l.connectedRuntimes() {
		if slices.ContainsFunc(r.tasks, func(t api.Task) bool {
			return t.Pipeline == pipeline && !t.Stopped
		}) || isBusy(r.reports[taskID{pipeline, 0}].Status.State) {
			return true
		}
	}
	return false
}

func isBusy(state string) bool { return state == api.Starting || state == api.Running }

// placeProbe prefers the runtime that holds the pipeline, because it has the same files and network
// as the task, and otherwise takes the least busy. The caller holds mu.
func (l *coordinator) placeProbe(p *probe) bool {
	holdsPipeline := func(t api.Task) bool { return p.Task != nil && t.Pipeline == p.Task.Pipeline }
	for _, r := range l.connectedRuntimes() {
		if !p.needs.metBy(&r.Runtime) {
			continue
		}
		if slices.ContainsFunc(r.tasks, holdsPipeline) {
			p.runtime = r
			break
		}
		if p.runtime == nil || len(r.tasks) < len(p.runtime.tasks) {
			p.runtime = r
		}
	}

	if p.runtime != nil {
		l.changed.Notify()
	}
	return p.runtime != nil
}

// finishProbe ignores the result of a probe that has been cancelled.
func (l *coordinator) finishProbe(_ context.Context, result *api.ProbeResult) (*operation.Empty, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.probes {
		if p.ID == result.ID && p.runtime != nil && p.runtime.Name == result.Runtime {
			p.finish(result)
		}
	}
	return &operation.Empty{}, nil
}

// countProbes counts the probes that runtimes with some labels could do.
func (l *coordinator) countProbes(_ context.Context, labels *map[string]string) (*int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	count := 0
	for _, p := range l.probes {
		if hasLabels(*labels, p.needs.labels) {
			count++
		}
	}
	return &count, nil
}

// Package samples keeps the metrics history of hosts.
//
// A sample stays on the node that received it, in a bounded file that is neither replicated nor synced.
// A query merges the samples of all nodes. A Service is safe for concurrent use.
package samples

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	retention    = 7 * 24 * time.Hour
	defaultSince = time.Hour

	// maxSamples bounds a file and a response. It covers the retention at one sample a minute,
	// with room for the extra samples of reconnects.
	maxSamples = 12_000

	nodeTimeout   = 3 * time.Second
	pruneInterval = time.Minute
)

// Service is the metrics history on one node.
type Service struct {
	platform.Deps
	store   store
	disks   disks
	failing atomic.Bool // the last write failed
}

// New returns a service. Run must be running for old files to be deleted.
func New(d platform.Deps) *Service {
	s := &Service{Deps: d, store: store{dir: filepath.Join(d.Dir, "samples"), perFile: maxSamples, disk: d.Disk}}
	s.store.recount()
	d.Disk.Register(writerName, &s.store)
	return s
}

// Operations returns the operations of this part.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{api.GetMetrics.Do(s.history), api.ListDisks.Do(s.listDisks)}
}

// Record stores a sample. It drops a sample that it cannot store,
// and logs only the first failure of a series.
func (s *Service) Record(name string, sample api.Sample) {
	host, err := platform.ReadHost(context.Background(), &s.Deps, replica.Stale, name)
	if err != nil {
		return
	}

	if sample.DiskBytes > 0 { // the agent could measure it
		s.disks.add(name, api.DiskUsage{
			Enrolment: host.Revision,
			Time:      sample.Time,
			Used:      float64(sample.DiskUsedBytes) / float64(sample.DiskBytes),
		}, s.Clock.Now())
	}
	err = s.store.append(enrolment{host.Name, host.Revision}, sample)
	if wasFailing := s.failing.Swap(err != nil); err != nil && !wasFailing {
		s.Logger.Warn("cannot store host metrics", "host", name, "error", err)
	}
}

// Run deletes expired files and those of removed hosts until ctx ends.
func (s *Service) Run(ctx context.Context) {
	for s.Sleep(ctx, pruneInterval) {
		if err := s.prune(ctx); err != nil && ctx.Err() == nil {
			s.Logger.Warn("cannot delete old host metrics", "error", err)
		}
	}
}

func (s *Service) prune(ctx context.Context) error {
	s.disks.prune(s.Clock.Now().Add(-retention))
	return s.Read(ctx, replica.Stale, func(view *state.View) error {
		return s.store.prune(time.Unix(0, state.RetentionTime(view, s.Clock.Now().UnixNano())).Add(-retention), func(e enrolment) bool {
			if e.revision > view.Revision() {
				return false // this view is older than the enrolment
			}
			host, err := table.GetHost(view, e.host)
			return errs.Has(err, errs.NotFound) || (err == nil && host.Revision != e.revision)
		})
	})
}

// history returns the samples of all nodes, or only those of this node if the request names it.
func (s *Service) history(ctx context.Context, r *api.MetricsRequest) (*api.MetricsHistory, error) {
	if err := api.CheckName("host", r.Host); err != nil {
		return nil, err
	}
	since := cmp.Or(time.Duration(r.Since), defaultSince)
	if since < 0 || since > retention {
		return nil, errs.Invalid("since", since.String(), "a positive duration of at most 168h")
	}

	host, err := platform.ReadHost(ctx, &s.Deps, replica.Linearizable, r.Host)
	if err != nil {
		return nil, err
	}
	if err := s.Require(ctx, api.HostResource(host.Area, host.Name), auth.Read); err != nil {
		return nil, err
	}

	samples, err := s.store.read(enrolment{host.Name, host.Revision}, s.Clock.Now().Add(-since))
	if err != nil {
		return nil, err
	}
	history := &api.MetricsHistory{Samples: samples}
	if r.Node == "" {
		s.addOtherNodes(ctx, r, history)
	}

	slices.SortStableFunc(history.Samples, func(a, b api.Sample) int { return a.Time.Compare(b.Time) })
	history.Samples = history.Samples[max(len(history.Samples)-maxSamples, 0):]
	return history, nil
}

// addOtherNodes queries the other nodes in parallel, and names those that fail or are too slow.
func (s *Service) addOtherNodes(ctx context.Context, r *api.MetricsRequest, history *api.MetricsHistory) {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, node := range s.Nodes.Others() {
		wg.Go(func() {
			request := *r
			request.Node = node
			other, err := operation.CallNode(ctx, s.Nodes, node, &api.GetMetrics, &request)

			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				history.MissingNodes = append(history.MissingNodes, node)
			} else {
				history.Samples = append(history.Samples, other.Samples...)
			}
		})
	}
	wg.Wait()
	slices.Sort(history.MissingNodes)
}

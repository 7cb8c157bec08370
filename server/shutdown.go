package server

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/configs"
	"nekoq/services/backup"
)

// A node stops in three steps:
//
//  1. It steps aside (stepAside). Readiness fails, another node takes the lead, and the services take no new work.
//  2. It finishes. The listeners close their ports and wait for their requests, and then finishWork waits for
//     the services' work. All services still run, because that work may need any of them.
//  3. It closes. The services drain and save their state, and all components stop.

// finishTimeout is the time for the first two steps. The systemd unit and the Helm chart allow a minute for all three.
const finishTimeout = 45 * time.Second

// finishLimit says how long a stopping node waits for one kind of work.
type finishLimit struct {
	// timeout applies to a sole node, because nobody serves its clients while it waits. Any other node waits until the end
	// of the second step, unless the limit is fixed or the user has chosen it.
	timeout time.Duration
	setting string // the key from which timeout was read, if any
	fixed   bool
}

// ownWork is work that a service does without a request, such as the runs of jobs.
type ownWork struct {
	stopTaking func()                    // takes no new work, and returns at once
	await      func(ctx context.Context) // returns when the work is finished or ctx ends
	limit      finishLimit
}

// shutdown holds the deadline of a node that is stopping.
type shutdown struct {
	node     *node
	begun    atomic.Bool
	deadline time.Time // of the second step; zero on a sole node
}

// timeout returns the time for the first two steps, which the longest drain_timeout extends.
func (s *shutdown) timeout() time.Duration {
	cfg := &s.node.cfg
	return max(finishTimeout, cfg.HTTP.DrainTimeout, cfg.Etcd.DrainTimeout, cfg.Consul.DrainTimeout, cfg.NATS.DrainTimeout)
}

// hookTimeout is for the lifecycle graph, which abandons a hook of the second step that ignores its deadline.
func (s *shutdown) hookTimeout() time.Duration { return s.timeout() + time.Second }

// isSole reports whether the node had no other nodes when it began to stop.
func (s *shutdown) isSole() bool { return s.deadline.IsZero() }

// stepAside is the first step.
func (s *shutdown) stepAside(ctx context.Context) {
	n := s.node
	s.begun.Store(true)

	if len(n.cluster.Others()) > 0 {
		s.deadline = time.Now().Add(s.timeout())

		// If the whole cluster is stopping, no successor will upload the last writes.
		if b := instance[*backup.Service](n); b != nil {
			b.Flush(ctx)
		}
		if n.raft != nil {
			n.raft.StepAside(ctx)
		}
	}

	for _, work := range s.ownWork() {
		work.stopTaking()
	}
}

// finishWork ends the second step.
func (s *shutdown) finishWork(ctx context.Context) error {
	var wg sync.WaitGroup
	for _, work := range s.ownWork() {
		wg.Go(func() {
			ctx, cancel := s.withLimit(ctx, work.limit)
			defer cancel()
			work.await(ctx)
		})
	}
	wg.Wait()
	return nil
}

func (s *shutdown) ownWork() []ownWork {
	return collect(&s.node.catalog, func(r *running) []ownWork { return r.ownWork })
}

// drain calls a listener's Drain with the deadline for its requests.
func (s *shutdown) drain(ctx context.Context, limit finishLimit, drain func(context.Context) error) error {
	ctx, cancel := s.withLimit(ctx, limit)
	defer cancel()
	return drain(ctx)
}

func (s *shutdown) withLimit(ctx context.Context, limit finishLimit) (context.Context, context.CancelFunc) {
	if s.isSole() || limit.fixed || s.isSet(limit.setting) {
		return context.WithTimeout(ctx, limit.timeout)
	}
	return context.WithDeadline(ctx, s.deadline)
}

// isSet reports whether the user has given a setting a value.
func (s *shutdown) isSet(key string) bool {
	return slices.ContainsFunc(s.node.settings.loaded().List(), func(setting configs.Setting) bool {
		return setting.Key == key && setting.Origin != configs.FromDefault
	})
}

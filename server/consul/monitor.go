package consul

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"nekoq/naming"
	"nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
	keys "nekoq/warehouse/api"
)

// Discovery is the source of checks. *naming.Service implements it.
type Discovery interface {
	Ready(ctx context.Context) error
	ReadGroup(ctx context.Context, g naming.Group) (list []api.Instance, revision uint64, err error)
	Observe(key naming.InstanceKey) naming.Observation
	FollowInstances(notify func()) *naming.InstanceFollower
}

// SessionStore holds the sessions, and checks no permissions. The warehouse service implements it.
type SessionStore interface {
	Range(ctx context.Context, req *keys.RangeRequest) (keys.RangeResult, error)
	RevokeLease(ctx context.Context, id uint64) (revision uint64, err error)
}

// MonitorDeps holds the dependencies of a SessionMonitor. Its functions are called only once the replica runs.
type MonitorDeps struct {
	Discovery Discovery
	Store     func() SessionStore // returns nil if the warehouse service is disabled
	Replica   replica.Replica
	Events    watch.Source
	Audit     func(p auth.Principal, kind, name, action, reason string)
	Clock     clock.Clock
	Logger    *slog.Logger
	Metrics   prometheus.Registerer
}

// SessionMonitor ends the sessions whose health checks fail or are removed. It is safe for concurrent use.
type SessionMonitor struct {
	deps  MonitorDeps
	ended *prometheus.CounterVec
}

// NewSessionMonitor returns a monitor and registers its leader loop, so it must be called before the replica starts.
func NewSessionMonitor(d MonitorDeps) *SessionMonitor {
	m := &SessionMonitor{deps: d}
	m.ended = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "nekoq_consul_sessions_invalidated_total",
		Help: "Consul sessions that this node has ended because of a health check or a removed catalog node, by cause.",
	}, []string{"cause"})
	for _, c := range []cause{checkCritical, checkRemoved, checkLost, nodeRemoved} {
		m.ended.WithLabelValues(string(c))
	}

	d.Metrics.MustRegister(m.ended)
	d.Replica.OnLeader("consul sessions", m.lead)
	return m
}

// checkEnabled returns an error if sessions cannot have checks. m may be nil.
func (m *SessionMonitor) checkEnabled() error {
	if m == nil || m.deps.Store() == nil {
		return serviceDisabledError(keys.GrantLease.Name)
	}
	return nil
}

func (m *SessionMonitor) isEnabled(ctx context.Context) bool { return m.checkEnabled() == nil }

// bindingsPerPage is the number of keys in one read.
const bindingsPerPage = 1000

// readBindings returns the bindings in a span by their keys, from this node's state.
func (m *SessionMonitor) readBindings(ctx context.Context, sp keys.Span) (map[string]*binding, error) {
	found := map[string]*binding{}
	req := keys.RangeRequest{Span: sp, Limit: bindingsPerPage, Stale: true, SkipCount: true}
	for {
		page, err := m.deps.Store().Range(ctx, &req)
		if err != nil {
			return nil, err
		}

		for i := range page.Items {
			if b := decodeBinding(&page.Items[i]); b != nil {
				found[string(page.Items[i].Key)] = b
			}
		}
		if !page.More {
			return found, nil
		}
		req = req.After(&page)
	}
}

// promptEndTimeout bounds endFailedNow, because discovery must not depend on a quorum.
const promptEndTimeout = time.Second

// lateEndTimeout bounds the revocations that endFailedNow leaves running.
const lateEndTimeout = 30 * time.Second

// endFailedNow ends the sessions whose bindings start with prefix and have certainly failed. Any node may call it.
// It ignores errors, because the leader ends the same sessions.
func (m *SessionMonitor) endFailedNow(prefix string) {
	ctx, cancel := context.WithTimeout(asMonitor(context.Background()), promptEndTimeout)
	defer cancel()
	if !m.isEnabled(ctx) {
		return
	}
	bindings, err := m.readBindings(ctx, keys.Prefix([]byte(prefix)))
	if err != nil {
		return
	}

	states := map[naming.InstanceKey]instanceState{}
	due := endings{}
	for _, b := range bindings {
		instance := b.instance()
		if _, known := states[instance]; !known {
			states[instance] = stateOf(m.deps.Discovery.Observe(instance))
		}
		if v := b.judge(states[instance]); v.cause != "" && v.grace == 0 {
			due.add(b, v.cause)
		}
	}
	if len(due) == 0 {
		return
	}

	// A revocation that is cancelled may still commit, and nobody would record it. So they outlast this call.
	done := make(chan struct{})
	go func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lateEndTimeout)
		defer cancel()
		_ = m.endAll(ctx, due)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

func asMonitor(ctx context.Context) context.Context { return replica.AsNode(ctx, "consul") }

// ending is the end of a session.
type ending struct {
	session, node string
	lease         uint64
	check         string // "" for nodeRemoved
	cause         cause
}

// endings holds one ending for each lease.
type endings map[uint64]ending

func (e endings) add(b *binding, c cause) {
	e[b.lease] = ending{session: b.Session, node: b.Node, lease: b.lease, check: b.Check, cause: c}
}

func (e *ending) reason() string {
	switch e.cause {
	case checkCritical:
		return fmt.Sprintf("check %q of node %q turned critical", e.check, e.node)
	case checkRemoved:
		return fmt.Sprintf("check %q of node %q was removed", e.check, e.node)
	case checkLost:
		return fmt.Sprintf("check %q of node %q is unknown to the cluster", e.check, e.node)
	}
	return fmt.Sprintf("node %q was deregistered", e.node)
}

// maxConcurrentEnds is the number of revocations in progress, which can share a log entry.
const maxConcurrentEnds = 64

// endAll revokes the leases of sessions, which frees their locks. One that has already ended is no error.
func (m *SessionMonitor) endAll(ctx context.Context, due endings) error {
	var group errgroup.Group
	group.SetLimit(maxConcurrentEnds)
	for _, e := range due {
		group.Go(func() error {
			_, err := m.deps.Store().RevokeLease(ctx, e.lease)
			if errs.Has(err, errs.LeaseNotFound) {
				return nil
			}
			if err == nil {
				m.record(ctx, e)
			}
			return err
		})
	}
	return group.Wait()
}

// record tells operators that a session has ended, and why.
func (m *SessionMonitor) record(ctx context.Context, e ending) {
	m.ended.WithLabelValues(string(e.cause)).Inc()
	m.deps.Logger.Info("ended a Consul session", "session", e.session, "reason", e.reason())
	m.deps.Audit(auth.FromContext(ctx), "lease", strconv.FormatUint(e.lease, 10), state.Deleted, "Consul session "+e.session+": "+e.reason())
}

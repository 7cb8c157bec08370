// Package replicas watches the replication of JetStream's streams and repairs it; see ../../DESIGN.md.
//
// A Monitor on each node surveys all servers and judges each stream. The Keeper on JetStream's leader acts
// on that verdict. Holds delay the publishes to a stream while it gets its second replica.
package replicas

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/mq/broker/internal/table"
	"nekoq/services/clock"
	"nekoq/services/peer/api"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// Cluster is the membership of the cluster.
type Cluster interface {
	ID() string
	Members() []api.Member
	WasRemoved(node string) bool
}

// Monitor reports the health of all streams. It is safe for concurrent use.
type Monitor struct {
	Server  func() *Server // returns nil while this node's server does not run
	Cluster Cluster        // nil in LocalSwitch
	Replica replica.Replica
	Logs    func() []string // returns the event logs that the embedded servers store
	Clock   clock.Clock     // the machine's

	ClusterTime clock.Clock

	Stuck   atomic.Bool // set by the owner while a stream of this node stays locked
	pending sync.Map    // see responds

	unused atomic.Pointer[unusedCluster] // nil unless the last survey has found nothing to supervise

	mu      clock.Mutex
	last    *evidence
	streams []stream // the verdict on last
	// recent holds each stream's last sequence at recentTime. It becomes evidence.earlier a second later.
	recent     map[string]uint64
	recentTime time.Time
	consumers  consumerWatch

	sizes       map[string]Size
	sizesExpire time.Time
}

// interval returns how long a survey stays valid. It grows with the number of streams or consumers in it.
func interval(items int) time.Duration {
	return time.Second + time.Duration(items)*2*time.Millisecond
}

// Streams returns the health of all streams. Unless fresh is set, it may reuse a recent survey and
// older reports of consumers.
func (m *Monitor) Streams(ctx context.Context, fresh bool) ([]api.Stream, error) {
	if !fresh && m.isStillUnused(m.Server()) {
		return []api.Stream{}, nil
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if fresh || m.last == nil || m.Clock.Now().Sub(m.last.now).Abs() >= interval(len(m.streams)) {
		if err := m.refresh(ctx, m.Server(), replica.Stale); err == errStuck {
			return m.withoutSurvey(ctx)
		} else if err != nil {
			return nil, err
		}
	}

	// A silent server would make the status wait a second time.
	isDue := m.last.now.Sub(m.consumers.taken).Abs() >= interval(m.consumers.total) && !m.last.hasSilentPeer()
	if srv := m.Server(); srv != nil && srv.NumRemotes() > 0 && (fresh || isDue) {
		reported := m.consumers.refresh(srv, m.last.now)
		if err := m.last.checkReported(reported); err != nil && fresh {
			return nil, err
		}
	}

	out := make([]api.Stream, len(m.streams))
	for i := range m.streams {
		out[i] = m.streams[i].Stream
		m.consumers.addTo(&out[i], &m.last.roster)
	}
	return out, nil
}

// ForgetLost removes a stream from the inventory if it is lost. Call it when a client has deleted a stream that
// JetStream does not know, which leaves no trace for a survey.
func (m *Monitor) ForgetLost(ctx context.Context, stream string) error {
	if m.Cluster == nil {
		return nil
	}
	view, _, err := m.Replica.View(ctx, replica.Stale)
	if err != nil {
		return err
	}
	isLost := table.IsLost(view, stream)
	view.Release()
	if !isLost {
		return nil
	}

	ctx, cancel := context.WithTimeout(replica.AsNode(ctx, "streams"), requestTimeout)
	defer cancel()
	_, err = replica.Submit(ctx, m.Replica, table.KindRecord, record.Encode(&table.Changes{Rows: map[string]*table.Stream{stream: nil}}))
	return err
}

// confirmed takes a survey, and judges it by the cluster's current state.
func (m *Monitor) confirmed(ctx context.Context, srv *Server) (*evidence, []stream, error) {
	if _, err := m.readInventory(ctx, replica.Linearizable); err != nil {
		return nil, nil, err // without a quorum, do not make the status wait
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	err := m.refresh(ctx, srv, replica.Linearizable)
	return m.last, m.streams, err
}

// refresh takes a survey and judges it. The inventory and the event logs are read before the survey, so
// that they name nothing newer. The members are read after it, so that a new server is not taken for a former one.
func (m *Monitor) refresh(ctx context.Context, srv *Server, consistency replica.Consistency) (err error) {
	wasUnused := m.unused.Swap(nil)
	layout := m.layout(srv)

	e := &evidence{logs: map[string]bool{}}
	if e.inventory, err = m.readInventory(ctx, replica.Stale); err != nil {
		return err
	}
	for _, name := range m.Logs() {
		e.logs[name] = true
	}

	if m.Stuck.Load() || !m.responds("", StuckAfter, func() { e.survey = takeSurvey(srv) }) {
		return errStuck
	}

	e.clusterTime = m.ClusterTime.Now()
	e.roster = roster{responded: e.survey.responded, wasRemoved: func(string) bool { return false }}
	if m.Cluster != nil {
		view, _, err := m.Replica.View(ctx, consistency)
		if err != nil {
			return err
		}
		view.Release()
		e.store = m.Cluster.ID()
		e.members = m.Cluster.Members()
		e.wasRemoved = m.Cluster.WasRemoved
	} else if srv != nil {
		e.members = []api.Member{{ID: srv.Name()}}
	}

	if e.meta == nil {
		e.store += "/standalone"
	}
	if e.hasSilentPeer() || e.restoring || e.missesStream() {
		e.listNames(ctx, srv)
	}

	e.now = m.Clock.Now()
	e.small = len(e.members) < fullReplicas
	if m.last != nil {
		e.previous = m.last.survey
		e.earlier = m.last.earlier
		e.suspicions = m.last.suspicions
		e.small = e.small || len(m.last.members) < fullReplicas
	}
	m.rotateSequences(e)
	e.compareCopies()
	m.streams = e.judge()
	m.last = e
	if layout != nil && e.isUnused() {
		m.unused.Store(wasUnused.confirmed(layout, e.now))
	}
	return nil
}

func (m *Monitor) readInventory(ctx context.Context, consistency replica.Consistency) (map[string]table.Stream, error) {
	if m.Cluster == nil {
		return nil, nil
	}
	view, _, err := m.Replica.View(ctx, consistency)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	return table.Read(view)
}

func (m *Monitor) rotateSequences(e *evidence) {
	if e.now.Sub(m.recentTime).Abs() < time.Second {
		return
	}

	e.earlier = m.recent
	m.recent = map[string]uint64{}
	m.recentTime = e.now
	for name, copies := range e.copies {
		for _, c := range copies {
			m.recent[name] = max(m.recent[name], c.State.LastSeq)
		}
	}
}

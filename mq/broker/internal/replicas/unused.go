package replicas

import (
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/services/peer/api"
)

// Many clusters have no streams. A survey wakes every node, so there none is taken until something
// changes, or for maxSkip.
const (
	maxSkip = 30 * time.Second
	// minUnused is how long the surveys must find no stream first, since its server may create it later than
	// this one learns of it.
	minUnused = 5 * time.Second
)

// layout is what must change before a cluster without streams needs a survey. Each node knows it without asking.
type layout struct {
	metaIndex  uint64 // the applied index of JetStream's meta group, whose log assigns all streams
	metaLeader string
	members    []api.Member
	eventLogs  int
}

func (l *layout) equal(other *layout) bool {
	isSameMeta := l.metaIndex == other.metaIndex && l.metaLeader == other.metaLeader
	return isSameMeta && l.eventLogs == other.eventLogs && slices.Equal(l.members, other.members)
}

// layout returns nil unless srv is part of JetStream's cluster. srv may be nil.
func (m *Monitor) layout(srv *Server) *layout {
	const account = server.DEFAULT_SYSTEM_ACCOUNT
	if srv == nil || m.Cluster == nil {
		return nil
	}

	groups := srv.Raftz(&server.RaftzOptions{AccountFilter: account, GroupFilter: natsserver.MetaGroup})
	meta := (*groups)[account][natsserver.MetaGroup] // groups is nil only without an AccountFilter
	if meta.Leader == "" {
		return nil
	}
	return &layout{metaIndex: meta.Applied, metaLeader: meta.Leader, members: m.Cluster.Members(), eventLogs: len(m.Logs())}
}

// unusedCluster records that the surveys from first to last have found nothing to supervise.
type unusedCluster struct {
	layout      *layout // from before each of them
	first, last time.Time
}

// confirmed returns the record after another such survey. u may be nil.
func (u *unusedCluster) confirmed(l *layout, now time.Time) *unusedCluster {
	if u == nil || !u.layout.equal(l) {
		return &unusedCluster{layout: l, first: now, last: now}
	}
	return &unusedCluster{layout: l, first: u.first, last: now}
}

// allowsSkip reports whether another survey would find nothing either. current may be nil.
func (u *unusedCluster) allowsSkip(current *layout, now time.Time) bool {
	if current == nil || !current.equal(u.layout) {
		return false
	}
	return u.last.Sub(u.first) >= minUnused && now.Sub(u.last).Abs() < maxSkip
}

func (m *Monitor) isStillUnused(srv *Server) bool {
	unused := m.unused.Load()
	return unused != nil && unused.allowsSkip(m.layout(srv), m.Clock.Now())
}

// isUnused reports whether there are no streams, and all servers of JetStream's cluster are members that respond.
func (e *evidence) isUnused() bool {
	hasStreams := len(e.copies) > 0 || len(e.inventory) > 0 || len(e.logs) > 0 || e.moving || e.restoring
	return !hasStreams && !e.hasSilentPeer() && e.size() == len(e.survey.responded) && len(e.formerPeers(e.peers())) == 0
}

package server

import (
	"context"
	"sync/atomic"

	"nekoq/services/replica"
	"nekoq/services/replica/raftnode"
)

// lagMonitor is the replica.LagMonitor of the listeners, which are created before Raft. A LocalSwitch is always current.
type lagMonitor struct {
	raft atomic.Pointer[raftnode.Node]
}

func (m *lagMonitor) Lag() replica.Lag {
	if raft := m.raft.Load(); raft != nil {
		return raft.Lag()
	}
	return replica.Lag{Known: true}
}

func (m *lagMonitor) UntilBehind() context.Context {
	if raft := m.raft.Load(); raft != nil {
		return raft.UntilBehind()
	}
	return context.Background()
}

// isOutdated reports whether the node has no leader, or lags far behind it.
func (m *lagMonitor) isOutdated() bool { return !m.Lag().IsCurrent() }

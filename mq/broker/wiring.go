package broker

import "context"

// The parts of the broker know each other only through what this file passes to them. Where two need each other,
// a closure defers the look-up until both exist.

func (d *Door) newEventLogs(ctx context.Context) *eventLogs {
	return newEventLogs(ctx, eventLogDeps{
		nodeID:     d.deps.NodeID,
		maxPayload: d.deps.MaxPayload,
		replicas:   func() int { return replicasFor(d.deps.Cluster) },
		running:    d.running,
		service:    d.deps.Service,
		encoder:    d.encoder,
		holds:      &d.listener.holds,
		clock:      d.clusterTime,
		log:        d.deps.Logger,
	})
}

func (d *Door) newExpiryGuard() *expiryGuard {
	return newExpiryGuard(expiryDeps{
		NodeID:      d.deps.NodeID,
		Folder:      d.deps.Folder,
		Disk:        d.deps.Disk,
		Clock:       d.deps.Clock,
		ClusterTime: d.clusterTime,
		Logger:      d.deps.Logger,
	})
}

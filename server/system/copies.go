package system

import (
	"context"
	"slices"
	"sync"
	"time"

	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
)

const (
	// settleTime is how long a node that has started waits for streams whose replicas are not known yet.
	settleTime = 2 * time.Minute
	// verdictWait is how long a probe waits for a new verdict. A silent node delays each survey, which must
	// not make the probes of all others time out.
	verdictWait = time.Second
	// verdictTimeout limits the work for one verdict.
	verdictTimeout = 30 * time.Second
)

// Copies tells an orchestrator to wait while a stream is being copied. Its errors name no stream, since they
// are for unauthenticated probes. It is safe for concurrent use.
type Copies struct {
	NodeID  string
	Streams StreamSource
	Status  func(context.Context) (api.Cluster, error)
	Clock   clock.Clock
	// Go runs a function in the background, with a context that ends when the node stops.
	Go func(func(context.Context))

	mu         sync.Mutex
	firstProbe time.Time
	wasReady   bool
	verdict    error
	judged     chan struct{} // closed once the next verdict is there; nil if none is being prepared
}

// Ready returns an error while this node receives a copy of a stream. Call it only if the node is ready
// otherwise. It never fails on all nodes for long, because the leader yields only to a node that passes.
func (c *Copies) Ready(ctx context.Context) error {
	timer := c.Clock.NewTimer(verdictWait)
	defer timer.Stop()
	select {
	case <-c.startJudging():
	case <-timer.C():
	case <-ctx.Done():
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	return c.verdict
}

// startJudging returns a channel that is closed at the next verdict.
func (c *Copies) startJudging() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.firstProbe.IsZero() {
		c.firstProbe = c.Clock.Now()
		c.verdict = errs.New(errs.Unavailable, "this node has not checked its streams yet")
	}
	if c.judged != nil {
		return c.judged
	}

	isStarting := !c.wasReady && c.Clock.Now().Sub(c.firstProbe) < settleTime
	c.judged = make(chan struct{})
	c.Go(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, verdictTimeout)
		defer cancel()
		c.record(c.judge(ctx, isStarting))
	})
	return c.judged
}

func (c *Copies) record(verdict error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.verdict = verdict
	c.wasReady = c.wasReady || verdict == nil
	close(c.judged)
	c.judged = nil
}

// judge returns why this node should not count as ready. Only a starting node waits when in doubt: a doubt
// can befall all nodes at once, and none would be left to serve.
func (c *Copies) judge(ctx context.Context, isStarting bool) error {
	streams, err := c.Streams(ctx, false /* fresh */)
	missing := countMissing(streams, c.NodeID)
	isUnsettled := err != nil || slices.ContainsFunc(streams, c.isUnsettled)
	mustSettle := isStarting && isUnsettled
	if missing == 0 && !mustSettle {
		return nil
	}

	status, err := c.Status(ctx)
	if err != nil {
		return err
	}
	canStandIn := func(n api.Node) bool {
		return n.Ready && n.Role == api.RoleVoter && countMissing(streams, n.ID) == 0
	}
	isIndispensable := isStarting || !slices.ContainsFunc(status.Nodes, canStandIn)
	isReadReplica := func(n api.Node) bool { return n.ID == c.NodeID && n.Role == api.RoleReplica }

	switch {
	case status.LeaderID == c.NodeID && isIndispensable, slices.ContainsFunc(status.Nodes, isReadReplica):
		return nil
	case missing > 0:
		return errs.New(errs.Unavailable, "this node is still copying %d of the streams; `nekoq cluster attention` names them", missing)
	}
	return errs.New(errs.Unavailable, "this node waits up to %s for the streams to get their leaders and replicas", settleTime)
}

// isUnsettled reports whether it may yet turn out that this node lacks a copy of a stream.
func (c *Copies) isUnsettled(s api.Stream) bool {
	switch {
	case s.State == api.StreamLost:
		return false
	case slices.Contains(s.Replicas, c.NodeID):
		return s.State == api.StreamNoLeader
	}
	return len(s.Replicas) < s.Wanted // JetStream may give this node the vacant replica
}

// CheckStop returns a conflict while a running node copies a stream that this node has.
func (c *Copies) CheckStop(ctx context.Context) error {
	streams, err := c.Streams(ctx, false /* fresh */)
	if err != nil {
		return err
	}
	var needed []api.Stream
	for _, s := range streams {
		if s.State == api.StreamUnderReplicated && slices.Contains(s.Current, c.NodeID) {
			needed = append(needed, s)
		}
	}
	if len(needed) == 0 {
		return nil
	}

	status, err := c.Status(ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(status.Nodes, func(n api.Node) bool { return n.Alive && countMissing(needed, n.ID) > 0 }) {
		return errs.New(errs.Conflict, "another node is still copying a stream that this node has")
	}
	return nil
}

// countMissing counts the streams of which a node is a replica, but not a current one. A stream without a
// leader copies nothing.
func countMissing(streams []api.Stream, node string) (count int) {
	for _, s := range streams {
		if s.State == api.StreamUnderReplicated && slices.Contains(s.Replicas, node) && !slices.Contains(s.Current, node) {
			count++
		}
	}
	return count
}

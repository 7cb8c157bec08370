package pipelines

import (
	"context"
	"time"

	"nekoq/internal/leader"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// leaderCall is a request to the leader's memory. The node that sends it has checked the permissions.
type leaderCall[Q, A any] struct {
	name   string
	method wire.Method
	do     func(*coordinator, context.Context, *Q) (*A, error)
}

func newLeaderCall[Q, A any](name string, method wire.Method, do func(*coordinator, context.Context, *Q) (*A, error)) *leaderCall[Q, A] {
	return &leaderCall[Q, A]{"pipelines.leader_" + name, method, do}
}

var (
	callPoll        = newLeaderCall("poll", 0x0920, (*coordinator).poll)
	callObserve     = newLeaderCall("observe", 0x0921, (*coordinator).observe)
	callRuntimes    = newLeaderCall("runtimes", 0x0922, (*coordinator).listRuntimes)
	callProbe       = newLeaderCall("probe", 0x0923, (*coordinator).runProbe)
	callFinishProbe = newLeaderCall("finish_probe", 0x0924, (*coordinator).finishProbe)
	callCountProbes = newLeaderCall("count_probes", 0x0925, (*coordinator).countProbes)
	callHistory     = newLeaderCall("history", 0x0926, (*coordinator).readHistory)
)

// ServePeers adds the requests that other nodes forward to the leader.
func (s *Service) ServePeers(mux *wire.Mux) {
	callPoll.serve(s, mux)
	callObserve.serve(s, mux)
	callRuntimes.serve(s, mux)
	callProbe.serve(s, mux)
	callFinishProbe.serve(s, mux)
	callCountProbes.serve(s, mux)
	callHistory.serve(s, mux)
}

// on runs the request on the leader.
func (c *leaderCall[Q, A]) on(ctx context.Context, s *Service, q *Q) (*A, error) {
	node, _ := s.deps.Replica.Leader()
	switch node {
	case "":
		return nil, errs.New(errs.NoLeader, "no leader is known")
	case s.deps.Replica.NodeID():
		return c.here(ctx, s, q)
	}

	request, err := operation.Encode(nil, q)
	if err != nil {
		return nil, err
	}
	ctx, cancel := s.whileServing(ctx)
	defer cancel(nil)
	go s.cancelOnNewLeader(ctx, node, cancel)

	response, err := s.deps.Nodes.Call(ctx, node, c.method, request)
	if err != nil {
		return nil, causeOf(ctx, err)
	}
	a := new(A)
	return a, operation.Decode(response, a)
}

// cancelOnNewLeader keeps a request from waiting for a leader that has frozen.
func (s *Service) cancelOnNewLeader(ctx context.Context, node string, cancel context.CancelCauseFunc) {
	leader.Every(ctx, s.deps.Clock, s.checkInterval(), func() {
		if now, _ := s.deps.Replica.Leader(); now != node {
			cancel(notLeading(node))
		}
	})
}

func notLeading(node string) error { return errs.New(errs.NoLeader, "node %s is not the leader", node) }

func (c *leaderCall[Q, A]) here(ctx context.Context, s *Service, q *Q) (*A, error) {
	l, err := s.awaitLeadership(ctx)
	if err != nil {
		return nil, err
	}

	ctx, cancel := s.whileServing(ctx)
	defer cancel(nil)
	defer context.AfterFunc(l.term, func() { cancel(notLeading(s.deps.Replica.NodeID())) })()

	a, err := c.do(l, ctx, q)
	if err != nil {
		return nil, causeOf(ctx, err)
	}
	return a, nil
}

// awaitLeadership bridges the moment between an election and the start of the leader's loop.
func (s *Service) awaitLeadership(ctx context.Context) (*coordinator, error) {
	for {
		if l := s.leader.Load(); l != nil {
			return l, nil
		}
		if node, _ := s.deps.Replica.Leader(); node != s.deps.Replica.NodeID() || s.draining.Err() != nil {
			return nil, notLeading(s.deps.Replica.NodeID())
		}

		if !sleep.For(ctx, 10*time.Millisecond) {
			return nil, errs.From(ctx.Err())
		}
	}
}

// whileServing returns a context that also ends when this node shuts down.
func (s *Service) whileServing(parent context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	stop := context.AfterFunc(s.draining, func() { cancel(errs.New(errs.ShuttingDown, "node %s is stopping", s.deps.Replica.NodeID())) })
	return ctx, func(cause error) {
		stop()
		cancel(cause)
	}
}

// causeOf returns why ctx has ended, or else err.
func causeOf(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return errs.From(cause)
	}
	return err
}

func (c *leaderCall[Q, A]) serve(s *Service, mux *wire.Mux) {
	mux.Unary(c.method, c.name, func(ctx context.Context, request, dst []byte) ([]byte, error) {
		q := new(Q)
		if err := operation.Decode(request, q); err != nil {
			return nil, err
		}
		a, err := c.here(ctx, s, q)
		if err != nil {
			return nil, err
		}
		return operation.Encode(dst, a)
	})
}

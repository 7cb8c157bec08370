package mq

import (
	"context"
	"sync/atomic"
	"time"

	"nekoq/internal/sleep"
	"nekoq/mq/internal/requests"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

const (
	// submitTimeout outlasts an election.
	submitTimeout = 10 * time.Second
	resubmitDelay = 100 * time.Millisecond
)

var errNotSubmitted = errs.New(errs.NoLeader, "no leader responded in time; nothing was changed")

// clientSession is the client session that a node's takes share. It is opened on first use. The state keeps
// a result only until a later command acknowledges it.
type clientSession struct {
	opening chan struct{} // a lock whose waiters can give up
	window  atomic.Pointer[requests.Window]
}

// begin numbers a command, which the caller must finish in the returned window.
func (c *clientSession) begin(ctx context.Context, p replica.Proposer) (*requests.Window, command.RequestID, error) {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()

	window, err := c.open(ctx, p)
	if err != nil {
		return nil, command.RequestID{}, err
	}
	id, ok := window.Begin(ctx)
	if !ok {
		return nil, id, errNotSubmitted
	}
	return window, id, nil
}

func (c *clientSession) open(ctx context.Context, p replica.Proposer) (*requests.Window, error) {
	select {
	case c.opening <- struct{}{}:
		defer func() { <-c.opening }()
	case <-ctx.Done():
		return nil, errNotSubmitted
	}
	if window := c.window.Load(); window != nil {
		return window, nil
	}

	for {
		window, err := requests.Open(ctx, p)
		if !errs.Has(err, errs.OutcomeUnknown) { // an unused session expires
			c.window.Store(window)
			return window, err
		}
		if !sleep.For(ctx, resubmitDelay) {
			return nil, errNotSubmitted
		}
	}
}

// submitOnce applies a command of the node once, and learns its result even if the leader changes meanwhile.
// If an attempt ends with the outcome still unknown, keepTrying decides whether another follows.
func (s *Service) submitOnce(kind command.Kind, payload []byte, keepTrying func(error) bool) ([]byte, error) {
	if s.client.window.Load() == nil && s.isAlone() {
		return s.submitNumbered(command.RequestID{}, kind, payload)
	}

	for {
		window, id, err := s.client.begin(s.stopCtx, s.replica)
		if err != nil {
			return nil, err
		}

		result, err := s.submitNumbered(id, kind, payload)
		unknown := errs.Has(err, errs.OutcomeUnknown)
		for unknown && sleep.For(s.stopCtx, resubmitDelay) && keepTrying(err) {
			result, err = s.submitNumbered(id, kind, payload)
			unknown = errs.Has(err, errs.OutcomeUnknown) || err != nil && errs.From(err).Retryable()
		}
		window.Finish(id)

		if !errs.Has(err, errs.SessionExpired) {
			return result, err
		}
		s.client.window.CompareAndSwap(window, nil)
	}
}

func (s *Service) submitNumbered(id command.RequestID, kind command.Kind, payload []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(s.stopCtx, submitTimeout)
	defer cancel()

	result, err := replica.Submit(command.NewContext(replica.AsNode(ctx, "mq"), id), s.replica, kind, payload)
	return result.Data, err
}

// isAlone reports whether there is no other node that could become the leader.
func (s *Service) isAlone() bool { return s.peers == nil || len(s.peers.Others()) == 0 }

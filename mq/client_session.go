package mq

import (
	"context"
	"sync/atomic"
	"time"

	"nekoq/internal/piggyback"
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
	replica replica.Replica
	peers   Peers
	stopCtx context.Context
	opening chan struct{} // a lock whose waiters can give up
	window  atomic.Pointer[requests.Window]
}

// begin numbers a command, which the caller must finish in the returned window.
func (c *clientSession) begin(ticket *piggyback.Ticket) (*requests.Window, command.RequestID, error) {
	ctx, cancel := context.WithTimeout(c.stopCtx, submitTimeout)
	defer cancel()

	window, err := c.open(ctx)
	if err != nil {
		return nil, command.RequestID{}, err
	}
	id, ok := window.Begin(piggyback.NewContext(ctx, ticket))
	if !ok {
		return nil, id, errNotSubmitted
	}
	return window, id, nil
}

func (c *clientSession) open(ctx context.Context) (*requests.Window, error) {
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
		window, err := requests.Open(ctx, c.replica)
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
// If an attempt ends with the outcome still unknown, keepTrying decides whether another follows. ticket may be nil.
func (c *clientSession) submitOnce(kind command.Kind, payload []byte, ticket *piggyback.Ticket, keepTrying func(error) bool) ([]byte, error) {
	ctx := piggyback.NewContext(c.stopCtx, ticket)
	if c.window.Load() == nil && c.isAlone() {
		return c.submitNumbered(ctx, command.RequestID{}, kind, payload)
	}

	for {
		window, id, err := c.begin(ticket)
		if err != nil {
			return nil, err
		}

		result, err := c.submitNumbered(ctx, id, kind, payload)
		unknown := errs.Has(err, errs.OutcomeUnknown)
		for unknown && sleep.For(c.stopCtx, resubmitDelay) && keepTrying(err) {
			result, err = c.submitNumbered(ctx, id, kind, payload)
			unknown = errs.Has(err, errs.OutcomeUnknown) || (err != nil && errs.From(err).Retryable())
		}
		window.Finish(id)

		if !errs.Has(err, errs.SessionExpired) {
			return result, err
		}
		c.window.CompareAndSwap(window, nil)
	}
}

func (c *clientSession) submitNumbered(ctx context.Context, id command.RequestID, kind command.Kind, payload []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()

	result, err := replica.Submit(command.NewContext(replica.AsNode(ctx, "mq"), id), c.replica, kind, payload)
	return result.Data, err
}

// isAlone reports whether there is no other node that could become the leader.
func (c *clientSession) isAlone() bool { return c.peers == nil || len(c.peers.Others()) == 0 }

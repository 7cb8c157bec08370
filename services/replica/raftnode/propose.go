package raftnode

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/internal/backoff"
	"nekoq/internal/piggyback"
	"nekoq/internal/wake"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/replica/internal/group"
)

// errNotAccepted means that a request had no effect and can be retried: there was no leader, or the node
// that received it was not the leader or was transferring leadership.
var errNotAccepted = errors.New("not accepted by a leader")

// Propose implements replica.Proposer. On the leader the command joins the next entry. A follower
// forwards it to the leader in a batch.
//
// A command that no leader accepted is retried until ctx ends or Config.LeaderPatience expires. A command
// with an unknown outcome is retried only if it has a session, because the state machine then returns the
// first attempt's result instead of applying it twice.
func (n *Node) Propose(ctx context.Context, cmd command.Command) (replica.Result, error) {
	if err := group.Check(&cmd); err != nil {
		return replica.Result{}, err
	}
	if err := ctx.Err(); err != nil {
		return replica.Result{}, errs.From(err) // the same error with or without a leader
	}
	if err := n.checkVersion(ctx, &cmd); err != nil {
		return replica.Result{}, err
	}

	var (
		maybeSent bool
		timeout   = n.initialWriteTimeout(ctx)
		retry     = leaderBackoff
	)
	defer func() { timeout.stop() }()
	for {
		res, err := n.proposeOnce(timeout.ctx, &cmd)
		if err == nil {
			if res.Changed && n.everywhere != nil && n.machine.Contains(cmd.Kind, cmd.Payload, n.everywhere) {
				n.awaitMembers(ctx, res.Index)
			}
			return res, nil
		}

		n.startDeferredTimeout(ctx, &timeout)
		again, err := shouldRetryWrite(err, &maybeSent, cmd.Session != 0)
		if !again {
			return replica.Result{}, n.proposeError(ctx, err)
		}

		if err := n.waitToRetry(timeout.ctx, retry.Next()); err != nil {
			if maybeSent {
				return replica.Result{}, group.Unknown(err)
			}
			return replica.Result{}, n.notSentError(ctx, err)
		}
	}
}

// shouldRetryWrite reports whether to retry after err, and otherwise returns the error for the caller. It
// sets *maybeSent once any attempt may have been applied.
func shouldRetryWrite(err error, maybeSent *bool, hasSession bool) (again bool, _ error) {
	switch {
	case errors.Is(err, errNotAccepted):
		return true, err
	case errs.Has(err, errs.OutcomeUnknown):
		*maybeSent = true
		return hasSession, err
	case *maybeSent && isTransient(err):
		return true, err
	case *maybeSent && errs.Has(err, errs.SessionExpired):
		// An earlier attempt may have been applied before the session expired.
		return false, group.Unknown(err)
	}
	return false, err
}

// isTransient reports whether err came from the network, an election or a lack of resources, and not from
// applying the command.
func isTransient(err error) bool {
	switch errs.CodeOf(err) {
	case errs.TooManyRequests, errs.NoLeader, errs.DeadlineExceeded, errs.Canceled, errs.Unavailable,
		errs.ShuttingDown, errs.StorageFull:
		return true
	}
	return false
}

// proposeError converts deadline_exceeded to no_leader if the node's own timeout expired and not the caller's.
func (n *Node) proposeError(ctx context.Context, err error) error {
	if errs.Has(err, errs.DeadlineExceeded) && ctx.Err() == nil {
		return n.notSentError(ctx, err)
	}
	return err
}

// notSentError returns the error for a command that never reached the log.
func (n *Node) notSentError(ctx context.Context, err error) error {
	if e := ctx.Err(); e != nil && !errors.Is(e, context.DeadlineExceeded) {
		return errs.From(e)
	}

	if errs.Has(err, errs.ShuttingDown) || errs.Has(err, errs.Unavailable) {
		return err
	}
	return errs.New(errs.NoLeader, "%s; nothing was changed", n.lag.explainTimeout("no leader was found in time")).Wrap(err)
}

// leaderTimeout limits a request to Config.LeaderPatience, unless the request has an earlier deadline.
type leaderTimeout struct {
	ctx      context.Context
	stop     context.CancelFunc
	deferred bool // the timeout has not started; ctx is still the caller's
}

func noStop() {}

func (n *Node) newLeaderTimeout(ctx context.Context) leaderTimeout {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= n.cfg.LeaderPatience {
		return leaderTimeout{ctx, noStop, false}
	}

	c, cancel := context.WithTimeout(ctx, n.cfg.LeaderPatience)
	return leaderTimeout{c, cancel, false}
}

// initialWriteTimeout returns the timeout for a write's first attempt. If a leader is known and the
// caller has a deadline, the timeout is deferred, which saves a timer per request.
func (n *Node) initialWriteTimeout(ctx context.Context) leaderTimeout {
	if _, ok := ctx.Deadline(); ok && n.leader.current() != "" {
		return leaderTimeout{ctx, noStop, true}
	}
	return n.newLeaderTimeout(ctx)
}

// startDeferredTimeout starts a deferred timeout after the first attempt has failed.
func (n *Node) startDeferredTimeout(ctx context.Context, p *leaderTimeout) {
	if p.deferred {
		*p = n.newLeaderTimeout(ctx)
	}
}

// leaderBackoff spaces the attempts to reach the leader. Each request uses its own copy.
var leaderBackoff = backoff.Backoff{Min: time.Millisecond, Max: 100 * time.Millisecond}

// waitToRetry waits for d or until the leader changes. It returns an error if ctx ends or the node stops.
func (n *Node) waitToRetry(ctx context.Context, d time.Duration) error {
	if err := n.checkRunning(); err != nil {
		return err
	}

	changed := n.leader.watch()
	t := n.clock.NewTimer(d)
	defer t.Stop()

	select {
	case <-changed:
	case <-t.C():
	case <-n.stopping:
	case <-ctx.Done():
		return ctx.Err()
	}
	return n.checkRunning()
}

func errStopping() error { return errs.New(errs.ShuttingDown, "the node is stopping") }

// checkRunning returns an error if the node is stopping or has failed.
func (n *Node) checkRunning() error {
	select {
	case <-n.stopping:
		return errStopping()
	case <-n.failed:
		return errs.New(errs.Unavailable, "the node cannot continue; see its log").Wrap(n.err)
	default:
		return nil
	}
}

func (n *Node) proposeOnce(ctx context.Context, cmd *command.Command) (replica.Result, error) {
	if err := n.checkRunning(); err != nil {
		return replica.Result{}, err
	}

	if ticket := piggyback.Claim(ctx); ticket != nil {
		if res, err := n.piggyback(ctx, cmd, ticket); !errors.Is(err, errNotAccepted) {
			return res, err
		}
	}

	leader := n.leader.current()
	if leader == n.id {
		return n.proposeAsLeader(ctx, cmd)
	}

	if leader == "" {
		return replica.Result{}, errNotAccepted
	}

	// A follower with a full disk falls behind, so clients could not read their own writes on it.
	if storageErr := n.Storage(); storageErr != nil {
		if replica.IsEssential(ctx) {
			return n.forwardEssential(ctx, cmd)
		}
		return replica.Result{}, errs.New(errs.Unavailable,
			"node %s is out of disk space and lags behind the others; nothing was written: try another node", n.id).Wrap(storageErr)
	}

	// The leader may not know yet that this node's disk is nearly full.
	marked := replica.IsEssential(ctx)
	if err := n.space.AdmitMessages(cmd); err != nil && !marked {
		return replica.Result{}, err
	}

	res, err := n.forward.Do(ctx, cmd)
	if marked && errs.Has(err, errs.StorageFull) { // the rejected attempt wrote nothing
		return n.forwardEssential(ctx, cmd)
	}
	return res, err
}

// proposeAsLeader queues cmd for the next log entry and waits for its outcome.
func (n *Node) proposeAsLeader(ctx context.Context, cmd *command.Command) (replica.Result, error) {
	release, err := n.space.Reserve(cmd)
	defer release()
	if err != nil && !replica.IsEssential(ctx) {
		return replica.Result{}, err
	}

	if err := n.machine.Storage(); err != nil {
		return replica.Result{}, err
	}
	return n.queue.Do(ctx, cmd)
}

// checkWritable returns an error if this node has no room for ordinary writes, or the state cannot be written.
func (n *Node) checkWritable() error {
	if err := n.space.CheckWritable(); err != nil {
		return err
	}
	return n.machine.Storage()
}

// runProposer builds log entries from queued commands and passes them to raft, one at a time.
// Config.MaxInflight of these goroutines run concurrently. While all of them are waiting for raft,
// commands accumulate for the next entry.
func (n *Node) runProposer() {
	if n.clockKnown != nil && !wake.Wait(n.ctx, n.clockKnown) {
		n.queue.FailWaiting(errStopping())
		return
	}
	now := func() int64 { return n.clock.Now().UnixNano() }
	for {
		batch := n.queue.Take(now)
		if batch == nil {
			return
		}

		n.m.perEntry.Observe(float64(batch.Len()))
		n.m.entries.Inc()

		n.fsm.track(batch)
		start := time.Now()
		err := n.await(n.raft.Load().Apply(batch.Data, 0))
		if err == nil {
			n.m.commit.Observe(time.Since(start).Seconds())
		}
		n.fsm.untrack(batch)

		if !batch.Finished() { // fsm finishes the batches that it applies
			batch.Fail(entryError(err))
		}
	}
}

// entryError converts raft's error for an entry into one that says whether the entry may still take effect.
func entryError(err error) error {
	switch {
	case err == nil:
		return group.Unknown(errHalted) // committed, but the state machine produced no results
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return errNotAccepted
	case errors.Is(err, errPartialWrite):
		return group.Unknown(err)
	case errs.Has(err, errs.StorageFull), errs.Has(err, errs.Unavailable):
		// Rejected before anything was written, and therefore before anything was sent (pipelines.go).
		return errs.From(err)
	default:
		// ErrLeadershipLost, errors of the log store, shutdown.
		return group.Unknown(err)
	}
}

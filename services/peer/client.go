package peer

import (
	"context"
	"encoding/json"

	"nekoq/internal/sleep"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/table"
	"nekoq/services/replica"
	"nekoq/services/wire"
)

// clusterClient sends this package's requests to the cluster: to one node (callJSON), to whichever node leads
// (onLeader), or to the log (propose).
type clusterClient struct {
	env
	attached *Attached
	roster   *roster
	call     func(ctx context.Context, nodeID string, m wire.Method, req []byte) ([]byte, error)
}

// callJSON calls a jsonHandler on another node, with call_timeout as the timeout.
func callJSON[In, Out any](ctx context.Context, cc *clusterClient, node string, m wire.Method, in In) (out Out, err error) {
	req, err := json.Marshal(in)
	if err != nil {
		return out, errs.New(errs.Internal, "the peer call cannot be encoded").Wrap(err)
	}
	ctx, cancel := context.WithTimeout(ctx, cc.cfg.CallTimeout)
	defer cancel()
	b, err := cc.call(ctx, node, m, req)
	if err != nil {
		return out, err
	}
	if err := json.Unmarshal(b, &out); err != nil {
		return out, errs.New(errs.ProtocolViolation, "the response of node %s cannot be decoded", node).Wrap(err)
	}
	return out, nil
}

// onLeader runs a request on the leader: it calls local if this node is the leader, and method m on the
// leader otherwise. It retries across leader changes until ctx ends. maybeApplied is true if an attempt
// had an unknown outcome.
func onLeader[In, Out any](
	ctx context.Context, cc *clusterClient, m wire.Method, in In, local func(context.Context, In) (Out, error),
) (out Out, maybeApplied bool, err error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 4*cc.cfg.CallTimeout)
		defer cancel()
	}

	for {
		leader, _ := cc.attached.Replica.Leader()
		switch leader {
		case "":
			err = errs.New(errs.NoLeader, "the cluster has no leader")
		case cc.nodeID:
			out, err = local(ctx, in)
		default:
			out, err = callJSON[In, Out](ctx, cc, leader, m, in)
		}

		if _, permanent := asRejection(err); permanent {
			return out, maybeApplied, err
		}
		switch errs.CodeOf(err) {
		case errs.NoLeader, errs.Unavailable, errs.ShuttingDown:
		case errs.OutcomeUnknown:
			maybeApplied = true
		default:
			return out, maybeApplied, err
		}

		if reason := cc.roster.removedReason.Load(); reason != nil { // no node accepts this node's calls any more
			if !maybeApplied {
				err = errs.New(errs.Unavailable, "%s", *reason)
			}
			return out, maybeApplied, err
		}
		if !sleep.On(ctx, cc.clock, cc.cfg.RedialMin) {
			return out, maybeApplied, err
		}
	}
}

// checkLeader returns NoLeader unless this node is the leader. Every leader-only handler calls it.
func (cc *clusterClient) checkLeader() error {
	if cc.attached.Replica == nil || !cc.attached.Replica.IsLeader() {
		return errs.New(errs.NoLeader, "node %s is not the leader", cc.nodeID)
	}
	return nil
}

// linearizableMembers returns the member table with every change that completed before the call. It works
// only on the leader.
func (cc *clusterClient) linearizableMembers(ctx context.Context) (*table.Snapshot, error) {
	if err := cc.checkLeader(); err != nil {
		return nil, err
	}
	view, _, err := cc.attached.Replica.View(ctx, replica.Linearizable)
	if err != nil {
		return nil, err
	}
	view.Release()
	return cc.roster.refresh(), nil
}

// propose submits cmd as an essential command, with this node as the actor.
func (cc *clusterClient) propose(ctx context.Context, cmd command.Command) error {
	cmd.Actor = "peer:" + cc.nodeID
	ctx, cancel := context.WithTimeout(replica.Essential(ctx), cc.cfg.CallTimeout)
	defer cancel()
	_, err := cc.attached.Replica.Propose(ctx, cmd)
	return err
}

// caller identifies the origin of a request, as log entries record it.
type caller struct {
	Actor   string `json:"actor"`
	From    string `json:"from,omitempty"`
	Request string `json:"request,omitempty"`
}

func callerOf(ctx context.Context) caller {
	var cmd command.Command
	auth.FromContext(ctx).Sign(&cmd)
	return caller{cmd.Actor, cmd.From, cmd.Request}
}

// proposeAs proposes cmd on behalf of the caller c.
func (cc *clusterClient) proposeAs(ctx context.Context, c caller, cmd command.Command) error {
	cmd.Actor = c.Actor
	cmd.From = c.From
	cmd.Request = c.Request
	_, err := cc.attached.Replica.Propose(replica.Essential(ctx), cmd)
	return err
}

package peer

import (
	"context"
	"encoding/json"

	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/wire"
)

// The peer calls of this package, in the range 0x0f20-0x0f5f. They use JSON and ignore unknown fields, so
// that nodes of different versions interoperate.
const (
	methodPing       wire.Method = 0x0f20 // returns the node's api.Report
	methodJoin       wire.Method = 0x0f21 // join an insecure cluster; also served to non-members
	methodRemove     wire.Method = 0x0f22
	methodTransfer   wire.Method = 0x0f23
	methodPromote    wire.Method = 0x0f24
	methodCompare    wire.Method = 0x0f25 // leader: compare the hashes now
	methodHash       wire.Method = 0x0f26 // this node's hash at an index
	methodHashReport wire.Method = 0x0f27 // distributes the result of the leader's comparison

	methodKeys        wire.Method = 0x0f28 // returns the cluster keys, encrypted for the caller
	methodAdmit       wire.Method = 0x0f29 // leader: admit a node that sent a join token
	methodInvite      wire.Method = 0x0f2a // leader: create a join token
	methodTrust       wire.Method = 0x0f2b // leader: begin a change of certificates or keys
	methodTrustStatus wire.Method = 0x0f2c // leader: report the progress of that change
	methodLeave       wire.Method = 0x0f2d // stop serving clients, because the leader is about to remove this node
)

func (s *Service) registerMethods() {
	s.mux.Unary(methodPing, "peer.ping", jsonHandler(func(ctx context.Context, _ api.Done) (api.Report, error) {
		if s.attached.Store == nil {
			return api.Report{}, errs.New(errs.Unavailable, "the node is starting")
		}
		report := s.report()
		s.flushWhileJoining(ctx)
		return report, nil
	}))

	s.mux.Unary(methodJoin, "peer.join", jsonHandler(s.joinAsLeader))
	s.mux.Unary(methodRemove, "peer.remove", jsonHandler(s.admin.removeAsLeader))
	s.mux.Unary(methodLeave, "peer.leave", jsonHandler(s.handleLeave))
	s.mux.Unary(methodTransfer, "peer.transfer", jsonHandler(s.admin.transferAsLeader))
	s.mux.Unary(methodPromote, "peer.promote", jsonHandler(s.admin.promoteAsLeader))
	s.mux.Unary(methodCompare, "peer.compare_hashes", jsonHandler(s.hashes.handleCompare))
	s.mux.Unary(methodHash, "peer.hash", jsonHandler(s.hashes.hashOwnState))
	s.mux.Unary(methodHashReport, "peer.hash_verdict", jsonHandler(s.hashes.handleReport))
	s.mux.Unary(methodKeys, "peer.keys", jsonHandler(s.handleKeys))
	s.mux.Unary(methodAdmit, "peer.admit", jsonHandler(s.admitAsLeader))
	s.mux.Unary(methodInvite, "peer.invite", jsonHandler(s.security.inviteAsLeader))
	s.mux.Unary(methodTrust, "peer.trust", jsonHandler(s.security.changeAsLeader))
	s.mux.Unary(methodTrustStatus, "peer.trust_status", jsonHandler(s.security.statusAsLeader))

	s.guestMux.Unary(methodJoin, "peer.join", jsonHandler(s.forwardJoin))
}

// jsonHandler adapts f to a wire.Unary with a JSON request and response.
func jsonHandler[In, Out any](f func(context.Context, In) (Out, error)) wire.Unary {
	return func(ctx context.Context, req, dst []byte) ([]byte, error) {
		var in In
		if err := json.Unmarshal(req, &in); err != nil {
			return nil, errs.New(errs.ProtocolViolation, "the peer call cannot be decoded").Wrap(err)
		}
		out, err := f(ctx, in)
		if err != nil {
			return nil, err
		}
		b, err := json.Marshal(out)
		if err != nil {
			return nil, errs.New(errs.Internal, "the response cannot be encoded").Wrap(err)
		}
		return append(dst, b...), nil
	}
}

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

package peer

import (
	"context"
	"encoding/json"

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
